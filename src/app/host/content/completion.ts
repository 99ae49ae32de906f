import { bigEndian, CodedError, type Digest, readBigEndian } from "../../../core/base/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Archive } from "../store/index.ts";
import type { ContentFetcher } from "./content-fetcher.ts";
import type { Need, PreviousDigest } from "./fetch-options.ts";
import { fetchSmallUpdates, type UpcomingUpdate } from "./look-ahead.ts";

/** A host that is at least `min` heights behind fetches the small updates of up to `max` heights together. */
const lookAheadHeights = { min: 8, max: 256 };

/** Later heights whose content is fetched beside that of the current one, so that the link does not idle between them. */
const overlappingHeights = 2;

interface CompletionDeps {
  readonly state: StateStore;
  readonly archive: Archive;
  readonly fetcher: ContentFetcher;
  readonly retainer: { needAt(height: number): Need | undefined };
  readonly fileLookup: (trees: Digest | undefined) => PreviousDigest;
  /** Retries work with exponential backoff until it succeeds. */
  readonly retry: (description: string, work: () => Promise<void>) => Promise<void>;
  /** Fetches all content of the trees at a height. Returns the number of files that no source has. */
  readonly fetchTrees: (height: number) => Promise<number>;
  /** For an update released from an embargo, resolves once its content is decrypted, so that it need not be fetched. */
  readonly whenDecrypted: (update: Digest) => Promise<void>;
  /** Whether missing content of a height is lost, so that waiting for it would only keep the rest from being served. */
  readonly isLostIfMissing?: (height: number) => boolean;
  /** The newest executed height. */
  readonly newest: () => number;
  /** Called when a height is complete. `changes` is the change list that led to it, if there is one. */
  readonly onComplete: (height: number, changes: Digest | undefined) => void;
}

/** Fetches the content of published heights, and marks them complete in order. */
export class Completion {
  readonly #deps: CompletionDeps;
  #height: number;
  #running: Promise<void> | undefined;
  /** Whether the content of the next height is being fetched. */
  #isFetching = false;
  /** The newest height that a look-ahead has covered. */
  #lookedAheadTo = 0;
  /** The running look-ahead, and the first height that it covers. */
  #lookingAhead: { readonly from: number; readonly done: Promise<void> } | undefined;
  /** The newest height that was prefetched on its own. */
  #prefetchedTo = 0;

  constructor(deps: CompletionDeps) {
    this.#deps = deps;
    const stored = deps.state.get(stateKeys.complete);
    this.#height = stored === undefined ? 0 : readBigEndian(stored);
  }

  /** The newest height up to which all content is stored. */
  get height(): number {
    return this.#height;
  }

