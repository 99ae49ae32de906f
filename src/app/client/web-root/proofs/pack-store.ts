import { randomInt } from "node:crypto";
import { lstat, readdir } from "node:fs/promises";
import { join } from "node:path";
import { BoundedMap } from "../../../../core/base/index.ts";
import { syncDirectory } from "../../../../io/files/index.ts";
import {
  decodeRecord,
  encodeRecord,
  listFanOut,
  type PackRecord,
  type ReadRecord,
  type Ref,
} from "../../../shared/static-layout/index.ts";
import { readRegularFile, replacePublicFile } from "./public-file.ts";

/** A pack of this many bytes is full. */
export const fullPackBytes = 262_144;
const cachedPacksMax = 64;
const empty = new Uint8Array(0);

/** Returns the number and the size of each pack in a directory, oldest first. */
export async function listPacks(
  directory: string,
): Promise<readonly { readonly id: number; readonly size: number }[]> {
  const names = (await readdir(directory)).filter((name) => /^[1-9]\d{0,15}$/.test(name));
  const ids = names.map(Number).sort((a, b) => a - b);
  return Promise.all(
    ids.map(async (id) => ({ id, size: (await lstat(join(directory, `${id}`))).size })),
  );
}

/** Appends the records of one update to the packs. Bytes that a pack already has never change. Calls must not overlap. */
export class PackStore {
  /** Bytes appended so far. */
  written = 0;
  readonly #directory: string;
  readonly #cache = new BoundedMap<number, Uint8Array>(cachedPacksMax, "oldest");
  #id: number;
  /** The open pack. Bound: `fullPackBytes` and one record. */
  #pieces: Uint8Array[] = [];
  /** Its length; infinite if no pack is open. */
  #length = Number.POSITIVE_INFINITY;
  #isDirty = false;

  constructor(directory: string, lastId: number) {
    this.#directory = directory;
    this.#id = lastId;
  }

  /** Continues the last pack, so that an update usually adds no file. */
  async reopen(): Promise<void> {
    const pack = await this.#load(this.#id);
    [this.#pieces, this.#length] = [[pack], pack.length];
  }

  /** Reads a record that has been flushed. Throws WRONG_BYTES. */
  readonly read: ReadRecord = async ([id, offset, length]) =>
    decodeRecord(new Uint8Array((await this.#load(id)).subarray(offset, offset + length)));

  async #load(id: number): Promise<Uint8Array> {
    const pack =
      this.#cache.get(id) ?? (await readRegularFile(join(this.#directory, `${id}`))) ?? empty;
    this.#cache.set(id, pack);
    return pack;
  }

  async append(record: PackRecord): Promise<Ref> {
    if (this.#length >= fullPackBytes) await this.#startPack();
    const wire = encodeRecord(record);
    const offset = this.#length;
    this.#pieces.push(wire);
    this.#length += wire.length;
    this.written += wire.length;
    this.#isDirty = true;
    const below = record.children.filter((child) => child !== null);
    const oldest = Math.min(this.#id, ...below.map((child) => child[3]));
    return [
      this.#id,
      offset,
      wire.length,
      oldest,
      below.reduce((sum, child) => sum + child[4], wire.length),
    ];
  }

  /** Writes a list of the records `kept`, followed by `items`. */
  async appendList(items: readonly Uint8Array[], kept: readonly (Ref | null)[] = []): Promise<Ref> {
    const refs = [...kept];
    for (const data of items) refs.push(await this.append({ data, children: [] }));
    const pages: Ref[] = [];
    for (let i = 0; i < refs.length; i += listFanOut)
      pages.push(await this.append({ data: empty, children: refs.slice(i, i + listFanOut) }));
    return this.append({ data: empty, children: pages });
  }

  /** Copies the records below `ref` out of the packs up to `lastId`. Returns the new location. */
  async evacuate(ref: Ref | null, lastId: number): Promise<Ref | null> {
    if (ref === null || ref[3] > lastId) return ref;
    if (this.#id <= lastId) await this.#startPack();
    const record = await this.read(ref);
    const children: (Ref | null)[] = [];
    for (const child of record.children) children.push(await this.evacuate(child, lastId));
    return this.append({ ...record, children });
  }

  async #startPack(): Promise<void> {
    await this.flush();
    // Two exports must not share a name: a cache or an rsync that changes its source would mix them.
    this.#id = Math.max(this.#id + 1, Math.floor(Date.now()) * 1024) + randomInt(1024);
    [this.#pieces, this.#length] = [[], 0];
  }

  /** Makes all records durable. */
  async flush(): Promise<void> {
    if (!this.#isDirty) return;
    const pack = Buffer.concat(this.#pieces);
    await replacePublicFile(join(this.#directory, `${this.#id}`), pack);
    await syncDirectory(this.#directory);
    this.#cache.set(this.#id, pack);
    this.#isDirty = false;
  }
}
