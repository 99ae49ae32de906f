import { setImmediate } from "node:timers/promises";
import { CodedError, type Digest, limits, type PublicKey } from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  leavesOf,
  lookup,
  type MirrorEvent,
  type MirrorState,
  readOpenedEmbargo,
  readUpdate,
} from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore, type StateStore } from "../../../io/ports/index.ts";
import { DecryptingReader, type EmbargoBlob } from "../../shared/embargo-cipher/index.ts";
import type { RetryingTasks, TakedownFilter } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { ReleasedContent, type ReleasedContentDeps } from "./released-content.ts";

type EndedEmbargo = Omit<Extract<MirrorEvent, { type: "unsealed" }>, "type">;

/** Limits on a batch of small blobs that is stored with one write. */
const batchMax = { contents: 1024, bytes: 4 * 1024 * 1024 };

/** Files of one ciphertext, enough for 4 TiB. */
const partsMax = 65_536;

interface DecryptorDeps extends ReleasedContentDeps {
  readonly takedowns: Pick<TakedownFilter, "isWithheld" | "isWithheldAnywhere">;
  readonly verifier: Verifier;
  readonly blobs: BlobStore;
  readonly state: Pick<StateStore, "get">;
  readonly archive: Pick<Archive, "directories">;
  readonly tasks: RetryingTasks;
  /** Whether the embargo of a sealed tree is decrypted, and has yet to release something. */
  readonly isOpen: (tree: string) => boolean;
  readonly isStopped: () => boolean;
  readonly log: Log;
}

/** Decrypts the content of ended embargoes from the local ciphertext, so that none of it crosses the network again. */
export class EmbargoDecryptor {
  readonly #deps: DecryptorDeps;
  /**
   * Released update → its decryption in progress. Bound: `embargoesMax` × 4; an entry is removed when its decryption
   * ends.
   */
  readonly #running = new Map<Digest, Promise<void>>();
  /** Publisher → its last queued decryption, so that none delays another's release. Bound: `embargoesMax`. */
  readonly #queues = new Map<PublicKey | undefined, Promise<unknown>>();

  constructor(deps: DecryptorDeps) {
    this.#deps = deps;
  }

  /** Resolves once the content of an update is decrypted, and at once if no embargo released the update. */
  whenDecrypted(update: Digest): Promise<void> {
    return this.#running.get(update) ?? Promise.resolve();
  }

