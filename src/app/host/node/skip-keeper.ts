import { EpochTrust, fetchSkips } from "../../client/verify/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Archive, KnownSkips } from "../store/index.ts";

/** A reader that received no commits for this long fetches the skips again before it catches up, milliseconds. */
const absenceMs = 300_000;
/** Shortest time between two attempts while no source responds, milliseconds. */
const retryMs = 10_000;
/** Skips from this host's transparency log that are copied with one sync. */
const copiedAtOnce = 1024;

interface SkipKeeperOptions {
  readonly known: KnownSkips;
  readonly archive: Archive;
  readonly sources: readonly string[];
  /** The newest epoch that this host knows. */
  readonly trust: Pick<EpochTrust, "network" | "verifier">;
  /** Terminates the host after a storage error. */
  readonly onError: (error: unknown) => Promise<void>;
}

/**
 * Collects the certified skips (parts of batches whose execution threw), from other hosts and from this host's
 * transparency log. A release in which the bug is fixed needs them to compute the same state from that history
 * (`docs/decisions/58-skipped-execution.md`).
 */
export class SkipKeeper implements Service {
  readonly #options: SkipKeeperOptions;
  readonly #stop = new AbortController();
  /** When the sources must be queried before further commits are executed, in monotonic milliseconds. */
  #dueMs = performance.now() + absenceMs;
  #hasResponse = true;
  #fetching: Promise<void> = Promise.resolve();
  #copying: Promise<void> = Promise.resolve();
  /** This host's skips before this leaf have been copied. */
  #copiedTo = 0;
  /** Whether this host's log may have skips that are not copied. A healthy host checks only once. */
  #mayHaveMore = true;

  constructor(options: SkipKeeperOptions) {
    this.#options = options;
  }

  /** Fetches from the sources the skips beyond this host's certified log. Throws storage errors. */
  async fetch(): Promise<void> {
    const { known, archive, sources, trust } = this.#options;
    const responses = await fetchSkips(sources, {
      trust: new EpochTrust(trust),
      from: archive.certified()?.due.size ?? 0,
      onPage: (page) => known.add(page.map(({ skip }) => skip)),
      signal: this.#stop.signal,
    });
    this.#hasResponse = responses > 0;
    if (!this.#hasResponse) this.#dueMs = 0;
  }

  /**
   * A reader calls this before it executes new commits. It queries the sources only after an absence, or if none has
   * responded.
   */
  async beforeCommits(): Promise<void> {
    if (performance.now() >= this.#dueMs) {
      this.#dueMs = Number.POSITIVE_INFINITY;
      this.#fetching = this.fetch()
        .catch(this.#options.onError)
        .then(() => {
          this.#dueMs = performance.now() + (this.#hasResponse ? absenceMs : retryMs);
        });
    }
    await this.#fetching;
    if (this.#hasResponse) this.#dueMs = performance.now() + absenceMs;
  }

  /** Execution skipped something. */
  onSkipped(): void {
    this.#mayHaveMore = true;
  }

  /**
   * Copies this host's skips that a checkpoint of this size certifies. Uncertified ones may come from a fault of this
   * host alone.
   */
  onCertified(size: number): void {
    if (!this.#mayHaveMore || this.#stop.signal.aborted) return;
    this.#copying = this.#copying.then(() => this.#copy(size)).catch(this.#options.onError);
  }

  async #copy(size: number): Promise<void> {
    const { archive, known } = this.#options;
    for (;;) {
      const skips = archive.skips({ from: this.#copiedTo, to: 2 ** 47, limit: copiedAtOnce });
      this.#mayHaveMore = skips.length > 0;
      const certified = skips.filter(([leafIndex]) => leafIndex < size);
      const [last] = certified.at(-1) ?? [];
      if (last === undefined) return;
      await known.add(certified.map(([, skip]) => skip));
      this.#copiedTo = last + 1;
    }
  }

  start(): void {
    this.onCertified(this.#options.archive.certified()?.due.size ?? 0);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all([this.#fetching, this.#copying]);
  }
}