  /** Starts to fetch the content of new heights, unless that is in progress. */
  advance(): void {
    // Later heights are often executed while the content of the current one is in transit.
    if (this.#isFetching) this.#fetchAhead();
    this.#running ??= this.#deps
      .retry("complete a height", () => this.#run())
      .finally(() => {
        this.#running = undefined;
      });
  }

  /**
   * A host that started from a state snapshot first completes the newest height, which other hosts certainly have, so
   * that it can serve it. Content of earlier heights follows later. Until then the store has {@link stateKeys.begun}.
   * Rejects with INCOMPLETE if some file is at no source.
   */
  async #completeAfterSnapshot(): Promise<void> {
    const { state, fetcher, archive, newest, fetchTrees } = this.#deps;
    const stored = state.get(stateKeys.firstHeight);
    const snapshotHeight = stored === undefined ? 0 : readBigEndian(stored);
    if (snapshotHeight <= this.#height) return;
    // The height executed last may not be written yet.
    const height = archive.height(newest()) === undefined ? snapshotHeight : newest();
    const missingFiles = await fetchTrees(height);
    if (fetcher.isStopped) return;
    if (missingFiles > 0 && this.#deps.isLostIfMissing?.(height) !== true)
      throw new CodedError("INCOMPLETE", `no host has ${missingFiles} files of height ${height}`);
    this.#markComplete(height, undefined);
  }

  #markComplete(height: number, changes: Digest | undefined): void {
    this.#height = height;
    this.#deps.state.write([[stateKeys.complete, bigEndian(height, 6)]]);
    this.#deps.onComplete(height, changes);
  }

  /** Starts to fetch the small updates of later heights in the background, if this host is far behind. */
  #lookAhead(): void {
    const { archive, fetcher, retainer, newest } = this.#deps;
    const from = Math.max(this.#height + 1, this.#lookedAheadTo) + 1;
    const to = Math.min(newest(), this.#height + lookAheadHeights.max);
    if (this.#lookingAhead !== undefined || to - from < lookAheadHeights.min) return;
    this.#lookedAheadTo = to;
    const run = async (): Promise<void> => {
      const updates: UpcomingUpdate[] = [];
      for (let height = from; height <= to; height++) {
        const record = archive.height(height);
        if (record?.changes === undefined) continue;
        const ref = { digest: record.changes, bytes: record.changesBytes };
        updates.push({ ref, need: retainer.needAt(height) });
      }
      await fetchSmallUpdates(fetcher, updates);
    };
    // Whatever fails here is fetched again, and reported, when its height has its turn.
    const done = run()
      .catch(() => undefined)
      .finally(() => {
        this.#lookingAhead = undefined;
      });
    this.#lookingAhead = { from, done };
  }

  /** Resolves when no other task is about to supply the content of a height. */
  async #whenFetchable({
    height,
    by,
  }: {
    readonly height: number;
    readonly by: Digest;
  }): Promise<void> {
    if (this.#lookingAhead !== undefined && height >= this.#lookingAhead.from)
      await this.#lookingAhead.done;
    await this.#deps.whenDecrypted(by);
  }

  /**
   * Starts to fetch the heights that follow the current one. Only the swarm is used, since it alone keeps a slow link
   * from overload, and a blob from being requested again when its height has its turn.
   */
  #prefetchNext(): void {
    const { archive, fetcher, retainer, fileLookup } = this.#deps;
    const last = this.#height + 1 + overlappingHeights;
    for (
      let height = Math.max(this.#height + 1, this.#prefetchedTo) + 1;
      height <= last;
      height++
    ) {
      const record = archive.height(height);
      if (record === undefined) return;
      this.#prefetchedTo = height;
      if (record.changes === undefined) continue;
      const ref = { digest: record.changes, bytes: record.changesBytes };
      const hints = {
        before: fileLookup(archive.height(height - 1)?.trees),
        need: retainer.needAt(height),
        isWanted: () => this.#height + 1 < height,
      };
      // Whatever fails here is fetched again, and reported, when its height has its turn.
      void this.#whenFetchable(record)
        .then(() =>
          hints.isWanted() ? fetcher.prefetch(ref, hints, { isSwarmOnly: true }) : undefined,
        )
        .catch(() => undefined);
    }
  }

  #fetchAhead(): void {
    this.#lookAhead();
    this.#prefetchNext();
  }

  #needAt(height: number): Need | undefined {
    const need = this.#deps.retainer.needAt(height);
    if (this.#deps.isLostIfMissing?.(height) !== true) return need;
    return (file, level) => level === "best-effort" && (need?.(file, level) ?? true);
  }

  async #run(): Promise<void> {
    const { archive, fetcher } = this.#deps;
    await this.#completeAfterSnapshot();
    while (!fetcher.isStopped) {
      const record = archive.height(this.#height + 1);
      if (record === undefined) return;
      this.#fetchAhead();
      if (record.changes !== undefined) {
        const ref = { digest: record.changes, bytes: record.changesBytes };
        const before = this.#deps.fileLookup(archive.height(this.#height)?.trees);
        const need = this.#needAt(record.height);
        await this.#whenFetchable(record);
        this.#isFetching = true;
        const completing = fetcher.complete(ref, { before, need });
        if (!(await completing.finally(() => (this.#isFetching = false)))) return;
      }
      this.#markComplete(record.height, record.changes);
    }
  }
}
