import { randomBytes } from "node:crypto";
import { Backoff, type Digest, Prng } from "../../../core/base/index.ts";
import { rarestFirst } from "../../../core/broadcast/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";
import { SourceRanking, swarmPolicy } from "../../shared/transfer/index.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import { LinkLoad } from "./link-load.ts";
import { type ContentSources, type MissingPiece, OfferRequests } from "./offer-requests.ts";
import {
  type BlobPart,
  type ChunkedBlob,
  joinParts,
  type Piece,
  shareOf,
  weightOf,
} from "./pieces.ts";
import { TakenPieces } from "./taken-pieces.ts";

/** Bytes requested from one source in one round. */
const bytesPerSource = 16 * 1024 * 1024;
/** Rounds in progress at once while the sources offer full shares. One fills the link while the other starts or ends. Rounds of whole blobs differ more in length, and wait for the disk. */
const overlappingRounds = { usual: 2, joined: 5 };
/** Parts requested from one source at a time, on a fast link. */
const concurrentParts = 2;
/** Interval at which a round that waits for room on the link checks again, milliseconds. */
const roomPollMs = 200;
const retryMs = { firstMs: 100, maxMs: 3000 };
/** For this many rounds, a source that failed to deliver is used only if the others offer little. */
const suspectRounds = 4;
/**
 * Time without progress after which the swarm gives up, milliseconds: `least`, plus an allowance for each missing byte.
 * The caller then falls back to requesting everything from every source.
 */
const giveUpMs = { least: 10_000, longest: 60_000 };
const bytesPerMs = 1000;
/** Rounds without progress after which it gives up content that may have been dropped. */
const droppedAfterRounds = 3;

function progressTimeoutMs(wanted: readonly MissingPiece[]): number {
  const bytes = wanted.reduce((sum, { size }) => sum + size, 0);
  return Math.min(giveUpMs.longest, giveUpMs.least + bytes / bytesPerMs);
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
  /** Whether another source has proved much faster. Such a source is used only if the others offer little. */
  readonly isSlow?: (source: string) => boolean;
  readonly isOver: () => boolean;
  /** If true, it runs only while the link has room beside other fetches. */
  readonly isOptional?: boolean | undefined;
  /** Whether all hosts may have dropped what is missing. The swarm then does not wait for offers. */
  readonly mayBeDropped?: () => Promise<boolean>;
  /** Aborts all transfers. */
  readonly signal?: AbortSignal;
}

/** The state of one fetch. */
interface Run extends SwarmJob {
  readonly changes: Digest;
  readonly taken: TakenPieces;
  /** Rounds in progress. Bound: `overlappingRounds`. */
  readonly rounds: Set<Promise<void>>;
  /** Source → the last round in which it failed. Bound: the neighbours and writers. */
  readonly failedInRound: Map<string, number>;
}

/**
 * Fetches the content of an update from a swarm, as in BitTorrent: hosts that want it exchange the pieces they have.
 */
export class ContentSwarm {
  /** The caller reports the bytes that arrive. */
  readonly load = new LinkLoad();
  readonly #sources: ContentSources;
  readonly #chunked: ChunkedDownloads;
  readonly #offers: OfferRequests;
  readonly #random = new Prng(randomBytes(4).readUInt32LE());
  readonly #ranking = new SourceRanking(swarmPolicy);
  /** Change list → its pieces. Bound: the fetches in progress; removed when the last one of an update ends. */
  readonly #taken = new Map<Digest, TakenPieces>();

  constructor(sources: ContentSources, chunked: ChunkedDownloads) {
    this.#sources = sources;
    this.#chunked = chunked;
    this.#offers = new OfferRequests(sources, this.#ranking, this.#random);
  }

