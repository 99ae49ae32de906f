import { mkdir, readdir, readFile, rm, unlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { bigEndian, type Digest, isDigest, readBigEndian } from "../../core/base/index.ts";
import { ignoreAbsent, replaceFile, syncDirectory } from "../files/index.ts";
import type { StateStore } from "../ports/index.ts";
import { ignoreDataLoss } from "./large-files.ts";

/** Number of finished entries at which the journal is trimmed. */
const finishedMax = 256;
/** State-store key of the generation. */
const generationKey = "blob-generation";

/**
 * Names the large blobs whose files may be newer than the durable index, so that a start checks only those. An entry is
 * an empty file, which is durable before the blob gets its name.
 *
 * Each trim increments a generation, first in the state store and then in a file. A state that was lost, or restored
 * from a backup, has an older generation than the file, and the journal then does not cover all that its index lacks.
 */
export class LargeJournal {
  readonly #directory: string;
  readonly #state: StateStore;
  /** Entries whose blobs are in the index. Bound: `finishedMax`, and those that finish during one trim. */
  #finished = new Set<Digest>();
  #nextSync: Promise<void> | undefined;
  #lastSync: Promise<void> = Promise.resolve();
  #trimming: { readonly digests: ReadonlySet<Digest>; readonly done: Promise<void> } | undefined;

  /** `directory` is that of the blob store. */
  constructor(directory: string, state: StateStore) {
    this.#directory = join(directory, "journal");
    this.#state = state;
  }

  get #generationFile(): string {
    return join(this.#directory, "generation");
  }

  /** Creates the journal if it is missing, and returns its entries. */
  async open(): Promise<readonly Digest[]> {
    const created = await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    if (created !== undefined) await syncDirectory(join(this.#directory, ".."));
    return (await readdir(this.#directory)).filter(isDigest);
  }

  /** Whether the index and the journal together name every large blob that has a file. */
  async isComplete(): Promise<boolean> {
    const { inFile, inState } = await this.#generations();
    return inFile > 0 && inState >= inFile;
  }

  /** Whether the files have changed under another index since this one was written. */
  async isIndexOlder(): Promise<boolean> {
    const { inFile, inState } = await this.#generations();
    return inState < inFile;
  }

  /** A generation that is missing or unreadable counts as 0. */
  async #generations(): Promise<Readonly<Record<"inFile" | "inState", number>>> {
    const text = await readFile(this.#generationFile, "utf8").catch(ignoreDataLoss);
    return {
      inFile: Number(/^(\d{1,14})\n$/.exec(text ?? "")?.[1] ?? 0),
      inState: readBigEndian(this.#state.get(generationKey) ?? new Uint8Array(0)),
    };
  }

  /** Records that files will appear without entries. The journal is incomplete until the next {@link trim}. */
  async invalidate(): Promise<void> {
    await rm(this.#generationFile, { force: true });
    await syncDirectory(this.#directory);
  }

  /** Adds an entry durably. */
  async begin(digest: Digest): Promise<void> {
    this.#finished.delete(digest);
    if (this.#trimming?.digests.has(digest) === true) await this.#trimming.done;
    await writeFile(join(this.#directory, digest), "", { mode: 0o600 });
    await this.#sync();
  }

  /** The entries that appear during one sync share the next. */
  #sync(): Promise<void> {
    this.#nextSync ??= this.#lastSync.then(() => {
      this.#nextSync = undefined;
      return syncDirectory(this.#directory);
    });
    this.#lastSync = this.#nextSync.catch(() => undefined);
    return this.#nextSync;
  }

  /** Reports that the index has the blob of an entry. */
  finish(digest: Digest): void {
    this.#finished.add(digest);
    if (this.#finished.size >= finishedMax && this.#trimming === undefined) this.#trimFinished();
  }

  #trimFinished(): void {
    const digests = this.#finished;
    this.#finished = new Set();
    // After a failure the entries stay, and the next start checks their blobs.
    const done = this.trim(digests)
      .catch(() => undefined)
      .finally(() => {
        this.#trimming = undefined;
      });
    this.#trimming = { digests, done };
  }

  /** Makes the index durable, and removes entries. The index and the other entries must name every large blob. */
  async trim(digests: Iterable<Digest>): Promise<void> {
    const { inFile, inState } = await this.#generations();
    const generation = Math.max(inFile, inState) + 1;
    this.#state.write([[generationKey, bigEndian(generation, 6)]]);
    await this.#state.flushed();
    await replaceFile(this.#generationFile, `${generation}\n`);
    for (const digest of digests) await unlink(join(this.#directory, digest)).catch(ignoreAbsent);
  }

  /** Removes the finished entries. */
  async close(): Promise<void> {
    await this.#trimming?.done;
    if (this.#finished.size > 0) this.#trimFinished();
    await this.#trimming?.done;
  }

  /** Removes the journal, for a release that does not maintain it. */
  async remove(): Promise<void> {
    await rm(this.#directory, { recursive: true, force: true });
    await syncDirectory(join(this.#directory, ".."));
  }
}
