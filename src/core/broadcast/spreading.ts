import { type Author, assert, type Digest, type Prng, type Result } from "../base/index.ts";
import { faultsTolerated } from "../consensus/index.ts";
import { sha256 } from "../crypto/index.ts";
import { alone, KeptFrames } from "./kept-frames.ts";
import {
  decodeRelayMessage,
  encodeRelayMessage,
  type RelayedFrame,
  type RelayMessage,
  relayedBytesMax,
} from "./relay-messages.ts";

/**
 * How the messages of a writer's consensus reach all others: each from itself, or large ones through those that chose the
 * same.
 */
export const spreadingWays = ["direct", "epidemic"] as const;
/** One of {@link spreadingWays}. */
export type SpreadingWay = (typeof spreadingWays)[number];

/** One frame, and the peers that get it now. */
export interface Sending {
  readonly to: readonly Author[];
  readonly frame: Uint8Array;
}

/** What a message brought: frames that their writers say to this host, and what to send. */
export interface Heard {
  readonly frames: readonly Pick<RelayedFrame, "from" | "frame">[];
  readonly sendings: readonly Sending[];
}

/** A frame that its writer has announced, and that another one brings. */
interface Expected {
  /** Requests for it so far, and when the next one is due. */
  asked: number;
  askAtMs: number;
}

/** Peers to which each writer passes a frame. */
const branches = 2;
/** With fewer peers that pass frames on, each gets them from their writer. */
const fewestRelays = 6;
/** A shorter frame, in bytes, costs less than the time that it takes to pass it on. */
const worthBytes = 16_384;
/** Time for which an announced frame may be on its way before it is requested, milliseconds. */
const onItsWayMs = 400;
/** Time between two requests for it, milliseconds. */
const againMs = 200;
/** Requests for a frame. Then the algorithm has to notice that it lacks something. */
const requestsMax = 20;
/** Announced frames of one writer that may be on their way; the oldest is given up. */
const expectedMax = 64;
/** Frames kept from one peer that came before the notices of their writers, and those of one writer among them. */
const earlyMax = { all: 8, ofOne: 2 };
/** Time after which it is forgotten who was late, milliseconds. */
const forgivenMs = 600_000;

/**
 * Spreads the frames that writers say to all others, whatever they mean. A writer that spreads them *epidemically* sends
 * a large frame to two peers, and its digest to the others. The two pass it on to two more each, and so on (epidemic
 * broadcast trees: Leitão et al. 2007). The tree is another one for each frame. Whoever lacks a frame asks a random peer,
 * then its writer. So one writer with much to say uploads it twice, not n−1 times, and the digest from the writer itself
 * proves what others bring.
 *
 * A frame may arrive after later ones, and in the worst case never. Consensus algorithms request what they lack anyway.
 */
export class Spreading {
  /** Whether this host passes frames on, and has its own passed on. */
  readonly isEpidemic: boolean;
  readonly #self: Author;
  readonly #faults: number;
  readonly #random: Prng;
  readonly #from: { readonly bytes: number; readonly relays: number };
  readonly #kept: KeptFrames;
  /** Peers that pass frames on. Bound: one per linked writer. */
  readonly #relays = new Set<Author>();
  /**
   * Writer → its announced frames that did not come yet, oldest first. Bound: `expectedMax` (64) frames per linked
   * writer.
   */
  readonly #expected = new Map<Author, Map<Digest, Expected>>();
  /**
   * Peer → the last frames that it brought before the notices of their writers. Bound: `earlyMax` (8) frames per linked
   * writer.
   */
  readonly #early = new Map<Author, readonly (RelayedFrame & { readonly digest: Digest })[]>();
  /**
   * Writer → others that asked for a frame of this host which it should have passed on to them. Bound: one per writer,
   * each with other writers.
   */
  readonly #lateFor = new Map<Author, Set<Author>>();
  #forgiveAtMs = 0;

  /** `from`: the length of a frame, and the number of peers, from which on others pass it on. */
  constructor(of: {
    readonly self: Author;
    readonly writers: number;
    readonly way: SpreadingWay;
    readonly random: Prng;
    readonly from?: { readonly bytes: number; readonly relays: number } | undefined;
  }) {
    this.#self = of.self;
    this.isEpidemic = of.way === "epidemic";
    this.#faults = faultsTolerated(of.writers);
    this.#random = of.random;
    this.#from = of.from ?? { bytes: worthBytes, relays: fewestRelays };
    this.#kept = new KeptFrames(of.self);
  }