  /** Hosts to try first: the one that this host follows, then other neighbours in random order. */
  get neighbours(): readonly string[] {
    const [first, ...others] = this.#sources.neighbours();
    return first === undefined ? [] : [first, ...this.#random.shuffled(others)];
  }

  /** Fetches until nothing is missing, or until there was no progress for a while. */
  async run(changes: Digest, job: SwarmJob): Promise<void> {
    const taken = this.#taken.get(changes) ?? new TakenPieces();
    this.#taken.set(changes, taken);
    taken.users++;
    const rounds = new Set<Promise<void>>();
    try {
      taken.sources ??= new Set([...this.#sources.neighbours(), ...this.#sources.writers()]).size;
      const pieces = joinParts(job.pieces, taken.sources);
      await this.#runRounds({ ...job, failedInRound: new Map(), pieces, changes, taken, rounds });
      await Promise.all(rounds);
    } finally {
      await Promise.allSettled(rounds);
      if (--taken.users === 0) this.#taken.delete(changes);
    }
  }

  async #runRounds(run: Run): Promise<void> {
    const { missing, isOver, taken } = run;
    const progress = new Progress();
    for (let round = 0; missing.size > 0 && !isOver(); round++) {
      // A wait for room is no lack of progress.
      if (await this.#waitForRoom(run)) progress.restart();
      if (isOver()) return;
      taken.removeStored(missing);
      const wanted = await this.#missingPieces(run);
      // What is still missing can be fetched only as a whole.
      if (wanted.length === 0) return;
      if (wanted.every(({ piece }) => taken.isInTransit(piece))) {
        await taken.nextEnd(retryMs.maxMs);
        continue;
      }
      if (!(await progress.mayContinue(wanted, run))) return;
      await this.#startRound(run, wanted, round);
    }
  }

  /** Waits while a further round would overload the link. Returns whether an optional fetch had to wait. */
  async #waitForRoom({ rounds, isOptional = false, isOver, taken }: Run): Promise<boolean> {
    let hasWaited = false;
    while (!this.load.hasRoom && (isOptional || rounds.size > 0) && !isOver()) {
      hasWaited ||= rounds.size === 0;
      await Promise.race([...rounds, taken.nextEnd(roomPollMs)]);
    }
    return hasWaited;
  }

  /** Starts the transfers of a round, and resolves when the next round may start. */
  async #startRound(run: Run, wanted: readonly MissingPiece[], round: number): Promise<void> {
    const { changes, rounds, isSlow, failedInRound } = run;
    const isSuspect = (source: string): boolean =>
      isSlow?.(source) === true ||
      round - (failedInRound.get(source) ?? Number.NEGATIVE_INFINITY) <= suspectRounds;
    const share = shareOf(run.pieces);
    this.load.rounds++;
    const offers = this.#offers.collect(changes, freePieces(wanted, run), { share, isSuspect });
    const transfers = offers
      .then((holders) => {
        // Another fetch may have taken pieces meanwhile.
        const options = { random: this.#random, bytesPerSource };
        return this.#fetchAll(rarestFirst(freePieces(wanted, run), holders, options), run, round);
      })
      .finally(() => this.load.rounds--);
    rounds.add(transfers);
    // A round that fails stays in the set, so that its error is thrown.
    transfers.then(
      () => rounds.delete(transfers),
      () => undefined,
    );
    const holders = await offers;
    const isPlentiful = holders.length > 0 && holders.every(({ isFull }) => isFull);
    const kind = run.pieces.some(({ joined }) => joined) ? "joined" : "usual";
    while (rounds.size >= (isPlentiful ? overlappingRounds[kind] : 1)) await Promise.race(rounds);
  }

  /** Fetches from all sources of a round. */
  async #fetchAll(
    plan: Iterable<readonly [source: string, pieces: readonly number[]]>,
    run: Run,
    round: number,
  ): Promise<void> {
    const { taken, failedInRound } = run;
    const { signal, abort, end } = linkedAbort(run.signal);
    const transfers = Array.from(plan, async ([source, indexes]) => {
      const pieces = indexes.map((piece) => run.pieces[piece] as Piece);
      taken.begin(indexes);
      try {
        if (await this.#fetchFrom(source, pieces, { ...run, signal })) failedInRound.delete(source);
        else failedInRound.set(source, round);
      } finally {
        const stored = pieces
          .map(({ digest }) => digest)
          .filter((digest) => !run.missing.has(digest));
        taken.end(indexes, stored);
      }
    });
    try {
      await Promise.all(transfers);
    } finally {
      // After an error, the others still run.
      abort();
      await Promise.allSettled(transfers);
      end();
    }
  }

  /** Returns the missing pieces, and completes large blobs of which all parts have arrived. */
  async #missingPieces({ pieces, missing }: SwarmJob): Promise<readonly MissingPiece[]> {
    const wanted: MissingPiece[] = [];
    const chunkedBlobs = new Map<Digest, ChunkedBlob>();
    const incomplete = new Set<Digest>();
    for (const [piece, entry] of pieces.entries()) {
      const { digest, part } = entry;
      if (!isRequested(entry, missing)) continue;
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
    { fetch, fetchPart, signal }: SwarmJob & { readonly signal: AbortSignal },
  ): Promise<boolean> {
    const wholeBlobs = pieces.filter(({ part }) => part === undefined);
    const wanted = new Map(wholeBlobs.map(({ digest, size }) => [digest, size]));
    let succeeded =
      wholeBlobs.length === 0 || ((await fetch(source, wanted, signal)) && wanted.size === 0);
    const parts = pieces.flatMap(({ part }) => part ?? []);
    await forEachConcurrent(parts, this.load.isFast ? concurrentParts : 1, async (part) => {
      if (succeeded && !(await fetchPart(source, part, signal))) succeeded = false;
    });
    this.#ranking.record(source, succeeded ? "ok" : "failed");
    return succeeded;
  }
}

/** Paces the rounds of one fetch by their progress. */
class Progress {
  readonly #retry = new Backoff(retryMs);
  #lastMs = performance.now();
  #idleRounds = 0;
  #missing = Number.POSITIVE_INFINITY;

  restart(): void {
    this.#lastMs = performance.now();
  }

  /** Backs off if no piece has arrived since the last call. Returns false once none has arrived for too long. */
  async mayContinue(
    wanted: readonly MissingPiece[],
    { taken, mayBeDropped }: Run,
  ): Promise<boolean> {
    // Check for progress first: a round with large parts may take longer than the timeout.
    if (wanted.length < this.#missing) {
      this.#retry.reset();
      this.#idleRounds = 0;
      this.restart();
    } else if (performance.now() >= this.#lastMs + progressTimeoutMs(wanted)) return false;
    else if (++this.#idleRounds === droppedAfterRounds && (await mayBeDropped?.())) return false;
    else await taken.nextEnd(this.#retry.next() * (0.5 + Math.random()));
    this.#missing = wanted.length;
    return true;
  }
}

/** Returns the pieces that no fetch is transferring or has stored. */
function freePieces(
  wanted: readonly MissingPiece[],
  { pieces, taken }: Run,
): readonly MissingPiece[] {
  return wanted.filter(
    ({ piece }) => !taken.isInTransit(piece) && !taken.isStored((pieces[piece] as Piece).digest),
  );
}

function isRequested({ digest, joined }: Piece, missing: SwarmJob["missing"]): boolean {
  return joined !== "later" && missing.has(digest);
}
