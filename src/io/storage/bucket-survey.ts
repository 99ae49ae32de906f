import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "../../core/base/index.ts";
import { isBlobObjectName, isPackName } from "./blob-location.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdIndex } from "./cold-index.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import type { OldVersions } from "./old-versions.ts";

/** The pause between two surveys doubles, and begins anew after an erasure; milliseconds. */
const pause = { firstMs: 15_000, maxMs: 3_600_000 };
const retry = { firstMs: 500, maxMs: 15_000 };
/** A pause is at least this multiple of the time that the listing of large files took, so a large bucket is listed rarely. */
const pauseFactor = 100;
const tickMs = 500;

interface SurveyDeps {
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly files: ImmutableFiles;
  readonly oldVersions: OldVersions;
  readonly signal: AbortSignal;
  readonly isWanted: () => boolean;
  /** Called when there is something new to read, to move or to delete. */
  readonly onFound: () => void;
}

/**
 * Compares the listing of a bucket with the index, again and again. So no single response decides that an object is gone,
 * and an index from a backup learns what it lacks.
 */
export class BucketSurvey {
  readonly #deps: SurveyDeps;
  /** Times are those of the monotonic clock. */
  readonly #next = { packsMs: 0, largeMs: 0, pauseMs: pause.firstMs, failures: 0 };
  #hasListed = false;
  /** When the packs were last listed, milliseconds. */
  lastMs: number = Number.NEGATIVE_INFINITY;
  /** The packs that the index has, and the last listing lacked. Bound: the packs. */
  vanished: Set<string> = new Set();
  /** Why the last survey failed. */
  problem: string | undefined;

  constructor(deps: SurveyDeps) {
    this.#deps = deps;
  }

  get isSettled(): boolean {
    return !this.#deps.isWanted() || (this.#hasListed && this.problem === undefined);
  }

  /** After an erasure: an object that holds the content may have been out of sight. */
  hasten(): void {
    Object.assign(this.#next, { packsMs: 0, pauseMs: pause.firstMs });
    this.#hasListed = false;
  }

  /** Runs until the store closes. */
  async monitor(): Promise<void> {
    const { isWanted, signal } = this.#deps;
    while (!signal.aborted) {
      if (isWanted() && performance.now() >= this.#next.packsMs) await this.#survey();
      await sleep(tickMs, undefined, { ref: false, signal }).catch(() => undefined);
    }
  }

  async #survey(): Promise<void> {
    const next = this.#next;
    next.packsMs = performance.now() + next.pauseMs;
    next.pauseMs = Math.min(pause.maxMs, 2 * next.pauseMs);
    try {
      await this.listPacks();
      const startedMs = performance.now();
      const includesLarge = startedMs >= next.largeMs;
      if (includesLarge) await this.listLarge();
      await this.listVersions(includesLarge ? "" : "packs/");
      if (includesLarge) next.largeMs = startedMs + pauseFactor * (performance.now() - startedMs);
      [next.failures, this.problem, this.#hasListed] = [0, undefined, next.packsMs > 0];
    } catch (error) {
      next.packsMs =
        performance.now() + Math.min(retry.maxMs, retry.firstMs * 2 ** next.failures++);
      this.problem = messageOf(error);
    }
  }

  /** Marks the packs as unread that the index lacks, or has with another size. Throws BucketError. */
  async listPacks(): Promise<void> {
    const { bucket, index, onFound } = this.#deps;
    this.lastMs = performance.now();
    const vanished = new Set(index.unread);
    for (const [name, size] of index.entries("packs/")) if (size !== undefined) vanished.add(name);
    for await (const { name, bytes } of bucket.list("packs/")) {
      if (!isPackName(name) || !isBlobObjectName(name)) continue;
      vanished.delete(name);
      const isAttached = index.sizeOf(name) !== undefined;
      // A detached pack is identified before its deletion.
      const isKnown = isAttached
        ? index.fingerprint(name)?.bytes === bytes
        : index.isDetached(name);
      if (!isKnown) index.setUnread(name, true);
    }
    this.vanished = vanished;
    if (index.unread.length > 0) onFound();
  }

  /**
   * Detaches the unknown large files that were taken down, or that a migration has to move. Returns whether the bucket
   * has unknown ones. Throws BucketError.
   */
  async listLarge(): Promise<boolean> {
    const { bucket, files, index, onFound } = this.#deps;
    let hasUnknown = false;
    for await (const { name, bytes } of bucket.list("large/")) {
      const isKnown = index.sizeOf(name) !== undefined || index.isDetached(name);
      if (isKnown || isPackName(name) || !isBlobObjectName(name)) continue;
      hasUnknown = true;
      if (!files.canAdopt || (index.target === "s3" && !files.isErased(name))) continue;
      files.expect(name, bytes);
      index.detach(name, { isDispensable: false });
      onFound();
    }
    return hasUnknown;
  }

  /** Runs {@link OldVersions.survey}. */
  async listVersions(start: string): Promise<void> {
    const { files, oldVersions, onFound } = this.#deps;
    if (await oldVersions.survey(start, (name) => files.isErased(name))) onFound();
  }
}
