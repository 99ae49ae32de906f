import { bigEndian } from "../../../core/base/index.ts";
import { buildFilter, prefixHash } from "./key-filter.ts";
import { filterLengthBytes, pageIdBytes, type Run } from "./run-format.ts";
import { encodeTable, entryBytes, type RunEntry, type SortedTable } from "./sorted-table.ts";

/** Sizes of the parts of a run, in bytes. */
export interface RunSizes {
  /** The unit in which the disk stores a block. */
  readonly pageBytes: number;
  /** Total of the entries at which a section ends. */
  readonly sectionBytes: number;
}

/** Bytes of a block's first page that its count, its checksum and LMDB's header take. */
const overheadBytes = 32;
/** A block ends only if it fills its pages to this degree, or has `blockPagesMax` of them. */
const fillMin = 0.85;
const blockPagesMax = 4;

/** Writes entries in ascending key order to a run. */
export class RunBuilder {
  readonly #sizes: RunSizes;
  readonly #addPage: (bytes: Uint8Array) => number;
  /** Bound: one per section of the run, about 8000 per gigabyte. */
  readonly #sections: RunEntry[] = [];
  /** Bound: the blocks of one section. */
  #blocks: RunEntry[] = [];
  /** Bound: the keys of one section. */
  #hashes: number[] = [];
  /** Bound: the entries of one block. */
  #entries: RunEntry[] = [];
  #blockBytes = overheadBytes;
  #sectionBytes = 0;
  /** The last key of the previous block, if this builder wrote one. */
  #previousKey: string | undefined;
  readonly #totals = { bytes: 0, entries: 0, tombstones: 0 };

  /** `addPage` stores a page, and returns its id. */
  constructor(sizes: RunSizes, addPage: (bytes: Uint8Array) => number) {
    this.#sizes = sizes;
    this.#addPage = addPage;
  }

  /** Continues an earlier run, whose sections become part of this one. Call it first. */
  resume({ bytes, entries, tombstones }: Run, root: SortedTable): void {
    for (let i = 0; i < root.length; i++) this.#sections.push([root.key(i), root.value(i)]);
    Object.assign(this.#totals, { bytes, entries, tombstones });
  }

  add(entry: RunEntry): void {
    const bytes = entryBytes(entry);
    if (this.#isBlockFull(bytes)) this.#endBlock();
    if (this.#sectionBytes >= this.#sizes.sectionBytes) this.#endSection();
    this.#entries.push(entry);
    this.#hashes.push(prefixHash(entry[0]));
    this.#blockBytes += bytes;
    this.#totals.bytes += bytes;
    this.#totals.entries++;
    if (entry[1] === undefined) this.#totals.tombstones++;
  }

  #isBlockFull(nextBytes: number): boolean {
    const pages = Math.ceil(this.#blockBytes / this.#sizes.pageBytes);
    const capacity = pages * this.#sizes.pageBytes;
    if (this.#blockBytes + nextBytes <= capacity) return false;
    return this.#blockBytes >= fillMin * capacity || pages >= blockPagesMax;
  }

  #endBlock(): void {
    const [first] = this.#entries;
    if (first === undefined) return;
    const id = this.#addPage(encodeTable(this.#entries));
    this.#blocks.push([separator(this.#previousKey, first[0]), bigEndian(id, pageIdBytes)]);
    this.#previousKey = this.#entries.at(-1)?.[0];
    this.#sectionBytes += this.#blockBytes;
    this.#entries = [];
    this.#blockBytes = overheadBytes;
  }

  #endSection(): void {
    const [first] = this.#blocks;
    if (first === undefined) return;
    const filter = buildFilter(this.#hashes);
    const parts = [bigEndian(filter.length, filterLengthBytes), filter, encodeTable(this.#blocks)];
    this.#sections.push([first[0], bigEndian(this.#addPage(Buffer.concat(parts)), pageIdBytes)]);
    this.#blocks = [];
    this.#hashes = [];
    this.#sectionBytes = 0;
  }

  /** Writes the remaining pages. Returns `undefined` if the run has no entry. */
  finish(): Run | undefined {
    this.#endBlock();
    this.#endSection();
    if (this.#sections.length === 0) return undefined;
    return { root: this.#addPage(encodeTable(this.#sections)), ...this.#totals };
  }
}

/** Returns the shortest prefix of `key` that is above `previous`. It never ends within a surrogate pair. */
function separator(previous: string | undefined, key: string): string {
  if (previous === undefined) return key;
  let shared = 0;
  while (shared < key.length && previous.charAt(shared) === key.charAt(shared)) shared++;
  return key.charCodeAt(shared) < 0x80 ? key.slice(0, shared + 1) : key;
}
