import { setTimeout as sleep } from "node:timers/promises";
import { limits, Prng } from "../../../core/base/index.ts";
import type { SnapshotRef } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { type Trust, verifyOffer } from "../../../core/proof/index.ts";
import { mostOf } from "../../client/trees/index.ts";
import { Avoided, askBytes } from "../../shared/http/index.ts";
import { listOf, type NamedSnapshot, type SnapshotFiles } from "../store/index.ts";

/** Pieces requested at the same time. */
const piecesAtOnce = 6;
/**
 * A server that did not answer is avoided for `lateMs` milliseconds. The transfer is given up after `fruitlessMs`
 * without a new piece.
 */
const lateMs = 3000;
const fruitlessMs = 30_000;
const offerTimeoutMs = 4000;

/** Progress of a transfer: `pieces` have arrived, out of `of`. */
export interface TransferProgress {
  readonly pieces: number;
  readonly of: number;
}

/** Returns the newest snapshot that one of most servers proves to be the network's. */
export async function newestOffer(
  servers: readonly string[],
  trust: Trust,
): Promise<NamedSnapshot | undefined> {
  const offersOf = async (
    server: string,
    signal: AbortSignal,
  ): Promise<readonly NamedSnapshot[]> => {
    const options = { timeoutMs: offerTimeoutMs, signal };
    const wire = await askBytes(`${server}/.smalti/state`, 2 * limits.noteBytesMax, options);
    const offer = verifyOffer(trust, wire);
    return offer.ok ? [offer.value] : [];
  };
  const offers = (await mostOf(servers, offersOf)).flat();
  return offers.sort((a, b) => b.epoch - a.epoch)[0];
}

/**
 * Fetches all pieces of a snapshot that are not stored yet, from several servers at once. Pieces are requested by
 * digest from every server, not only from the one that made the offer, so a lying server cannot block the transfer.
 */
export class SnapshotFetcher {
  readonly #offer: NamedSnapshot;
  readonly #servers: () => readonly string[];
  readonly #files: SnapshotFiles;
  readonly #signal: AbortSignal;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #late = new Avoided({ firstMs: lateMs, longestMs: lateMs });
  /** Servers that sent bytes with another digest than the requested one. Bound: one transfer: the sources. */
  readonly #liars = new Set<string>();
  /** When the last piece arrived or was found on the disk. */
  #lastMs = 0;
  progress: TransferProgress = { pieces: 0, of: 0 };

  constructor(
    offer: NamedSnapshot,
    by: {
      readonly servers: () => readonly string[];
      readonly files: SnapshotFiles;
      readonly signal: AbortSignal;
    },
  ) {
    this.#offer = offer;
    this.#servers = by.servers;
    this.#files = by.files;
    this.#signal = by.signal;
  }

  /** Returns true once all pieces are stored; false if it was stopped, or no piece arrived for half a minute. */
  async run(): Promise<boolean> {
    this.#lastMs = performance.now();
    if (!(await this.#fetch(this.#offer))) return false;
    const list = await listOf(this.#files, this.#offer);
    // A list that a quorum confirmed and this host cannot decode would be the same the next time.
    if (!list.ok || list.value.epoch !== this.#offer.epoch) return false;
    const missing = [...list.value.pieces];
    this.progress = { pieces: 0, of: missing.length };
    const work = async (): Promise<void> => {
      for (let next = missing.pop(); next !== undefined; next = missing.pop()) {
        if (!(await this.#fetch(next))) return;
        this.progress = { ...this.progress, pieces: this.progress.pieces + 1 };
      }
    };
    await Promise.all(Array.from({ length: piecesAtOnce }, work));
    return this.progress.pieces === this.progress.of;
  }

  async #fetch(ref: SnapshotRef): Promise<boolean> {
    if ((await this.#files.read(ref)) !== undefined) {
      // Checking stored pieces takes time too.
      this.#lastMs = performance.now();
      return true;
    }
    while (!this.#signal.aborted && performance.now() < this.#lastMs + fruitlessMs) {
      const server = this.#choose();
      const bytes = server === undefined ? undefined : await this.#ask(server, ref);
      if (bytes === undefined) {
        await sleep(100, undefined, { signal: this.#signal }).catch(() => undefined);
        continue;
      }
      await this.#files.put(ref, bytes);
      this.#lastMs = performance.now();
      return true;
    }
    return false;
  }

  #choose(): string | undefined {
    const free = this.#servers().filter(
      (server) => !this.#liars.has(server) && !this.#late.has(server),
    );
    return free[this.#random.below(Math.max(1, free.length))];
  }

  async #ask(server: string, { digest, bytes }: SnapshotRef): Promise<Uint8Array | undefined> {
    const url = `${server}/.smalti/state/${digest}?bytes=${bytes}`;
    const answer = await askBytes(url, bytes, { timeoutMs: 5000, signal: this.#signal }).catch(
      () => undefined,
    );
    if (answer === undefined) this.#late.failed(server);
    else if (sha256(answer) === digest) return answer;
    else this.#liars.add(server);
    return undefined;
  }
}