  /** Size and limit of the frames that others can make this host keep, in bytes. */
  get bounds(): { readonly size: number; readonly most: number } {
    let { size, most } = this.#kept.bounds;
    for (const frames of this.#early.values()) for (const { frame } of frames) size += frame.length;
    most += this.#early.size * earlyMax.all * relayedBytesMax;
    return { size, most };
  }

  /** Notes a peer that has greeted this host. */
  greeted(peer: Author): readonly Sending[] {
    if (!this.isEpidemic) return [];
    return [{ to: [peer], frame: encodeRelayMessage({ type: "relays" }) }];
  }

  /** Forgets a peer whose link is gone. What is on its way is said again on the next one. */
  down(peer: Author): void {
    this.#relays.delete(peer);
    this.#expected.delete(peer);
    this.#early.delete(peer);
  }

  // ── own frames ──

  /** Returns what to send so that all `peers` get a frame. */
  say(frame: Uint8Array, peers: readonly Author[], atMs: number): readonly Sending[] {
    const isWorthIt = frame.length >= this.#from.bytes && frame.length <= relayedBytesMax;
    const relays =
      this.isEpidemic && isWorthIt ? peers.filter((peer) => this.#relays.has(peer)) : [];
    if (relays.length < this.#from.relays) return [{ to: peers, frame }];
    const digest = sha256(frame);
    // Others would take a frame that is said again for one that they have.
    if (this.#kept.has(this.#self, digest)) return [{ to: peers, frame }];
    const relayed = { from: this.#self, frame, to: this.#ranked(relays, atMs) };
    this.#kept.keep(digest, relayed);
    const notice = encodeRelayMessage({ type: "notice", digest });
    const sendings = [
      { to: relayed.to.slice(branches), frame: notice },
      ...this.#passOn(relayed),
      { to: peers.filter((peer) => !relays.includes(peer)), frame },
    ];
    return sendings.filter(({ to }) => to.length > 0);
  }

  /**
   * In random order, but writers for which more than f others had to wait come last: an honest one is among those others.
   * The last half passes nothing on.
   */
  #ranked(relays: readonly Author[], atMs: number): readonly Author[] {
    if (atMs >= this.#forgiveAtMs) {
      this.#lateFor.clear();
      this.#forgiveAtMs = atMs + forgivenMs;
    }
    const isLate = (peer: Author): boolean => (this.#lateFor.get(peer)?.size ?? 0) > this.#faults;
    const order = this.#random.shuffled(relays);
    return [...order.filter((peer) => !isLate(peer)), ...order.filter(isLate)];
  }

  #passOn({ from, frame, to }: RelayedFrame): readonly Sending[] {
    return partsOf(to).flatMap((part) => {
      const head = part.find((peer) => this.#relays.has(peer));
      if (head === undefined) return [];
      const rest = part.filter((peer) => peer !== head);
      return { to: [head], frame: encodeRelayMessage({ type: "relayed", from, frame, to: rest }) };
    });
  }

  // ── frames of others ──

  /** Takes a message about relayed frames. Faults: MALFORMED_*, NOT_CANONICAL. */
  hear(peer: Author, wire: Uint8Array, atMs: number): Result<Heard> {
    const read = decodeRelayMessage(wire);
    return read.ok ? { ok: true, value: this.#onMessage(peer, read.value, atMs) } : read;
  }

  #onMessage(peer: Author, message: RelayMessage, atMs: number): Heard {
    switch (message.type) {
      case "relays":
        this.#relays.add(peer);
        return nothing;
      case "notice":
        return this.#onNotice(peer, message.digest, atMs);
      case "relayed":
        return this.#onRelayed(peer, message);
      case "wanted":
        return { frames: [], sendings: this.#serve(peer, message.digest) };
    }
  }

  #onNotice(from: Author, digest: Digest, atMs: number): Heard {
    if (this.#kept.has(from, digest)) return nothing;
    for (const [peer, brought] of this.#early) {
      const early = brought.find((one) => one.from === from && one.digest === digest);
      if (early === undefined) continue;
      this.#early.set(
        peer,
        brought.filter((one) => one !== early),
      );
      return this.#arrived(early, digest);
    }
    const expected = this.#expected.get(from) ?? new Map<Digest, Expected>();
    this.#expected.set(from, expected);
    if (!expected.has(digest)) expected.set(digest, { asked: 0, askAtMs: atMs + onItsWayMs });
    for (const oldest of expected.keys()) if (expected.size > expectedMax) expected.delete(oldest);
    return nothing;
  }

  #onRelayed(peer: Author, relayed: RelayedFrame): Heard {
    const { from, frame } = relayed;
    if (from === this.#self) return nothing;
    const digest = sha256(frame);
    if (this.#kept.has(from, digest)) return nothing;
    if (from === peer || this.#expected.get(from)?.has(digest) === true)
      return this.#arrived(relayed, digest);
    const brought = this.#early.get(peer) ?? [];
    const before = brought.filter((one) => one.from === from);
    const [oldest] = before.length >= earlyMax.ofOne ? before : [];
    const kept = brought.filter((one) => one !== oldest);
    const one = { ...relayed, frame: alone(frame), digest };
    this.#early.set(peer, [...kept, one].slice(-earlyMax.all));
    return nothing;
  }

  /** Takes a frame that its writer did say, and passes it on. */
  #arrived(relayed: RelayedFrame, digest: Digest): Heard {
    const { from, frame } = relayed;
    this.#expected.get(from)?.delete(digest);
    this.#kept.keep(digest, relayed);
    return { frames: [{ from, frame }], sendings: this.#passOn(relayed) };
  }

  // ── frames that did not come ──

  /** How long a frame of `from`, or of any writer, may still be on its way, milliseconds; 0 if none is announced. */
  onItsWayMs(from?: Author): number {
    const expected = from === undefined ? [...this.#expected.values()] : [this.#expected.get(from)];
    return expected.some((frames) => frames !== undefined && frames.size > 0) ? onItsWayMs : 0;
  }

  /** Answers a peer that lacks a frame. If it is one of this host, somebody did not pass it on in time. */
  #serve(peer: Author, digest: Digest): readonly Sending[] {
    return this.#kept.serve(digest, peer).map(({ from, frame, to, served }) => {
      if (from === this.#self)
        for (const relay of above(peer, to))
          if (!served.has(relay))
            this.#lateFor.set(relay, (this.#lateFor.get(relay) ?? new Set()).add(peer));
      return { to: [peer], frame: encodeRelayMessage({ type: "relayed", from, frame, to: [] }) };
    });
  }

  /** Returns the requests that are due. */
  look(atMs: number): readonly Sending[] {
    const sendings: Sending[] = [];
    for (const [from, expected] of this.#expected)
      for (const [digest, one] of expected) {
        if (atMs < one.askAtMs) continue;
        one.askAtMs = atMs + againMs;
        const frame = encodeRelayMessage({ type: "wanted", digest });
        sendings.push({ to: [this.#whom(from, one.asked++)], frame });
        if (one.asked >= requestsMax) expected.delete(digest);
      }
    return sendings;
  }

  /** Chooses a random peer, and every other time the writer itself. */
  #whom(from: Author, asked: number): Author {
    const others = [...this.#relays].filter((peer) => peer !== from);
    const other = asked % 2 === 0 ? others[this.#random.below(others.length)] : undefined;
    return other ?? from;
  }

  /** When to call {@link look} again; infinite if nothing is missing. */
  get wakeAtMs(): number {
    let wakeAtMs = Number.POSITIVE_INFINITY;
    for (const expected of this.#expected.values())
      for (const { askAtMs } of expected.values()) wakeAtMs = Math.min(wakeAtMs, askAtMs);
    return wakeAtMs;
  }
}

const nothing: Heard = { frames: [], sendings: [] };

/** Deals writers out into {@link branches} parts. The first of each part passes on to the others in it. */
function partsOf(to: readonly Author[]): readonly (readonly Author[])[] {
  return Array.from({ length: branches }, (_, part) => to.filter((_, i) => i % branches === part));
}

/** The writers through which a frame reaches `peer`, if all have the links that they should. */
function* above(peer: Author, to: readonly Author[]): Generator<Author> {
  const part = partsOf(to).find((one) => one.includes(peer));
  const [head, ...rest] = part ?? [];
  if (head === undefined || head === peer) return;
  assert(rest.includes(peer), "a part consists of its head and the others");
  yield head;
  yield* above(peer, rest);
}
