import { setTimeout as sleep } from "node:timers/promises";
import { BoundedSet, messageOf } from "../../core/base/index.ts";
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
const missingMax = 1024;

interface SurveyDeps {
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly files: ImmutableFiles;
  readonly oldVersions: OldVersions;
  readonly signal: AbortSignal;
  readonly isWanted: () => boolean;
  /** Replaces a missing object by the local file, and returns whether that is intact. */
  readonly repair: (name: string) => Promise<boolean>;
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
  #error: string | undefined;
  /** Objects that are gone or damaged, and of which the disk has no copy. */
  readonly #missing = new BoundedSet<string>(missingMax, "oldest");

  constructor(deps: SurveyDeps) {
    this.#deps = deps;
  }

  get isSettled(): boolean {
    return !this.#deps.isWanted() || (this.#hasListed && this.#error === undefined);
  }

  get problem(): string | undefined {
    const { files, isWanted } = this.#deps;
    if (!isWanted()) return undefined;
    for (const name of this.#missing)
      if (files.hasSuspect(name))
        return `${name} is missing or damaged in the bucket, perhaps with other files; if no other host has them, publish them again; see: smalti fsck`;
    return this.#error;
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
      for (const name of [...this.vanished]) await this.#checkUnlisted(name);
      const startedMs = performance.now();
      const includesLarge = startedMs >= next.largeMs;
      if (includesLarge) await this.listLarge();
      await this.listVersions(includesLarge ? "" : "packs/");
      if (includesLarge) next.largeMs = startedMs + pauseFactor * (performance.now() - startedMs);
      [next.failures, this.#error, this.#hasListed] = [0, undefined, next.packsMs > 0];
    } catch (error) {
      next.packsMs =
        performance.now() + Math.min(retry.maxMs, retry.firstMs * 2 ** next.failures++);
      this.#error = messageOf(error);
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
    const { files, index, onFound } = this.#deps;
    let hasUnknown = false;
    for await (const { name, bytes } of this.#listedLarge()) {
      if (index.sizeOf(name) !== undefined || index.isDetached(name)) continue;
      hasUnknown = true;
      if (!files.canAdopt || (index.target === "s3" && !files.isErased(name))) continue;
      files.expect(name, bytes);
      index.detach(name, { isDispensable: false });
      onFound();
    }
    return hasUnknown;
  }

  /** Yields the large files in the bucket, and checks those that the listing skips. It has the order of the index. */
  async *#listedLarge(): ReturnType<ClaimedBucket["list"]> {
    const entries = this.#deps.index.entries("large/");
    let [expected] = entries.next().value ?? [];
    const checkUntil = async (listed: string): Promise<void> => {
      for (; expected !== undefined && expected <= listed; [expected] = entries.next().value ?? [])
        if (expected < listed) await this.#checkUnlisted(expected);
    };
    for await (const entry of this.#deps.bucket.list("large/")) {
      if (isPackName(entry.name) || !isBlobObjectName(entry.name)) continue;
      await checkUntil(entry.name);
      if (this.#deps.index.sizeOf(entry.name) !== entry.bytes)
        await this.#checkUnlisted(entry.name);
      yield entry;
    }
    await checkUntil("large0");
  }

  /** Reads the end of an attached object that the listing lacks, or has with another size. */
  async #checkUnlisted(name: string): Promise<void> {
    const { bucket, files, index } = this.#deps;
    const size = index.sizeOf(name);
    if (size === undefined || (this.#missing.has(name) && files.hasSuspect(name))) return;
    const lacksEnd = async (): Promise<boolean> =>
      (await bucket.get(name, Math.max(0, size - 1), size + 1))?.length !== Math.min(1, size);
    if (await bucket.unlessUnreadable(lacksEnd)) await this.onDamaged(name);
  }

  /** Has the content of an attached object uploaded again, or else reported and fetched from other hosts. */
  async onDamaged(name: string): Promise<void> {
    const { files, index, repair } = this.#deps;
    const size = index.sizeOf(name);
    if (size === undefined || (await repair(name)) || index.sizeOf(name) !== size) return;
    await files.findSuspects(name, size);
    this.#missing.add(name);
  }

  /** Runs {@link OldVersions.survey}. */
  async listVersions(start: string): Promise<void> {
    const { files, oldVersions, onFound } = this.#deps;
    if (await oldVersions.survey(start, (name) => files.isErased(name))) onFound();
  }
}
