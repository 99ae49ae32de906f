import { setTimeout as sleep } from "node:timers/promises";
import { limits, Prng } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { BatchPoint } from "../../../core/consensus/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { askBytes, ServerError } from "../../shared/http/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { newsShape } from "./news.ts";

/** Pause after an answer without progress, milliseconds. */
const pauseMs = 1000;

/**
 * Fetches the batches before the snapshot with which this host began, epoch by epoch. They are stored, not executed.
 */
export class PastFetcher {
  readonly #store: HostStore;
  readonly #epochs: readonly Network[];
  readonly #sources: () => readonly string[];
  readonly #verifier: Verifier;
  readonly #log: Log;
  readonly #stop = new AbortController();
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  /**
   * Sources that were asked for the next batches, and those of them that dropped these. Bound: the sources; cleared by
   * each useful answer.
   */
  readonly #asked = new Set<string>();
  /** Bound: the sources; cleared by each useful answer. */
  readonly #without = new Set<string>();

  constructor(parts: {
    readonly store: HostStore;
    readonly network: Network;
    readonly sources: () => readonly string[];
    readonly verifier: Verifier;
    readonly log: Log;
  }) {
    this.#store = parts.store;
    this.#epochs = lineageOf(parts.network);
    this.#sources = parts.sources;
    this.#verifier = parts.verifier;
    this.#log = parts.log;
  }

  stop(): void {
    this.#stop.abort();
  }

  /**
   * Whether the next batches can be had. They are lost if every source has dropped them. If up to f + c sources give no
   * answer, they may be down, or may be faulty and never answer.
   */
  get #hope(): "soon" | "later" | "none" {
    const { faults } = this.#epochs.at(-1) ?? { faults: { f: 0, c: 0 } };
    const { length } = this.#sources();
    if (this.#asked.size < length || this.#without.size === 0) return "soon";
    if (this.#without.size >= length) return "none";
    return this.#without.size >= length - faults.f - faults.c ? "later" : "soon";
  }

  /**
   * Fetches until no batch is missing that any source still has, or until stopped. Returns false if it is worth another
   * try later. Rejects with STORAGE_*.
   */
  async run(): Promise<boolean> {
    this.#asked.clear();
    this.#without.clear();
    while (!this.#stop.signal.aborted) {
      const after = this.#firstGap();
      if (after === undefined) return true;
      const hope = this.#hope;
      if (hope !== "soon") return this.#giveUp(after, hope === "none");
      const hasMore = await this.#fetchAfter(after).catch((error: unknown) => {
        if (error instanceof StorageError) throw error;
        this.#log.debug({ after, reason: String(error) }, "history: no answer");
        return false;
      });
      if (!hasMore)
        await sleep(pauseMs, undefined, { signal: this.#stop.signal }).catch(() => undefined);
    }
    return true;
  }

  #giveUp(after: number, isForEver: boolean): boolean {
    const who = isForEver ? "no source" : "no source that answers";
    this.#log.warn({ after }, `history: ${who} has the batches after this one any more`);
    if (isForEver) this.#store.past.complete();
    return isForEver;
  }

  /** Returns the last batch before the first missing one; `undefined` if none is missing. */
  #firstGap(): number | undefined {
    const { past, batches } = this.#store;
    const { until } = past;
    if (until === undefined) return undefined;
    let after = until;
    while (batches.has(after + 1)) after++;
    const began = this.#epochs.at(-1)?.parent?.at.commit.index ?? 0;
    if (after < began) return after;
    past.complete();
    return undefined;
  }

  /** Returns the network that accepted the batch after `after`, and the point before that batch. */
  async #placeAfter(
    after: number,
  ): Promise<{ readonly network: Network; readonly point: BatchPoint }> {
    const later = this.#epochs.findIndex(({ parent }) => (parent?.at.commit.index ?? 0) > after);
    const network = this.#epochs[later < 0 ? this.#epochs.length - 1 : later - 1] as Network;
    const isFirst = after === (network.parent?.at.commit.index ?? 0);
    const digest = isFirst
      ? network.consensus.genesisDigest
      : ((await this.#store.batches.batch(after))?.digest ?? network.consensus.genesisDigest);
    return { network, point: { index: after, digest } };
  }

  async #fetchAfter(after: number): Promise<boolean> {
    const all = this.#sources();
    const open = all.filter((one) => !this.#asked.has(one));
    const sources = open.length > 0 ? open : all;
    const source = sources[this.#random.below(Math.max(1, sources.length))];
    if (source === undefined) return false;
    this.#asked.add(source);
    const { network, point } = await this.#placeAfter(after);
    const { group, epoch, consensus } = network;
    const known = this.#epochs.at(-1)?.epoch ?? epoch;
    const stage = `group=${group}&epoch=${epoch}&known=${known}`;
    const url = `${source}/.smalti/v1/commits?after=${after}&wait=0&${stage}`;
    const answer = await askBytes(url, limits.frameBytesMax, { signal: this.#stop.signal }).catch(
      (error: unknown) => {
        if (error instanceof ServerError && error.code === "HISTORY_GONE")
          this.#without.add(source);
        throw error;
      },
    );
    const news = read(answer, newsShape(consensus), "answer");
    if (!news.ok) return false;
    const end = this.#epochs.find(({ parent }) => parent?.network === network)?.parent?.at.commit;
    const verified = consensus.verifyRange(news.value.range, point, {
      verifier: this.#verifier,
      ...(end === undefined ? {} : { until: end }),
    });
    if (!verified.ok || verified.value.batches.length === 0) return false;
    this.#asked.clear();
    this.#without.clear();
    await this.#store.past.keep(verified.value.batches, verified.value.certificate);
    return true;
  }
}
