import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, Prng } from "../../../core/base/index.ts";
import { type Holder, rarestFirst } from "../../../core/broadcast/index.ts";
import { Avoided, askBytes, type Reach } from "../../shared/http/index.ts";
import type { ArrivingBlobs } from "./arriving-blobs.ts";
import { hasBit, type Part, type Parted, type Piece, setBit, shareOf, weightOf } from "./pieces.ts";
import { sideBySide } from "./side-by-side.ts";

/** Sources asked for offers in one round. Each round asks others. */
const askedAtOnce = 4;
const timeoutMs = 2000;
/** Bytes requested from one source in one round. */
const roomBytes = 16 * 1024 * 1024;
const restMs = { first: 100, longest: 3000 };
/** For so many rounds, a source that failed to deliver is asked only if the others offer little. */
const doubtedRounds = 4;
const bitsMax = 65_536;
/** For how long a source is avoided that did not deliver what it offered, milliseconds. */
const avoidMs = { firstMs: 500, longestMs: 30_000 };
/**
 * Time without progress after which the swarm gives up, milliseconds: `least` plus a share for each byte that is still
 * missing. The caller then asks every source for everything.
 */
const giveUpMs = { least: 10_000, longest: 60_000 };
const bytesPerMs = 1000;

function patienceFor(wanted: readonly Lacking[]): number {
  const bytes = wanted.reduce((sum, { size }) => sum + size, 0);
  return Math.min(giveUpMs.longest, giveUpMs.least + bytes / bytesPerMs);
}

/** The hosts from which content is fetched. */
export interface ContentSources {
  /** The host that this one follows, then other neighbours. */
  near(): readonly string[];
  /** The sources that every host knows: the writers. */
  anchors(): readonly string[];
  readonly reach?: Reach | undefined;
}

/** What to fetch of an update, and how. */
export interface Together {
  readonly pieces: readonly Piece[];
  /** Missing blobs. A blob that arrives is removed. */
  readonly missing: Map<Digest, number>;
  /** Fetches whole blobs from a source, as far as it has them. Returns false if the source failed. */
  readonly fetch: (
    source: string,
    wanted: Map<Digest, number>,
    signal: AbortSignal,
  ) => Promise<boolean>;
  /** Fetches a part of a large blob. Returns false if the source failed. */
  readonly fetchPart: (source: string, part: Part, signal: AbortSignal) => Promise<boolean>;
  readonly isOver: () => boolean;
  /** Ends all transfers. */
  readonly signal?: AbortSignal;
}

/** A missing piece: its number in the update, and its weight. */
interface Lacking {
  readonly piece: number;
  readonly size: number;
}

/** Fetches the content of an update together with other hosts that want it, which exchange the pieces they have. */
export class ContentSwarm {
  readonly #sources: ContentSources;
  readonly #arriving: ArrivingBlobs;
  readonly #random = new Prng(randomBytes(4).readUInt32LE());
  readonly #avoided = new Avoided(avoidMs);
  /** Identifies this host to sources, which remember what they offered it. */
  readonly #name = randomBytes(8).toString("hex");

  constructor(sources: ContentSources, arriving: ArrivingBlobs) {
    this.#sources = sources;
    this.#arriving = arriving;
  }

