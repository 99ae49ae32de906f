import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../core/base/index.ts";
import type { SnapshotRef } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { type Trust, verifyOffer } from "../../../core/proof/index.ts";
import { requestQuorum } from "../../client/verify/index.ts";
import { call, snapshotOfferEndpoint, snapshotPieceEndpoint } from "../../shared/api/index.ts";
import { SourceRanking, snapshotPolicy } from "../../shared/transfer/index.ts";
import { type EpochSnapshot, readPieceList, type SnapshotFiles } from "../store/index.ts";

/** The number of pieces that are requested concurrently. */
const concurrentPieces = 6;
/** The transfer is abandoned after this long without a new piece, milliseconds. */
const noProgressMs = 30_000;
/** The time for one piece. It doubles whenever it ends a request during which no piece arrived: the link may be slow. */
const pieceDeadline = { firstMs: 10_000, maxMs: 160_000 };
const offerTimeoutMs = 4000;

/** Progress of a transfer: `pieces` have arrived, out of `total`. */
export interface TransferProgress {
  readonly pieces: number;
  readonly total: number;
}

/**
 * Asks the servers for their state snapshots, waits for most of them, and returns the newest one with a valid proof.
 */
export async function newestOffer(
  servers: readonly string[],
  trust: Trust,
): Promise<EpochSnapshot | undefined> {
  const fetchOffer = async (
    server: string,
    signal: AbortSignal,
  ): Promise<readonly EpochSnapshot[]> => {
    const options = { timeoutMs: offerTimeoutMs, signal };
    const wire = await call(server, snapshotOfferEndpoint, {}, options);
    const offer = verifyOffer(trust, wire);
    return offer.ok ? [offer.value] : [];
  };
  const offers = (await requestQuorum(servers, fetchOffer)).flat();
  return offers.sort((a, b) => b.epoch - a.epoch)[0];
}

/**
 * State transfer: fetches all pieces of a snapshot that are not stored yet, from several servers at once. Pieces are
 * requested by digest from every server, not only from the one that made the offer, so a Byzantine server cannot block
 * the transfer.
 */
export class SnapshotFetcher {
  readonly #offer: EpochSnapshot;
  readonly #servers: () => readonly string[];
  readonly #files: SnapshotFiles;
  readonly #signal: AbortSignal;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #ranking = new SourceRanking(snapshotPolicy);
  /** The server of each open request. Bound: `concurrentPieces`. */
  readonly #busy: string[] = [];
  /** When the last piece arrived or was found on the disk. */
  #lastProgressMs = 0;
  #deadlineMs = pieceDeadline.firstMs;
  progress: TransferProgress = { pieces: 0, total: 0 };

  constructor(
    offer: EpochSnapshot,
    deps: {
      readonly servers: () => readonly string[];
      readonly files: SnapshotFiles;
      readonly signal: AbortSignal;
    },
  ) {
    this.#offer = offer;
    this.#servers = deps.servers;
    this.#files = deps.files;
    this.#signal = deps.signal;
  }

  /** Returns true once all pieces are stored; false if it was stopped, or no piece arrived for half a minute. */
  async run(): Promise<boolean> {
    this.#lastProgressMs = performance.now();
    if (!(await this.#fetch(this.#offer))) return false;
    const list = await readPieceList(this.#files, this.#offer);
    // A retry would not help: a quorum confirmed this list, and this host cannot decode it.
    if (!list.ok || list.value.epoch !== this.#offer.epoch) return false;
    const missing = [...list.value.pieces];
    this.progress = { pieces: 0, total: missing.length };
    const work = async (): Promise<void> => {
      for (let next = missing.pop(); next !== undefined; next = missing.pop()) {
        if (!(await this.#fetch(next))) return;
        this.progress = { ...this.progress, pieces: this.progress.pieces + 1 };
      }
    };
    await Promise.all(Array.from({ length: concurrentPieces }, work));
    return this.progress.pieces === this.progress.total;
  }

  async #fetch(ref: SnapshotRef): Promise<boolean> {
    if ((await this.#files.read(ref)) !== undefined) {
      await this.#files.syncPiece(ref);
      // Checking stored pieces takes time too.
      this.#lastProgressMs = performance.now();
      return true;
    }
    while (
      !this.#signal.aborted &&
      performance.now() < this.#lastProgressMs + Math.max(noProgressMs, 1.5 * this.#deadlineMs)
    ) {
      const server = this.#chooseServer();
      const bytes = server === undefined ? undefined : await this.#requestPiece(server, ref);
      if (bytes === undefined) {
        await sleep(100, undefined, { signal: this.#signal }).catch(() => undefined);
        continue;
      }
      await this.#files.put(ref, bytes);
      this.#lastProgressMs = performance.now();
      return true;
    }
    return false;
  }

  /** Chooses a server with the fewest open requests, so that a slow one cannot collect them all. */
  #chooseServer(): string | undefined {
    const available = this.#servers().filter((server) => !this.#ranking.isAvoided(server));
    const load = (server: string): number => this.#busy.filter((one) => one === server).length;
    return this.#random.shuffled(available).toSorted((a, b) => load(a) - load(b))[0];
  }

  async #requestPiece(
    server: string,
    { digest, bytes }: SnapshotRef,
  ): Promise<Uint8Array | undefined> {
    const [startedMs, deadlineMs] = [performance.now(), this.#deadlineMs];
    const options = { timeoutMs: 5000, deadlineMs, signal: this.#signal };
    this.#busy.push(server);
    const response = await call(server, snapshotPieceEndpoint, { digest, bytes }, options).catch(
      () => undefined,
    );
    this.#busy.splice(this.#busy.indexOf(server), 1);
    if (response === undefined) this.#ranking.record(server, "failed");
    else if (sha256(response) === digest) return response;
    else this.#ranking.record(server, "invalid");
    const isOverdue = performance.now() - startedMs > 0.9 * deadlineMs;
    if (isOverdue && this.#lastProgressMs <= startedMs && deadlineMs < pieceDeadline.maxMs)
      [this.#deadlineMs, this.#lastProgressMs] = [2 * deadlineMs, performance.now()];
    return undefined;
  }
}
