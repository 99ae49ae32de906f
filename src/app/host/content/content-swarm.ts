import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, type Digest, Prng } from "../../../core/base/index.ts";
import { type PieceSource, rarestFirst } from "../../../core/broadcast/index.ts";
import { call, offersEndpoint } from "../../shared/api/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import { SourceRanking, swarmPolicy } from "../../shared/transfer/index.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import {
  type BlobPart,
  type ChunkedBlob,
  hasBit,
  type Piece,
  setBit,
  shareOf,
  weightOf,
} from "./pieces.ts";
import { runTransfers } from "./run-transfers.ts";

/** The number of sources asked for offers in one round. Each round picks them anew. */
const sourcesPerRound = 4;
const timeoutMs = 2000;
/** Bytes requested from one source in one round. */
const bytesPerSource = 16 * 1024 * 1024;
const retryMs = { firstMs: 100, maxMs: 3000 };
/** For this many rounds, a source that failed to deliver is used only if the others offer little. */
const suspectRounds = 4;
/**
 * Time without progress after which the swarm gives up, milliseconds: `least`, plus an allowance for each missing byte.
 * The caller then falls back to requesting everything from every source.
 */
const giveUpMs = { least: 10_000, longest: 60_000 };
const bytesPerMs = 1000;

function progressTimeoutMs(wanted: readonly MissingPiece[]): number {
  const bytes = wanted.reduce((sum, { size }) => sum + size, 0);
  return Math.min(giveUpMs.longest, giveUpMs.least + bytes / bytesPerMs);
}

/** The hosts from which content is fetched. */
export interface ContentSources {
  /** The host that this one follows, then other neighbours. */
  neighbours(): readonly string[];
  /** The sources that every host knows: the writers. */
  writers(): readonly string[];
  readonly ssrfGuard?: SsrfGuard | undefined;
}

/** What to fetch of an update, and how. */
export interface SwarmJob {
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
  readonly fetchPart: (source: string, part: BlobPart, signal: AbortSignal) => Promise<boolean>;
  readonly isOver: () => boolean;
  /** Aborts all transfers. */
  readonly signal?: AbortSignal;
}

/** A missing piece: its index in the update, and its weight. */
interface MissingPiece {
  readonly piece: number;
  readonly size: number;
}

/**
 * Fetches the content of an update from a swarm, as in BitTorrent: hosts that want it exchange the pieces they have.
 */
export class ContentSwarm {
  readonly #sources: ContentSources;
  readonly #chunked: ChunkedDownloads;
  readonly #random = new Prng(randomBytes(4).readUInt32LE());
  readonly #ranking = new SourceRanking(swarmPolicy);
  /** Identifies this host to sources, which remember what they offered it. */
  readonly #name = randomBytes(8).toString("hex");

  constructor(sources: ContentSources, chunked: ChunkedDownloads) {
    this.#sources = sources;
    this.#chunked = chunked;
  }