  /** Hosts to ask first: the one that this host follows, then other neighbours in random order. */
  get near(): readonly string[] {
    const [first, ...others] = this.#sources.near();
    return first === undefined ? [] : [first, ...this.#random.shuffled(others)];
  }

  /** Fetches until nothing is missing, or until there was no progress for a while. */
  async run(changes: Digest, of: Together): Promise<void> {
    const { missing, isOver } = of;
    let restedMs: number = restMs.first;
    let lastMs = performance.now();
    let before = Number.POSITIVE_INFINITY;
    const share = shareOf(of.pieces);
    const failedIn = new Map<string, number>();
    const outrun = new Set<string>();
    for (let round = 0; missing.size > 0 && !isOver(); round++) {
      const wanted = await this.#wanted(of);
      // What is still missing can be fetched only as a whole.
      if (wanted.length === 0) return;
      // Progress is looked at first: a round with large parts may take longer than the patience.
      if (wanted.length < before) [restedMs, lastMs] = [restMs.first, performance.now()];
      else if (performance.now() >= lastMs + patienceFor(wanted)) return;
      else {
        await sleep(restedMs * (0.5 + Math.random()));
        restedMs = Math.min(2 * restedMs, restMs.longest);
      }
      before = wanted.length;
      const isDoubted = (source: string): boolean =>
        outrun.has(source) ||
        round - (failedIn.get(source) ?? Number.NEGATIVE_INFINITY) <= doubtedRounds;
      const holders = await this.#holders(changes, wanted, { share, isDoubted });
      const plan = rarestFirst(wanted, holders, { random: this.#random, room: roomBytes });
      for (const source of plan.keys()) failedIn.set(source, round);
      for (const source of await this.#fetchAll(plan, of, outrun)) failedIn.delete(source);
    }
  }

  /**
   * Fetches from all sources of a round. Returns those that delivered all their pieces. It adds to `outrun` those that were
   * left for being far slower than others. Such a source is asked again only if the faster ones offer little, so it is not
   * left a second time.
   */
  async #fetchAll(
    plan: Iterable<readonly [source: string, pieces: readonly number[]]>,
    of: Together,
    outrun: Set<string>,
  ): Promise<readonly string[]> {
    const good: string[] = [];
    const transfers = Array.from(plan, ([source, asked]) => {
      const pieces = asked.map((piece) => of.pieces[piece] as Piece);
      const run = async (signal: AbortSignal): Promise<boolean> => {
        const isGood = await this.#fetchFrom(source, pieces, { ...of, signal });
        if (isGood) good.push(source);
        else if (signal.aborted) outrun.add(source);
        return isGood;
      };
      return {
        weight: pieces.reduce((sum, piece) => sum + weightOf(piece), 0),
        isSpared: outrun.has(source),
        run,
      };
    });
    await sideBySide(transfers, of.signal);
    return good;
  }

  /** Returns the missing pieces, and completes large blobs of which all parts have arrived. */
  async #wanted({ pieces, missing }: Together): Promise<readonly Lacking[]> {
    const wanted: Lacking[] = [];
    const arrived = new Map<Digest, Parted>();
    const lacking = new Set<Digest>();
    for (const [piece, one] of pieces.entries()) {
      const { digest, part } = one;
      if (!missing.has(digest)) continue;
      if (part !== undefined) arrived.set(digest, part.blob);
      if (part !== undefined && this.#isHere(part)) continue;
      wanted.push({ piece, size: weightOf(one) });
      lacking.add(digest);
    }
    for (const [digest, blob] of arrived)
      if (!lacking.has(digest) && (await this.#arriving.finish(blob))) missing.delete(digest);
    return wanted;
  }

  /** Whether a part needs no fetching. That includes parts of blobs that can be fetched only as a whole. */
  #isHere({ blob, start, end }: Part): boolean {
    return !this.#arriving.isParted(blob) || this.#arriving.has(blob.digest, start, end);
  }

  /** Returns whether the source delivered all pieces. */
  async #fetchFrom(
    source: string,
    pieces: readonly Piece[],
    { fetch, fetchPart, signal }: Required<Together>,
  ): Promise<boolean> {
    const whole = pieces.filter(({ part }) => part === undefined);
    const wanted = new Map(whole.map(({ digest, size }) => [digest, size]));
    let isGood = whole.length === 0 || ((await fetch(source, wanted, signal)) && wanted.size === 0);
    for (const { part } of pieces)
      if (isGood && part !== undefined) isGood = await fetchPart(source, part, signal);
    if (isGood) this.#avoided.delivered(source);
    else this.#avoided.failed(source);
    return isGood;
  }

  /**
   * Asks some sources what they offer: mostly neighbours, and one writer, since writers have the content first. Each is
   * asked only for what the ones before did not offer, because pieces that are offered and not fetched are withheld
   * from others. Doubted ones are not asked once another one has offered a whole share.
   */
  async #holders(
    changes: Digest,
    wanted: readonly Lacking[],
    {
      share,
      isDoubted,
    }: { readonly share: number; readonly isDoubted: (source: string) => boolean },
  ): Promise<readonly Holder[]> {
    const isGood = (source: string): boolean => !this.#avoided.has(source);
    const near = this.#random.shuffled(this.#sources.near().filter(isGood));
    const anchors = this.#random.shuffled(this.#sources.anchors().filter(isGood));
    const asked = [...new Set([...anchors.slice(0, 1), ...near, ...anchors])].slice(0, askedAtOnce);
    const inTurn = this.#random
      .shuffled(asked)
      .toSorted((a, b) => Number(isDoubted(a)) - Number(isDoubted(b)));
    let lacking = wanted;
    const holders: Holder[] = [];
    let hasShare = false;
    for (const source of inTurn) {
      if (lacking.length === 0 || (hasShare && isDoubted(source))) break;
      const bits = await this.#offers(source, changes, lacking);
      const all = bits === undefined ? [] : lacking.filter(({ piece }) => hasBit(bits, piece));
      // A source that offers everything may deliver nothing, so it is asked for no more than an honest one offers.
      const { offered, isFull } = shareAmong(all, share, this.#random);
      hasShare ||= isFull && !isDoubted(source);
      lacking = lacking.filter(({ piece }) => !offered.has(piece));
      holders.push({ source, has: (piece) => offered.has(piece) });
    }
    return holders;
  }

  async #offers(
    source: string,
    changes: Digest,
    wanted: readonly Lacking[],
  ): Promise<Uint8Array | undefined> {
    const last = wanted.at(-1)?.piece ?? 0;
    const bits = new Uint8Array(1 + (last >> 3));
    for (const { piece } of wanted) setBit(bits, piece);
    return askBytes(`${source}/.smalti/v1/offers/${changes}?by=${this.#name}`, bitsMax, {
      method: "POST",
      headers: { "content-type": "application/octet-stream" },
      body: bits,
      timeoutMs,
      reach: this.#sources.reach,
    }).catch(() => {
      this.#avoided.failed(source);
      return undefined;
    });
  }
}

/** Chooses a run of pieces from a random place on, up to the one that fills the share. */
function shareAmong(
  pieces: readonly Lacking[],
  share: number,
  random: Prng,
): { readonly offered: ReadonlySet<number>; readonly isFull: boolean } {
  // An honest offer exceeds the share by one piece at most. It is taken whole, since its source counts it as given.
  const all = pieces.reduce((sum, { size }) => sum + size, 0);
  const largest = pieces.reduce((most, { size }) => Math.max(most, size), 0);
  if (all - largest < share)
    return { offered: new Set(pieces.map(({ piece }) => piece)), isFull: all >= share };
  const from = random.below(pieces.length);
  const offered = new Set<number>();
  for (let [i, left] = [from, share]; left > 0; i++) {
    const { piece, size } = pieces[i % pieces.length] as Lacking;
    offered.add(piece);
    left -= size;
  }
  return { offered, isFull: true };
}
