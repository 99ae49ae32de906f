import {
  type Author,
  assert,
  BoundedMap,
  type Digest,
  KeyedRateLimiter,
  type Prng,
  type Result,
} from "../base/index.ts";
import { faultsTolerated } from "../consensus/index.ts";
import { sha256 } from "../crypto/index.ts";
import { FrameCache, toOwnBuffer } from "./frame-cache.ts";
import {
  decodeRelayMessage,
  encodeRelayMessage,
  type RelayedFrame,
  type RelayMessage,
  relayedBytesMax,
} from "./relay-messages.ts";

/**
 * How a writer's consensus messages reach all others: directly, or with large ones relayed by the writers that also
 * chose `epidemic`.
 */
export const relayModes = ["direct", "epidemic"] as const;
/** One of {@link relayModes}. */
export type RelayMode = (typeof relayModes)[number];

/** One frame, and the peers to send it to now. */
export interface OutgoingFrame {
  readonly to: readonly Author[];
  readonly frame: Uint8Array;
}

/** The result of a relay message: frames to deliver to this host, each with its origin, and frames to send. */
export interface RelayOutput {
  readonly frames: readonly Pick<RelayedFrame, "from" | "frame">[];
  readonly outgoing: readonly OutgoingFrame[];
}

/** A frame that its writer has announced, and that a relay has yet to deliver. */
interface ExpectedFrame {
  /** Requests for it so far, and when the next one is due. */
  requests: number;
  requestAtMs: number;
}

/** Fan-out: the number of peers to which each writer relays a frame. */
const fanOut = 2;
/** With fewer relays than this, the writer sends its frames directly. */
const relaysMin = 6;
/** A shorter frame, in bytes, is sent directly: the saved bandwidth is not worth the delay of relaying. */
const relayedBytesMin = 16_384;
/** Time for which an announced frame may be in transit before it is requested, milliseconds. */
const transitMs = 400;
/** Time between two requests for it, milliseconds. */
const retryMs = 200;
/** Limit on the requests for one frame. After that, the consensus algorithm has to notice what it lacks. */
const requestsMax = 20;
/** Announced frames of one writer that may be in transit; the oldest is given up. */
const expectedMax = 64;
/** Limits on the frames from one peer that arrived before their notices: in total, and of one writer. */
const earlyMax = { all: 8, perWriter: 2 };
/** Time after which the record of late relays is cleared, milliseconds. */
const latenessResetMs = 600_000;
/**
 * A host relays one longest frame of each writer in this time, and one for each round of consensus, after a burst of four.
 * An honest writer sends no more, and a faulty one cannot fill the links of others. Milliseconds.
 */
const relayEveryMs = 1000;

/**
 * Delivers the frames that writers broadcast, whatever their content. In *epidemic* mode, a writer sends a large frame
 * to two peers, and its digest (a notice) to the others. The two relay it to two more each, and so on (epidemic
 * broadcast trees: Leitão et al. 2007). Each frame has a different tree. A writer that lacks a frame requests it from a
 * random peer, then from its origin. So a busy writer uploads each frame twice, not n−1 times, and the digest from the
 * origin authenticates what relays deliver.
 *
 * A frame may arrive after later ones, and in the worst case never. Consensus algorithms request what they lack anyway.
 */
