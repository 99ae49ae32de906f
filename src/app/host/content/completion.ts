import { bigEndian, CodedError, type Digest, readBigEndian } from "../../../core/base/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Archive } from "../store/index.ts";
import type { ContentFetcher } from "./content.ts";
import type { Before, Need } from "./wanted.ts";

interface CompletionParts {
  readonly state: StateStore;
  readonly archive: Archive;
  readonly fetcher: ContentFetcher;
  readonly retainer: { needAt(height: number): Need | undefined };
  readonly before: (trees: Digest | undefined) => Before;
  /** Retries work after growing pauses until it succeeds. */
  readonly untilDone: (what: string, work: () => Promise<void>) => Promise<void>;
  /** Fetches all content of the trees at a height. Returns how many files no source has. */
  readonly wholeTrees: (height: number) => Promise<number>;
  /** Resolves once the content of an update is decrypted, if an embargo released it: it need not be fetched. */
  readonly unsealed: (update: Digest) => Promise<void>;
  /** The newest height that is executed. */
  readonly newest: () => number;
  /** Called when a height is complete. `changes` is the change list that led to it, if there is one. */
  readonly onComplete: (height: number, changes: Digest | undefined) => void;
}

/** Fetches the content of published heights, one height after the other. */
export class Completion {
  readonly #parts: CompletionParts;
  #height: number;
  #running: Promise<void> | undefined;

  constructor(parts: CompletionParts) {
    this.#parts = parts;
    const stored = parts.state.get(stateKeys.complete);
    this.#height = stored === undefined ? 0 : readBigEndian(stored);
  }

  /** The newest height up to which all content is stored. */
  get height(): number {
    return this.#height;
  }

  /** Continues, because there may be a new height. */
  advance(): void {
    this.#running ??= this.#parts
      .untilDone("complete a height", () => this.#run())
      .finally(() => {
        this.#running = undefined;
      });
  }

  /**
   * A host that began with a snapshot first completes the newest height, which others surely have, so that it can serve
   * it. Content of earlier heights follows later. Until then the store has {@link stateKeys.begun}. Rejects with
   * INCOMPLETE if no source has some file.
   */
  async #begin(): Promise<void> {
    const { state, fetcher, archive, newest, wholeTrees } = this.#parts;
    const stored = state.get(stateKeys.begun);
    const begun = stored === undefined ? 0 : readBigEndian(stored);
    if (begun <= this.#height) return;
    // The height executed last may not be written yet.
    const height = archive.height(newest()) === undefined ? begun : newest();
    const lacking = await wholeTrees(height);
    if (fetcher.isStopped) return;
    if (lacking > 0)
      throw new CodedError("INCOMPLETE", `no host has ${lacking} files of height ${height}`);
    this.#done(height, undefined);
  }

  #done(height: number, changes: Digest | undefined): void {
    this.#height = height;
    this.#parts.state.write([[stateKeys.complete, bigEndian(height, 6)]]);
    this.#parts.onComplete(height, changes);
  }

  async #run(): Promise<void> {
    const { archive, fetcher, retainer } = this.#parts;
    await this.#begin();
    while (!fetcher.isStopped) {
      const record = archive.height(this.#height + 1);
      if (record === undefined) return;
      if (record.changes !== undefined) {
        const ref = { digest: record.changes, bytes: record.changesBytes };
        const before = this.#parts.before(archive.height(this.#height)?.trees);
        const need = retainer.needAt(record.height);
        await this.#parts.unsealed(record.by);
        if (!(await fetcher.complete(ref, { before, need }))) return;
      }
      this.#done(record.height, record.changes);
    }
  }
}