  /** Hosts to try first: the one that this host follows, then other neighbours in random order. */
  get neighbours(): readonly string[] {
    const [first, ...others] = this.#sources.neighbours();
    return first === undefined ? [] : [first, ...this.#random.shuffled(others)];
  }

  /** Fetches until nothing is missing, or until there was no progress for a while. */
  async run(changes: Digest, job: SwarmJob): Promise<void> {
    const { missing, isOver } = job;
    const retry = new Backoff(retryMs);
    let lastProgressMs = performance.now();
    let missingBefore = Number.POSITIVE_INFINITY;
    const share = shareOf(job.pieces);
    const failedInRound = new Map<string, number>();
    const outpaced = new Set<string>();
    for (let round = 0; missing.size > 0 && !isOver(); round++) {
      const wanted = await this.#missingPieces(job);
      // What is still missing can be fetched only as a whole.
      if (wanted.length === 0) return;
      // Check for progress first: a round with large parts may take longer than the timeout.
      if (wanted.length < missingBefore) {
        retry.reset();
        lastProgressMs = performance.now();
      } else if (performance.now() >= lastProgressMs + progressTimeoutMs(wanted)) return;
      else await sleep(retry.next() * (0.5 + Math.random()));
      missingBefore = wanted.length;
      const isSuspect = (source: string): boolean =>
        outpaced.has(source) ||
        round - (failedInRound.get(source) ?? Number.NEGATIVE_INFINITY) <= suspectRounds;
      const holders = await this.#collectOffers(changes, wanted, { share, isSuspect });
      const plan = rarestFirst(wanted, holders, { random: this.#random, bytesPerSource });
      for (const source of plan.keys()) failedInRound.set(source, round);
      for (const source of await this.#fetchAll(plan, job, outpaced)) failedInRound.delete(source);
    }
  }

  /**
   * Fetches from all sources of a round. Returns those that delivered all their pieces, and adds to `outpaced` those
   * that were aborted for being far slower than others. Such a source is used again only if the faster ones offer
   * little, so it is not aborted a second time.
   */
  async #fetchAll(
    plan: Iterable<readonly [source: string, pieces: readonly number[]]>,
    job: SwarmJob,
    outpaced: Set<string>,
  ): Promise<readonly string[]> {
    const delivered: string[] = [];
    const transfers = Array.from(plan, ([source, indexes]) => {
      const pieces = indexes.map((piece) => job.pieces[piece] as Piece);
      const run = async (signal: AbortSignal): Promise<boolean> => {
        const succeeded = await this.#fetchFrom(source, pieces, { ...job, signal });
        if (succeeded) delivered.push(source);
        else if (signal.aborted) outpaced.add(source);
        return succeeded;
      };
      return {
        weight: pieces.reduce((sum, piece) => sum + weightOf(piece), 0),
        isExempt: outpaced.has(source),
        run,
      };
    });
    await runTransfers(transfers, job.signal);
    return delivered;
  }

  /** Returns the missing pieces, and completes large blobs of which all parts have arrived. */
  async #missingPieces({ pieces, missing }: SwarmJob): Promise<readonly MissingPiece[]> {
    const wanted: MissingPiece[] = [];
    const chunkedBlobs = new Map<Digest, ChunkedBlob>();
    const incomplete = new Set<Digest>();
    for (const [piece, entry] of pieces.entries()) {
      const { digest, part } = entry;
      if (!missing.has(digest)) continue;
      if (part !== undefined) chunkedBlobs.set(digest, part.blob);
      if (part !== undefined && this.#canSkip(part)) continue;
      wanted.push({ piece, size: weightOf(entry) });
      incomplete.add(digest);
    }
    for (const [digest, blob] of chunkedBlobs)
      if (!incomplete.has(digest) && (await this.#chunked.finish(blob))) missing.delete(digest);
    return wanted;
  }

  /** Whether a part needs no fetching. That includes parts of blobs that can be fetched only as a whole. */
  #canSkip({ blob, start, end }: BlobPart): boolean {
    return !this.#chunked.canFetchInParts(blob) || this.#chunked.has(blob.digest, start, end);
  }

  /** Returns whether the source delivered all pieces. */
  async #fetchFrom(
    source: string,
    pieces: readonly Piece[],
    { fetch, fetchPart, signal }: Required<SwarmJob>,
  ): Promise<boolean> {
    const wholeBlobs = pieces.filter(({ part }) => part === undefined);
    const wanted = new Map(wholeBlobs.map(({ digest, size }) => [digest, size]));
    let succeeded =
      wholeBlobs.length === 0 || ((await fetch(source, wanted, signal)) && wanted.size === 0);
    for (const { part } of pieces)
      if (succeeded && part !== undefined) succeeded = await fetchPart(source, part, signal);
    this.#ranking.record(source, succeeded ? "ok" : "failed");
    return succeeded;
  }

  /**
   * Asks some sources what they offer: mostly neighbours, and one writer, since writers have the content first. Each is
   * asked only for what the previous ones did not offer, because pieces that are offered and not fetched are withheld
   * from other hosts. Suspect sources are skipped once another source has offered a full share.
   */
  async #collectOffers(
    changes: Digest,
    wanted: readonly MissingPiece[],
    {
      share,
      isSuspect,
    }: { readonly share: number; readonly isSuspect: (source: string) => boolean },
  ): Promise<readonly PieceSource[]> {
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
    const holders: PieceSource[] = [];
    let hasShare = false;
    for (const source of ordered) {
      if (remaining.length === 0 || (hasShare && isSuspect(source))) break;
      const bits = await this.#requestOffer(source, changes, remaining);
      const available =
        bits === undefined ? [] : remaining.filter(({ piece }) => hasBit(bits, piece));
      // A source that offers everything may deliver nothing, so request no more than an honest source would offer.
      const { offered, isFull } = pickShare(available, share, this.#random);
      hasShare ||= isFull && !isSuspect(source);
      remaining = remaining.filter(({ piece }) => !offered.has(piece));
      holders.push({ source, has: (piece) => offered.has(piece) });
    }
    return holders;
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
