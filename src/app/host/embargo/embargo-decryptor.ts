import { setImmediate } from "node:timers/promises";
import {
  CodedError,
  compareText,
  type Digest,
  hasCode,
  limits,
  type PublicKey,
} from "../../../core/base/index.ts";
import { sha256, type Verifier } from "../../../core/crypto/index.ts";
import {
  lookup,
  type MirrorEvent,
  type MirrorState,
  readOpenedEmbargo,
  readUpdate,
  streamLeaves,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { BlobError, type BlobStore, type StateStore } from "../../../io/ports/index.ts";
import type { Notifier } from "../../shared/async/index.ts";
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
/** How often a host looks whether the ciphertext of an open embargo has arrived, milliseconds. */
const pollMs = 2000;

const ignore = (): undefined => undefined;

interface DecryptorDeps extends ReleasedContentDeps {
  readonly takedowns: Pick<TakedownFilter, "isWithheld" | "isWithheldAnywhere">;
  readonly verifier: Verifier;
  readonly blobs: BlobStore;
  readonly state: Pick<StateStore, "get">;
  readonly archive: Pick<Archive, "directories">;
  readonly tasks: RetryingTasks;
  /** Whether the embargo of a sealed tree is decrypted, and has yet to release something. */
  readonly isOpen: (tree: string) => boolean;
  readonly notifier: Pick<Notifier, "until" | "isClosed">;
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

  /** Decrypts a sealed tree. If its ciphertext has yet to arrive, other hosts may supply the plaintext meanwhile. */
  decrypt(embargo: EndedEmbargo): void {
    const updates = embargo.updates.flatMap((wire) => {
      const update = readUpdate(wire, undefined, this.#deps.verifier);
      return update.ok ? [update.value] : [];
    });
    const records = updates.map(({ record }) => record);
    const attempt = (): Promise<boolean> =>
      this.#enqueue(records[0]?.publisher, () => this.#attempt(embargo, records));
    const first = attempt();
    const ended = first.then(ignore, ignore).finally(() => {
      for (const { id } of updates) this.#running.delete(id);
    });
    for (const { id } of updates) this.#running.set(id, ended);
    void this.#repeatWhileOpen(embargo.tree, first, attempt);
  }

  #repeatWhileOpen(
    tree: string,
    first: Promise<boolean>,
    attempt: () => Promise<boolean>,
  ): Promise<void> {
    const { tasks, notifier, isOpen } = this.#deps;
    const started = [first];
    const next = (): Promise<boolean> | true => started.pop() ?? (!isOpen(tree) || attempt());
    return tasks.run("decrypt an embargo", async () => {
      while (!(await next())) await notifier.until(() => notifier.isClosed, { ms: pollMs });
    });
  }

  /** Returns false if some ciphertext is missing, and true if no further attempt can do more. Throws storage errors. */
  async #attempt(embargo: EndedEmbargo, records: readonly UpdateRecord[]): Promise<boolean> {
    const { blobs, log, notifier } = this.#deps;
    const { tree, trees } = embargo;
    if (notifier.isClosed) return true;
    let parts: ReadonlyMap<Digest, number> = new Map();
    const isStored = (): boolean => [...parts.keys()].every((digest) => blobs.has(digest));
    try {
      parts = this.#parts(tree, trees);
      if (!isStored()) return false;
      const bytes = await this.#decrypt(embargo, parts, new ReleasedContent(this.#deps, records));
      log.info({ tree, bytes }, "an embargo has ended; its content is decrypted");
    } catch (error) {
      if (!isContentError(error)) throw error;
      log.warn({ tree, reason: String(error) }, "cannot decrypt an embargo");
    }
    // The store drops a damaged part.
    return isStored();
  }

  #enqueue<T>(publisher: PublicKey | undefined, work: () => Promise<T>): Promise<T> {
    const done = (this.#queues.get(publisher) ?? Promise.resolve()).then(work);
    const last = done
      .catch(() => undefined)
      .finally(() => this.#queues.get(publisher) === last && this.#queues.delete(publisher));
    this.#queues.set(publisher, last);
    return done;
  }

  async #decrypt(
    { key, tree }: EndedEmbargo,
    parts: ReadonlyMap<Digest, number>,
    released: ReleasedContent,
  ): Promise<number> {
    const reader = new DecryptingReader(key, this.#ciphertext(parts));
    try {
      const bytesMax = [...parts.values()].reduce((sum, size) => sum + size, 0);
      const listed = reader.blobs({ countMax: limits.changesMax + 2, bytesMax });
      return await this.#storeBlobs(tree, reader, listed, released);
    } finally {
      await reader.close();
    }
  }

  async #storeBlobs(
    tree: string,
    reader: DecryptingReader,
    listed: AsyncIterable<EmbargoBlob>,
    released: ReleasedContent,
  ): Promise<number> {
    const { blobs, takedowns } = this.#deps;
    let batch: { readonly digest: Digest; readonly bytes: Uint8Array }[] = [];
    let batchBytes = 0;
    let totalBytes = 0;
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
      if (isLarge) await flush();
      if (hasNotice && !(await released.needs(digest))) await discard(reader.readStream(size));
      else if (isLarge) await this.#storeLarge(reader, { digest, size }, tree);
      else {
        batch.push({ digest, bytes: await reader.readBytes(size) });
        batchBytes += size;
      }
      // A collection keeps the files only once their list is stored.
      if (
        released.isList(digest) ||
        batchBytes >= batchMax.bytes ||
        batch.length >= batchMax.contents
      )
        await flush();
    }
    await flush();
    return totalBytes;
  }

  async #storeLarge(
    reader: DecryptingReader,
    { digest, size }: EmbargoBlob,
    tree: string,
  ): Promise<void> {
    const { blobs } = this.#deps;
    const content = reader.readStream(size);
    // Two releases may contain the same file, and be decrypted at the same time.
    const by = `embargo${sha256(Buffer.from(tree)).slice(0, 32)}`;
    const blob = { digest, size, offset: 0, by };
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
    const files: { readonly order: string; readonly digest: Digest; readonly size: number }[] = [];
    const leaves = root?.kind === "directory" ? streamLeaves(directories, root.root) : [];
    // Each file but the last has 64 MiB.
    let count = 0;
    for (const { path, leaf } of leaves) {
      if (leaf.kind !== "file") continue;
      // Each file but the last has 64 MiB, and a short name.
      count += Math.ceil(path.length / 64);
      if (count > partsMax)
        throw new CodedError("MALFORMED_EMBARGO", "the ciphertext has too many files");
      files.push({ ...leaf, order: path.replaceAll("/", "\0") });
    }
    files.sort((a, b) => compareText(a.order, b.order));
    const parts = new Map(files.map(({ digest, size }) => [digest, size]));
    // Ciphertext never repeats. A file that is listed many times would keep this host busy for days.
    if (parts.size < files.length)
      throw new CodedError("MALFORMED_EMBARGO", "the ciphertext lists the same file twice");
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
  return error instanceof BlobError || hasCode(error, "MALFORMED_EMBARGO");
}

/** The other files of a release are stored even if one was taken down. */
function ignoreTakenDown(error: unknown): void {
  if (!hasCode(error, "TAKEN_DOWN")) throw error;
}
