import { setImmediate } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore, SizedBlob } from "../../../io/ports/index.ts";
import type { SeedStore } from "../../../io/storage/index.ts";
import type { CopySource, PublishedFile, SizedFile } from "../content/index.ts";
import type { StaticDownloader } from "./static-downloader.ts";
import type { StaticMirrors } from "./static-mirrors.ts";

/** The small files of a batch are in memory together (32 MiB at most), and share one sync. */
const batchSize = 256;

interface CopiesDeps {
  readonly blobs: BlobStore;
  readonly seeds: SeedStore;
  readonly mirrors: StaticMirrors;
  readonly source: StaticDownloader;
}

/** Supplies published content from seeds, and then from static mirrors. */
export class PlainCopies implements CopySource {
  readonly seeds: SeedStore;
  readonly mirrors: StaticMirrors;
  readonly #deps: CopiesDeps;
  #seededUntilMs: number | undefined;

  constructor(deps: CopiesDeps) {
    this.#deps = deps;
    this.seeds = deps.seeds;
    this.mirrors = deps.mirrors;
    this.pollSeeds();
  }

  /** Notices seeds that a command has added. Returns {@link SeedStore.keptUntilMs}. */
  pollSeeds(): number | undefined {
    this.#seededUntilMs = this.seeds.keptUntilMs();
    return this.#seededUntilMs;
  }

  get isEmpty(): boolean {
    return this.#seededUntilMs === undefined && this.mirrors.urls.length === 0;
  }

  get version(): string {
    return `${this.#seededUntilMs} ${this.mirrors.version}`;
  }

  isSeeded(digest: Digest): boolean {
    return this.#seededUntilMs !== undefined && this.seeds.has(digest);
  }

  maySupply(file: PublishedFile): boolean {
    return this.isSeeded(file.digest) || this.mirrors.mayBecomeSource(file);
  }

  async supply(files: Iterable<SizedFile>, isWanted: (file: SizedFile) => boolean): Promise<void> {
    const batch = new Map<Digest, SizedFile>();
    let seen = 0;
    for (const file of files) {
      if (this.mirrors.signal.aborted) return;
      if (!this.#deps.blobs.has(file.digest) && isWanted(file)) batch.set(file.digest, file);
      if (++seen % batchSize !== 0) continue;
      await this.#supplyBatch([...batch.values()]);
      batch.clear();
      await setImmediate();
    }
    await this.#supplyBatch([...batch.values()]);
  }

  takeSeeds(blobs: readonly SizedBlob[]): Promise<void> {
    return this.seeds.moveInto(
      this.#deps.blobs,
      blobs.filter(({ digest }) => this.isSeeded(digest)),
    );
  }

  async #supplyBatch(files: readonly SizedFile[]): Promise<void> {
    const { blobs, source } = this.#deps;
    await this.takeSeeds(files);
    const rest = files.filter(({ digest, hasBase }) => hasBase !== true && !blobs.has(digest));
    if (rest.length > 0) await source.fetch(rest);
  }
}
