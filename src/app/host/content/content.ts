import type { Digest } from "../../../core/base/index.ts";
import {
  blobsOf,
  type ChangeList,
  type ChangesRef,
  type EncodedChanges,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ArrivingBlobs } from "./arriving-blobs.ts";
import { BlobFetcher, type FetcherParts } from "./blob-fetcher.ts";
import { ChangeLists } from "./change-lists.ts";
import { offeredListBytesMax } from "./offers.ts";
import { piecesOf } from "./pieces.ts";
import { basesOf, needsOf, noBases, type Origin, type Wanted } from "./wanted.ts";

const always = (): boolean => true;

const completeKept = 1024;
/** Fetches the content of updates: their change lists, and the blobs that these name. */
export class ContentFetcher {
  readonly #blobs: BlobStore;
  readonly #fetcher: BlobFetcher;
  /**
   * Bound: lists of pending updates (`broughtBytesMax` per publisher at once) and of published ones; ends when nobody
   * needs it.
   */
  readonly #running = new Map<Digest, Promise<EncodedChanges | undefined>>();
  /** Change lists whose content was complete. Bound: `completeKept` (1024) change lists; the oldest is dropped. */
  readonly #complete = new Set<Digest>();
  readonly lists: ChangeLists;
  /** Large blobs that arrive in parts. Others can fetch these parts already. */
  readonly arriving: ArrivingBlobs;

  constructor(parts: FetcherParts) {
    this.#blobs = parts.blobs;
    this.#fetcher = new BlobFetcher(parts);
    this.lists = new ChangeLists(parts.blobs);
    this.arriving = this.#fetcher.arriving;
  }

  stop(): void {
    this.#fetcher.stop();
  }

  get isStopped(): boolean {
    return this.#fetcher.isStopped;
  }

  /** Returns a change list, and fetches it first if it is not stored. Retries until it has the list or is stopped. */
  async changes(ref: ChangesRef, hint?: string): Promise<EncodedChanges> {
    if (this.lists.get(ref.digest) === undefined)
      await this.#fetcher.fetch([[ref.digest, ref.bytes]], { hint });
    return this.lists.read(ref.digest);
  }

  /**
   * Makes sure that a change list and every needed blob that it names are stored. Returns false if it was stopped
   * before.
   */
  async complete(ref: ChangesRef, from: Origin): Promise<boolean> {
    return this.#complete.has(ref.digest) || (await this.ensure(ref, from)) !== undefined;
  }

  /**
   * Returns a change list once it and every needed blob that it names are durable; `undefined` if it was stopped, or
   * the content is not wanted any more.
   */
  async ensure(ref: ChangesRef, from: Origin = {}): Promise<EncodedChanges | undefined> {
    const { isWanted = always } = from;
    while (isWanted() && !this.isStopped) {
      let running = this.#running.get(ref.digest);
      if (running === undefined) {
        running = this.#ensure(ref, from).finally(() => this.#running.delete(ref.digest));
        this.#running.set(ref.digest, running);
      }
      const bytes = await running;
      // Otherwise the caller that started it does not want the content any more, and this one continues.
      if (bytes !== undefined) return this.isStopped ? undefined : bytes;
    }
    return undefined;
  }

  async #ensure(
    ref: ChangesRef,
    { hint, before, need, isWanted = always }: Origin,
  ): Promise<EncodedChanges | undefined> {
    await this.#fetcher.fetch([[ref.digest, ref.bytes]], { hint, isWanted });
    if (!isWanted()) return undefined;
    const list = await this.changes(ref, hint).catch((error: unknown) =>
      this.#unlessStopped(error),
    );
    if (list === undefined) return undefined;
    const changes = await runInSlices(list.read());
    // A malformed list names no blobs. Execution refuses it on every host alike.
    if (changes.ok) {
      const bases = before === undefined ? noBases : basesOf(changes.value, before);
      const needOf =
        need === undefined ? undefined : await runInSlices(needsOf(changes.value, need));
      const of = { hint, bases, needOf, isWanted, update: offered(ref, changes.value) };
      await this.#fetcher.fetch(blobsOf(changes.value), of);
      if (!isWanted()) return undefined;
    }
    if (!this.isStopped) this.#noteComplete(ref.digest);
    return list;
  }

  /**
   * Fetches the content of an update before it is published, as far as some source has it. Returns the change list if
   * that is stored then. Whatever is still missing is fetched once it is needed.
   */
  async ahead(
    ref: ChangesRef,
    { before, isWanted, need }: Required<Pick<Origin, "before" | "isWanted" | "need">>,
  ): Promise<EncodedChanges | undefined> {
    const isList = (): "if-there" => "if-there";
    await this.#fetcher.fetch([[ref.digest, ref.bytes]], { needOf: isList, isWanted });
    if (!this.#blobs.has(ref.digest)) return undefined;
    const list = await this.lists.read(ref.digest);
    const changes = await runInSlices(list.read());
    if (!changes.ok) return list;
    const bases = before === undefined ? noBases : basesOf(changes.value, before);
    const wantedOf = need === undefined ? isList : await runInSlices(needsOf(changes.value, need));
    const needOf = (digest: Digest) => (wantedOf(digest) === "no" ? "no" : "if-there");
    const of = { bases, needOf, isWanted, update: offered(ref, changes.value) };
    await this.#fetcher.fetch(blobsOf(changes.value), of);
    return list;
  }

  #noteComplete(digest: Digest): void {
    this.#complete.add(digest);
    if (this.#complete.size > completeKept)
      for (const oldest of this.#complete) return void this.#complete.delete(oldest);
  }

  #unlessStopped(error: unknown): undefined {
    if (this.isStopped) return undefined;
    throw error;
  }

  /** Fetches blobs, as far as some source has them. Returns how many are still missing. */
  async ifThere(wanted: ReadonlyMap<Digest, number>): Promise<number> {
    await this.#fetcher.fetch(wanted, { needOf: () => "if-there" });
    return [...wanted.keys()].filter((digest) => !this.#blobs.has(digest)).length;
  }

  /** Fetches blobs until all are stored, or until it is stopped. */
  async all(wanted: ReadonlyMap<Digest, number>): Promise<void> {
    await this.#fetcher.fetch(wanted, {});
  }

  /** See {@link BlobFetcher.early}. */
  early(...asked: Parameters<BlobFetcher["early"]>): Promise<boolean> {
    return this.#fetcher.early(...asked);
  }

  /** Fetches a missing blob that a client requested. */
  async one(digest: Digest, size: number, isWanted: () => boolean): Promise<void> {
    await this.#fetcher.fetch([[digest, size]], { isWanted });
  }
}

/** Returns what other hosts need to offer content of an update. If the change list is too long, none of them does. */
function offered({ digest, bytes }: ChangesRef, changes: ChangeList): Wanted["update"] {
  return bytes <= offeredListBytesMax ? { changes: digest, pieces: piecesOf(changes) } : undefined;
}
