import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { BatchPoint } from "../../../core/consensus/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { call, commitsEndpoint } from "../../shared/api/index.ts";
import { AdaptiveDeadline, defaultTimeoutMs, ServerError } from "../../shared/http/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { followResponseShape } from "./follow-response.ts";

/** Pause after a response without progress, milliseconds. */
const pauseMs = 1000;

/**
 * Backfills the batches before the state snapshot from which this host started, epoch by epoch. They are stored, not
 * executed.
 */
export class HistoryFetcher {
  readonly #store: HostStore;
  readonly #epochs: readonly Network[];
  readonly #sources: () => readonly string[];
  readonly #verifier: Verifier;
  readonly #log: Log;
  readonly #stop = new AbortController();
  readonly #deadline = new AdaptiveDeadline();
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  /** Sources that were asked for the next batches. Bound: one entry per source; each useful response clears it. */
  readonly #tried = new Set<string>();
  /** Sources that have pruned the next batches. Bound: one entry per source; each useful response clears it. */
  readonly #pruned = new Set<string>();

  constructor(deps: {
    readonly store: HostStore;
    readonly network: Network;
    readonly sources: () => readonly string[];
    readonly verifier: Verifier;
    readonly log: Log;
  }) {
    this.#store = deps.store;
    this.#epochs = lineageOf(deps.network);
    this.#sources = deps.sources;
    this.#verifier = deps.verifier;
    this.#log = deps.log;
  }

  stop(): void {
    this.#stop.abort();
  }

  /**
   * Whether the next batches can still be fetched. They are lost if every source has pruned them. Up to f + c sources
   * that do not respond may be down, or may be faulty and never respond.
   */
  get #availability(): "soon" | "later" | "none" {
    const { faults } = this.#epochs.at(-1) ?? { faults: { f: 0, c: 0 } };
    const { length } = this.#sources();
    if (this.#tried.size < length || this.#pruned.size === 0) return "soon";
    if (this.#pruned.size >= length) return "none";
    return this.#pruned.size >= length - faults.f - faults.c ? "later" : "soon";
  }

  /**
   * Fetches until no batch is missing that any source still has, or until stopped. Returns false if the caller should
   * try again later. Rejects with STORAGE_*.
   */
  async run(): Promise<boolean> {
    this.#tried.clear();
    this.#pruned.clear();
    while (!this.#stop.signal.aborted) {
      const after = this.#firstGap();
      if (after === undefined) return true;
      const availability = this.#availability;
      if (availability !== "soon") return this.#giveUp(after, availability === "none");
      const hasMore = await this.#fetchAfter(after).catch((error: unknown) => {
        if (error instanceof StorageError) throw error;
        this.#log.debug({ after, reason: String(error) }, "history: no response from the source");
        return false;
      });
      if (!hasMore)
        await sleep(pauseMs, undefined, { signal: this.#stop.signal }).catch(() => undefined);
    }
    return true;
  }

  #giveUp(after: number, isPermanent: boolean): boolean {
    const subject = isPermanent ? "no source" : "no reachable source";
    this.#log.warn({ after }, `history: ${subject} still has the batches after this commit`);
    if (isPermanent) this.#store.past.markComplete();
    return isPermanent;
  }

  /** Returns the last batch before the first missing one; `undefined` if none is missing. */
  #firstGap(): number | undefined {
    const { past, batches } = this.#store;
    const { until } = past;
    if (until === undefined) return undefined;
    let after = until;
    while (batches.has(after + 1)) after++;
    const epochStart = this.#epochs.at(-1)?.parent?.at.commit.index ?? 0;
    if (after < epochStart) return after;
    past.markComplete();
    return undefined;
  }

  /** Returns the network that accepted the batch after `after`, and the point before that batch. */
  async #positionAfter(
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
    const untried = all.filter((source) => !this.#tried.has(source));
    const sources = untried.length > 0 ? untried : all;
    const source = sources[this.#random.below(Math.max(1, sources.length))];
    if (source === undefined) return false;
    this.#tried.add(source);
    const { network, point } = await this.#positionAfter(after);
    const { group, epoch, consensus } = network;
    const known = this.#epochs.at(-1)?.epoch ?? epoch;
    const query = { after, wait: 0, group, epoch, known };
    const bytes = await this.#deadline
      .run(defaultTimeoutMs, (limits) =>
        call(source, commitsEndpoint, query, { ...limits, signal: this.#stop.signal }),
      )
      .catch((error: unknown) => {
        if (error instanceof ServerError && error.code === "HISTORY_GONE") this.#pruned.add(source);
        throw error;
      });
    const response = read(bytes, followResponseShape(consensus), "response");
    if (!response.ok) return false;
    const end = this.#epochs.find(({ parent }) => parent?.network === network)?.parent?.at.commit;
    const verified = consensus.verifyRange(response.value.range, point, {
      verifier: this.#verifier,
      ...(end === undefined ? {} : { until: end }),
    });
    if (!verified.ok || verified.value.batches.length === 0) return false;
    this.#tried.clear();
    this.#pruned.clear();
    this.#deadline.onProgress();
    await this.#store.past.store(verified.value.batches, verified.value.certificate);
    return true;
  }
}