export class FrameRelay {
  /** Whether this host relays frames, and has its own frames relayed. */
  readonly isEpidemic: boolean;
  readonly #self: Author;
  readonly #faults: number;
  readonly #random: Prng;
  readonly #thresholds: { readonly bytes: number; readonly relays: number };
  readonly #cache: FrameCache;
  /** Peers that relay frames. Bound: the linked writers. */
  readonly #relays = new Set<Author>();
  /**
   * Writer → its announced frames that have not arrived, oldest first. Bound: `expectedMax` (64) frames per linked
   * writer.
   */
  readonly #expected = new Map<Author, BoundedMap<Digest, ExpectedFrame>>();
  /**
   * Peer → the last frames that it relayed before their notices arrived. Bound: `earlyMax` (8) frames per linked
   * writer.
   */
  readonly #early = new Map<Author, readonly (RelayedFrame & { readonly digest: Digest })[]>();
  /**
   * Relay → the writers that had to request a frame of this host which that relay should have delivered. Bound: one set
   * of writers per writer.
   */
  readonly #lateFor = new Map<Author, Set<Author>>();
  #resetAtMs = 0;
  /** Counts the bytes of each writer's frames. */
  readonly #budget = new KeyedRateLimiter<Author>({
    everyMs: relayEveryMs / relayedBytesMax,
    burst: 4 * relayedBytesMax,
  });
  readonly #round: () => number;

  /** `from`: the frame length and the number of relays from which a frame is relayed. `round`: that of consensus. */
  constructor(options: {
    readonly self: Author;
    readonly writers: number;
    readonly mode: RelayMode;
    readonly random: Prng;
    readonly round: () => number;
    readonly from?: { readonly bytes: number; readonly relays: number } | undefined;
  }) {
    this.#self = options.self;
    this.isEpidemic = options.mode === "epidemic";
    this.#faults = faultsTolerated(options.writers);
    this.#random = options.random;
    this.#round = options.round;
    this.#thresholds = options.from ?? { bytes: relayedBytesMin, relays: relaysMin };
    this.#cache = new FrameCache(options.self);
  }

  /** Size and limit of the frames that others can make this host keep, in bytes. */
  get bounds(): { readonly size: number; readonly most: number } {
    let { size, most } = this.#cache.bounds;
    for (const frames of this.#early.values()) for (const { frame } of frames) size += frame.length;
    most += this.#early.size * earlyMax.all * relayedBytesMax;
    return { size, most };
  }

  /** Registers a peer that has completed the handshake. */
  onHandshake(peer: Author): readonly OutgoingFrame[] {
    if (!this.isEpidemic) return [];
    return [{ to: [peer], frame: encodeRelayMessage({ type: "relays" }) }];
  }

  /** Forgets a peer whose link is down. Frames in transit are sent again on the next link. */
  onPeerDown(peer: Author): void {
    this.#relays.delete(peer);
    this.#expected.delete(peer);
    this.#early.delete(peer);
  }

  // ── own frames ──

  /** Returns what to send so that all `peers` get a frame. */
  broadcast(frame: Uint8Array, peers: readonly Author[], atMs: number): readonly OutgoingFrame[] {
    const isRelayable = frame.length >= this.#thresholds.bytes && frame.length <= relayedBytesMax;
    const relays =
      this.isEpidemic && isRelayable ? peers.filter((peer) => this.#relays.has(peer)) : [];
    if (relays.length < this.#thresholds.relays) return [{ to: peers, frame }];
    const digest = sha256(frame);
    // Peers would discard a repeated frame as a duplicate if it were relayed.
    if (this.#cache.has(this.#self, digest)) return [{ to: peers, frame }];
    const relayed = { from: this.#self, frame, to: this.#ranked(relays, atMs) };
    this.#cache.add(digest, relayed);
    const notice = encodeRelayMessage({ type: "notice", digest });
    const outgoing = [
      { to: relayed.to.slice(fanOut), frame: notice },
      ...this.#relay(relayed),
      { to: peers.filter((peer) => !relays.includes(peer)), frame },
    ];
    return outgoing.filter(({ to }) => to.length > 0);
  }

  /**
   * Returns the relays in random order, except that those which delayed more than f writers come last: one of those
   * writers is honest. The last half of the list are leaves of the tree, and relay nothing.
   */
  #ranked(relays: readonly Author[], atMs: number): readonly Author[] {
    if (atMs >= this.#resetAtMs) {
      this.#lateFor.clear();
      this.#resetAtMs = atMs + latenessResetMs;
    }
    const isLate = (peer: Author): boolean => (this.#lateFor.get(peer)?.size ?? 0) > this.#faults;
    const order = this.#random.shuffled(relays);
    return [...order.filter((peer) => !isLate(peer)), ...order.filter(isLate)];
  }

  #relay({ from, frame, to }: RelayedFrame): readonly OutgoingFrame[] {
    return subtrees(to).flatMap((subtree) => {
      const head = subtree.find((peer) => this.#relays.has(peer));
      if (head === undefined) return [];
      const rest = subtree.filter((peer) => peer !== head);
      return { to: [head], frame: encodeRelayMessage({ type: "relayed", from, frame, to: rest }) };
    });
  }

  // ── frames of others ──

  /** Processes a message of the relay protocol. Error codes: MALFORMED_*, NOT_CANONICAL. */
  receive(peer: Author, wire: Uint8Array, atMs: number): Result<RelayOutput> {
    const decoded = decodeRelayMessage(wire);
    return decoded.ok ? { ok: true, value: this.#onMessage(peer, decoded.value, atMs) } : decoded;
  }

  #onMessage(peer: Author, message: RelayMessage, atMs: number): RelayOutput {
    switch (message.type) {
      case "relays":
        this.#relays.add(peer);
        return noOutput;
      case "notice":
        return this.#onNotice(peer, message.digest, atMs);
      case "relayed":
        return this.#onRelayed(peer, message, atMs);
      case "wanted":
        return { frames: [], outgoing: this.#serve(peer, message.digest) };
    }
  }

  #onNotice(from: Author, digest: Digest, atMs: number): RelayOutput {
    if (this.#cache.has(from, digest)) return noOutput;
    for (const [peer, buffered] of this.#early) {
      const early = buffered.find((item) => item.from === from && item.digest === digest);
      if (early === undefined) continue;
      this.#early.set(
        peer,
        buffered.filter((item) => item !== early),
      );
      return this.#deliver(early, digest, atMs);
    }
    const expected =
      this.#expected.get(from) ?? new BoundedMap<Digest, ExpectedFrame>(expectedMax, "oldest");
    this.#expected.set(from, expected);
    if (!expected.has(digest)) expected.set(digest, { requests: 0, requestAtMs: atMs + transitMs });
    return noOutput;
  }

  #onRelayed(peer: Author, relayed: RelayedFrame, atMs: number): RelayOutput {
    const { from, frame } = relayed;
    if (from === this.#self) return noOutput;
    const digest = sha256(frame);
    if (this.#cache.has(from, digest)) return noOutput;
    if (from === peer || this.#expected.get(from)?.has(digest) === true)
      return this.#deliver(relayed, digest, atMs);
    const buffered = this.#early.get(peer) ?? [];
    const sameOrigin = buffered.filter((item) => item.from === from);
    const [oldest] = sameOrigin.length >= earlyMax.perWriter ? sameOrigin : [];
    const retained = buffered.filter((item) => item !== oldest);
    const entry = { ...relayed, frame: toOwnBuffer(frame), digest };
    this.#early.set(peer, [...retained, entry].slice(-earlyMax.all));
    return noOutput;
  }

  /** Delivers a frame that its origin has vouched for, and relays it if the origin's budget allows. */
  #deliver(relayed: RelayedFrame, digest: Digest, atMs: number): RelayOutput {
    const { from, frame } = relayed;
    this.#expected.get(from)?.delete(digest);
    const frames = [{ from, frame }];
    const bytes = Math.max(frame.length, this.#thresholds.bytes);
    if (!this.#budget.take(from, atMs + this.#round() * relayEveryMs, bytes)) {
      this.#cache.remember(from, digest);
      return { frames, outgoing: [] };
    }
    this.#cache.add(digest, relayed);
    return { frames, outgoing: this.#relay(relayed) };
  }

  // ── frames that did not arrive ──

  /** How long a frame of `from`, or of any writer, may still be in transit, milliseconds; 0 if none is announced. */
  inTransitMs(from?: Author): number {
    const expected = from === undefined ? [...this.#expected.values()] : [this.#expected.get(from)];
    return expected.some((frames) => frames !== undefined && frames.size > 0) ? transitMs : 0;
  }

  /** Responds to a peer that lacks a frame. If it is this host's frame, a relay failed to deliver it in time. */
  #serve(peer: Author, digest: Digest): readonly OutgoingFrame[] {
    return this.#cache.serve(digest, peer).map(({ from, frame, to, served }) => {
      if (from === this.#self)
        for (const relay of relaysTo(peer, to))
          if (!served.has(relay))
            this.#lateFor.set(relay, (this.#lateFor.get(relay) ?? new Set()).add(peer));
      return { to: [peer], frame: encodeRelayMessage({ type: "relayed", from, frame, to: [] }) };
    });
  }

  /** Returns the requests that are due. */
  poll(atMs: number): readonly OutgoingFrame[] {
    const outgoing: OutgoingFrame[] = [];
    for (const [from, expected] of this.#expected)
      for (const [digest, pending] of expected) {
        if (atMs < pending.requestAtMs) continue;
        pending.requestAtMs = atMs + retryMs;
        const frame = encodeRelayMessage({ type: "wanted", digest });
        outgoing.push({ to: [this.#choosePeer(from, pending.requests++)], frame });
        if (pending.requests >= requestsMax) expected.delete(digest);
      }
    return outgoing;
  }

  /** Chooses a random peer, and every other time the writer itself. */
  #choosePeer(from: Author, requests: number): Author {
    const others = [...this.#relays].filter((peer) => peer !== from);
    const other = requests % 2 === 0 ? others[this.#random.below(others.length)] : undefined;
    return other ?? from;
  }

  /** When to call {@link poll} again; infinite if nothing is missing. */
  get wakeAtMs(): number {
    let wakeAtMs = Number.POSITIVE_INFINITY;
    for (const expected of this.#expected.values())
      for (const { requestAtMs } of expected.values()) wakeAtMs = Math.min(wakeAtMs, requestAtMs);
    return wakeAtMs;
  }
}

const noOutput: RelayOutput = { frames: [], outgoing: [] };

/** Splits writers into {@link fanOut} subtrees. The first writer of each relays to the others in it. */
function subtrees(to: readonly Author[]): readonly (readonly Author[])[] {
  return Array.from({ length: fanOut }, (_, subtree) =>
    to.filter((_, i) => i % fanOut === subtree),
  );
}

/** The relays through which a frame reaches `peer`, if all links are up. */
function* relaysTo(peer: Author, to: readonly Author[]): Generator<Author> {
  const subtree = subtrees(to).find((candidate) => candidate.includes(peer));
  const [head, ...rest] = subtree ?? [];
  if (head === undefined || head === peer) return;
  assert(rest.includes(peer), "a subtree consists of its head and the others");
  yield head;
  yield* relaysTo(peer, rest);
}
