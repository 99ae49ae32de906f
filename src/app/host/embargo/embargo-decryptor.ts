import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import {
  contentKeyOf,
  decodeSeal,
  leavesOf,
  lookup,
  type MirrorEvent,
  type MirrorState,
  openedUpdateIds,
  stateKeys,
} from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore, type StateStore } from "../../../io/ports/index.ts";
import { type Content, SealedReader } from "../../shared/embargo-cipher/index.ts";
import type { Errands } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

type Unsealed = Omit<Extract<MirrorEvent, { type: "unsealed" }>, "type">;

/** Small contents that are stored together, and their bytes. */
const batchMax = { contents: 1024, bytes: 4 * 1024 * 1024 };

interface UnsealerParts {
  readonly blobs: BlobStore;
  readonly state: Pick<StateStore, "get">;
  readonly archive: Pick<Archive, "directories">;
  readonly errands: Errands;
  readonly log: Log;
}

/** Decrypts the content of embargoes that have ended, so that no byte of it crosses the network again. */
export class Unsealer {
  readonly #of: UnsealerParts;
  /**
   * Released updates whose content is being decrypted. Bound: one per released update whose content is being decrypted,
   * `embargoesMax` × 4; removed afterwards.
   */
  readonly #running = new Map<Digest, Promise<void>>();
  #last: Promise<void> = Promise.resolve();

  constructor(of: UnsealerParts) {
    this.#of = of;
  }

  /** Resolves once the content of an update is decrypted; at once if no embargo released it. */
  contentOf(update: Digest): Promise<void> {
    return this.#running.get(update) ?? Promise.resolve();
  }

  /** After a restart, decrypts what ended embargoes still have to release. */
  resume({ embargoes, trees }: Pick<MirrorState, "embargoes" | "trees">): void {
    for (const [id, { phase, tree }] of embargoes) {
      const stored = phase === "open" ? this.#of.state.get(stateKeys.seal(id)) : undefined;
      const { key, body } = stored === undefined ? {} : decodeSeal(stored);
      if (key === undefined || body === undefined) continue;
      this.open({ tree, trees, key: contentKeyOf(key), updates: openedUpdateIds(key, body) });
    }
  }

  /** Decrypts the content of a sealed tree, if all of it is here. Whatever is not is fetched from others. */
  open(unsealed: Unsealed): void {
    const { errands, log } = this.#of;
    const { tree, updates } = unsealed;
    const open = async (): Promise<void> => {
      try {
        const bytes = await this.#open(unsealed);
        log.info({ tree, bytes }, "an embargo has ended; its content is here");
      } catch (error) {
        // A storage error is no matter of this embargo.
        if (!isOfContent(error)) throw error;
        log.warn({ tree, reason: String(error) }, "cannot decrypt an embargo");
      }
    };
    this.#last = this.#last
      .then(() => errands.run("decrypt an embargo", open))
      .finally(() => {
        for (const update of updates) this.#running.delete(update);
      });
    for (const update of updates) this.#running.set(update, this.#last);
  }

  async #open({ tree, trees, key }: Unsealed): Promise<number> {
    const reader = new SealedReader(key, this.#parts(tree, trees));
    try {
      return await this.#store(reader);
    } finally {
      await reader.close();
    }
  }

  async #store(reader: SealedReader): Promise<number> {
    const { blobs } = this.#of;
    let batch: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
    let [waiting, all] = [0, 0];
    for await (const { digest, size } of reader.contents(limits.changesMax + 2)) {
      all += size;
      if (size > limits.packedBlobBytesMax) {
        await this.#large(reader, { digest, size });
        continue;
      }
      batch.push({ digest, bytes: await reader.whole(size) });
      waiting += size;
      if (waiting < batchMax.bytes && batch.length < batchMax.contents) continue;
      await blobs.putSmall(batch);
      [batch, waiting] = [[], 0];
    }
    await blobs.putSmall(batch);
    return all;
  }

  async #large(reader: SealedReader, { digest, size }: Content): Promise<void> {
    const { blobs } = this.#of;
    const content = reader.next(size);
    if (!blobs.has(digest))
      await blobs.putLarge({ digest, size, offset: 0, by: "embargo" }, content);
    // Whatever the store did not take must still be read.
    else for await (const _ of content);
  }

  async *#parts(tree: string, trees: Digest | undefined): AsyncGenerator<Uint8Array> {
    const { directories } = this.#of.archive;
    const root = lookup(directories, trees, [tree]);
    if (root?.kind !== "directory") return;
    const seen = new Set<Digest>();
    for (const { leaf } of leavesOf(directories, root.root)) {
      if (leaf.kind !== "file") continue;
      // Encrypted bytes never repeat. A file that is named a million times would keep this host busy for days.
      if (seen.has(leaf.digest))
        throw new CodedError("MALFORMED_EMBARGO", "the publisher sealed one file several times");
      seen.add(leaf.digest);
      yield* this.#of.blobs.lend(leaf.digest, { start: 0, end: leaf.size });
    }
  }
}

function isOfContent(error: unknown): boolean {
  return error instanceof BlobError || (error as { code?: unknown }).code === "MALFORMED_EMBARGO";
}