  /** After a restart, decrypts the embargoes that have ended but whose updates are not all published yet. */
  resume({ embargoes, trees }: Pick<MirrorState, "embargoes" | "trees">): void {
    for (const [id, embargo] of embargoes) {
      const { phase, tree } = embargo;
      const opened =
        phase === "open" ? readOpenedEmbargo([id, embargo], this.#deps.state) : undefined;
      if (opened !== undefined) this.decrypt({ tree, trees, ...opened });
    }
  }

  /**
   * Decrypts a sealed tree if all its ciphertext is stored locally. Otherwise the plaintext is fetched from other
   * hosts.
   */
  decrypt(embargo: EndedEmbargo): void {
    const { tasks, log, verifier } = this.#deps;
    const { tree } = embargo;
    const updates = embargo.updates.flatMap((wire) => {
      const update = readUpdate(wire, undefined, verifier);
      return update.ok ? [update.value] : [];
    });
    const records = updates.map(({ record }) => record);
    const decrypt = async (): Promise<void> => {
      try {
        const bytes = await this.#decrypt(embargo, new ReleasedContent(this.#deps, records));
        log.info({ tree, bytes }, "an embargo has ended; its content is decrypted");
      } catch (error) {
        // Only errors in the embargo's content are handled here; a storage error propagates.
        if (!isContentError(error)) throw error;
        log.warn({ tree, reason: String(error) }, "cannot decrypt an embargo");
      }
    };
    const attempt = (): Promise<void> => this.#enqueue(records[0]?.publisher, decrypt);
    // After a failure, other hosts may supply the content sooner than a retry does.
    const first = attempt();
    const ended = first
      .catch(() => undefined)
      .finally(() => {
        for (const { id } of updates) this.#running.delete(id);
      });
    for (const { id } of updates) this.#running.set(id, ended);
    let attempts = 0;
    void tasks.run("decrypt an embargo", async () => {
      if (attempts++ === 0) await first;
      else if (this.#deps.isOpen(tree)) await attempt();
    });
  }

  #enqueue(publisher: PublicKey | undefined, work: () => Promise<void>): Promise<void> {
    const done = (this.#queues.get(publisher) ?? Promise.resolve()).then(work);
    const last = done
      .catch(() => undefined)
      .finally(() => this.#queues.get(publisher) === last && this.#queues.delete(publisher));
    this.#queues.set(publisher, last);
    return done;
  }

  async #decrypt({ tree, trees, key }: EndedEmbargo, released: ReleasedContent): Promise<number> {
    if (this.#deps.isStopped()) return 0;
    const parts = this.#parts(tree, trees);
    const reader = new DecryptingReader(key, this.#ciphertext(parts));
    try {
      const bytesMax = [...parts.values()].reduce((sum, size) => sum + size, 0);
      const listed = reader.blobs({ countMax: limits.changesMax + 2, bytesMax });
      return await this.#storeBlobs({ reader, listed }, released);
    } finally {
      await reader.close();
    }
  }

  async #storeBlobs(
    {
      reader,
      listed,
    }: { readonly reader: DecryptingReader; readonly listed: AsyncIterable<EmbargoBlob> },
    released: ReleasedContent,
  ): Promise<number> {
    const { blobs, takedowns } = this.#deps;
    let batch: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
    let [batchBytes, totalBytes] = [0, 0];
    const flush = async (): Promise<void> => {
      await blobs.putSmall(batch).catch(ignoreTakenDown);
      [batch, batchBytes] = [[], 0];
      // Blobs that are empty and stored already cause no I/O.
      await setImmediate();
    };
    for await (const { digest, size } of listed) {
      totalBytes += size;
      const hasNotice = takedowns.isWithheldAnywhere(digest);
      const isLarge = size > limits.packedBlobBytesMax;
      // The change lists come first. Only once they are stored do the files count as used.
      if (hasNotice || isLarge) await flush();
      if (hasNotice && !(await released.needs(digest))) await discard(reader.readStream(size));
      else if (isLarge) await this.#storeLarge(reader, { digest, size });
      else {
        batch.push({ digest, bytes: await reader.readBytes(size) });
        batchBytes += size;
      }
      if (batchBytes >= batchMax.bytes || batch.length >= batchMax.contents) await flush();
    }
    await flush();
    return totalBytes;
  }

  async #storeLarge(reader: DecryptingReader, { digest, size }: EmbargoBlob): Promise<void> {
    const { blobs } = this.#deps;
    const content = reader.readStream(size);
    const blob = { digest, size, offset: 0, by: "embargo" };
    await blobs
      .putLarge(blob, content)
      .catch(ignoreTakenDown)
      .finally(() => blobs.removePartial(blob));
    // If the store has the blob or refuses it, the reader must still advance past it.
    await discard(content);
  }

  /** Digest → size of the files of a sealed tree, in order. */
  #parts(tree: string, trees: Digest | undefined): ReadonlyMap<Digest, number> {
    const { directories } = this.#deps.archive;
    const root = lookup(directories, trees, [tree]);
    const parts = new Map<Digest, number>();
    for (const { leaf } of root?.kind === "directory" ? leavesOf(directories, root.root) : []) {
      if (leaf.kind !== "file") continue;
      // Ciphertext never repeats. A file that is listed a million times would keep this host busy for days.
      if (parts.has(leaf.digest))
        throw new CodedError("MALFORMED_EMBARGO", "the ciphertext lists the same file twice");
      // Each file but the last has 64 MiB.
      if (parts.set(leaf.digest, leaf.size).size > partsMax)
        throw new CodedError("MALFORMED_EMBARGO", "the ciphertext has too many files");
    }
    return parts;
  }

  async *#ciphertext(parts: ReadonlyMap<Digest, number>): AsyncGenerator<Uint8Array> {
    for (const [digest, end] of parts) yield* this.#deps.blobs.lend(digest, { start: 0, end });
  }
}

async function discard(content: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const _ of content);
}

function isContentError(error: unknown): boolean {
  return error instanceof BlobError || (error as { code?: unknown }).code === "MALFORMED_EMBARGO";
}

/** The other files of a release are stored even if one was taken down. */
function ignoreTakenDown(error: unknown): void {
  if (!(error instanceof CodedError && error.code === "TAKEN_DOWN")) throw error;
}
