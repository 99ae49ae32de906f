import { randomBytes } from "node:crypto";
import type { Digest, Prng } from "../../../core/base/index.ts";
import type { PieceSource } from "../../../core/broadcast/index.ts";
import { call, offersEndpoint } from "../../shared/api/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import type { SourceRanking } from "../../shared/transfer/index.ts";
import { hasBit, setBit } from "./pieces.ts";

/** The number of sources asked for offers in one round. Each round picks them anew. */
const sourcesPerRound = 4;
const timeoutMs = 2000;
/** All transfers of a round wait for its offers. One is late after `ms`, plus `factor` times the time of the quickest. */
const late = { ms: 200, factor: 4 };

/** The hosts from which content is fetched. */
export interface ContentSources {
  /** The host that this one follows, then other neighbours. */
  neighbours(): readonly string[];
  /** The sources that every host knows: the writers. */
  writers(): readonly string[];
  readonly ssrfGuard?: SsrfGuard | undefined;
}

/** A missing piece: its index in the update, and its weight. */
export interface MissingPiece {
  readonly piece: number;
  readonly size: number;
}

/** The pieces that a source offers in a round, and whether they make a full share. */
interface Offer extends PieceSource {
  readonly isFull: boolean;
}

/** Asks the hosts of a swarm which pieces of an update they offer. */
export class OfferRequests {
  readonly #sources: ContentSources;
  readonly #ranking: SourceRanking;
  readonly #random: Prng;
  /** Identifies this host to sources, which remember what they offered it. */
  readonly #name = randomBytes(8).toString("hex");

  constructor(sources: ContentSources, ranking: SourceRanking, random: Prng) {
    this.#sources = sources;
    this.#ranking = ranking;
    this.#random = random;
  }

  /**
   * Asks some sources what they offer: mostly neighbours, and one writer, since writers have the content first. Each is
   * asked only for what the previous ones did not offer, because pieces that are offered and not fetched are withheld
   * from other hosts. Suspect sources are skipped once another source has offered a full share.
   */
  async collect(
    changes: Digest,
    wanted: readonly MissingPiece[],
    {
      share,
      isSuspect: hasFailed,
    }: { readonly share: number; readonly isSuspect: (source: string) => boolean },
  ): Promise<readonly Offer[]> {
    const isSuspect = (source: string): boolean =>
      hasFailed(source) || this.#ranking.isSlow(source);
    const isAvailable = (source: string): boolean => !this.#ranking.isAvoided(source);
    const neighbours = this.#random.shuffled(this.#sources.neighbours().filter(isAvailable));
    const writers = this.#random.shuffled(this.#sources.writers().filter(isAvailable));
    const candidates = [...new Set([...writers.slice(0, 1), ...neighbours, ...writers])].slice(
      0,
      sourcesPerRound,
    );
    const ordered = this.#random
      .shuffled(candidates)
      .toSorted((a, b) => Number(isSuspect(a)) - Number(isSuspect(b)));
    let remaining = wanted;
    const holders: Offer[] = [];
    const timesMs = new Map<string, number>();
    let hasShare = false;
    for (const source of ordered) {
      if (remaining.length === 0 || (hasShare && isSuspect(source))) break;
      const startedMs = performance.now();
      const bits = await this.#requestOffer(source, changes, remaining);
      if (bits !== undefined) timesMs.set(source, performance.now() - startedMs);
      const available =
        bits === undefined ? [] : remaining.filter(({ piece }) => hasBit(bits, piece));
      // A source that offers everything may deliver nothing, so request no more than an honest source would offer.
      const { offered, isFull } = pickShare(available, share, this.#random);
      hasShare ||= isFull && !isSuspect(source);
      remaining = remaining.filter(({ piece }) => !offered.has(piece));
      holders.push({ source, isFull, has: (piece) => offered.has(piece) });
    }
    this.#rememberLate(timesMs);
    return holders;
  }

  #rememberLate(timesMs: ReadonlyMap<string, number>): void {
    const lateMs = late.ms + late.factor * Math.min(...timesMs.values());
    for (const [source, ms] of timesMs) if (ms > lateMs) this.#ranking.record(source, "slow");
  }

  async #requestOffer(
    source: string,
    changes: Digest,
    wanted: readonly MissingPiece[],
  ): Promise<Uint8Array | undefined> {
    const last = wanted.at(-1)?.piece ?? 0;
    const bits = new Uint8Array(1 + (last >> 3));
    for (const { piece } of wanted) setBit(bits, piece);
    const options = { body: bits, timeoutMs, ssrfGuard: this.#sources.ssrfGuard };
    return call(source, offersEndpoint, { changes, by: this.#name }, options).catch(() => {
      this.#ranking.record(source, "failed");
      return undefined;
    });
  }
}

/** Picks consecutive pieces from a random position on, up to the one that fills the share. */
function pickShare(
  pieces: readonly MissingPiece[],
  share: number,
  random: Prng,
): { readonly offered: ReadonlySet<number>; readonly isFull: boolean } {
  // An honest offer exceeds the share by one piece at most. Accept all of it, since its source counts it as handed out.
  const totalSize = pieces.reduce((sum, { size }) => sum + size, 0);
  const largest = pieces.reduce((most, { size }) => Math.max(most, size), 0);
  if (totalSize - largest < share)
    return { offered: new Set(pieces.map(({ piece }) => piece)), isFull: totalSize >= share };
  const from = random.below(pieces.length);
  const offered = new Set<number>();
  for (let [i, remaining] = [from, share]; remaining > 0; i++) {
    const { piece, size } = pieces[i % pieces.length] as MissingPiece;
    offered.add(piece);
    remaining -= size;
  }
  return { offered, isFull: true };
}
