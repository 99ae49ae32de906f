import { fromHex, toHex } from "../../../../core/base/index.ts";
import type { SnapshotEntry } from "../../../../core/mirror/index.ts";
import { writeFully } from "../../../../io/files/index.ts";
import { type OpenFile, StorageError } from "../../../../io/ports/index.ts";

/** Characters of a key that select its group: the key space, a slash and two hexadecimal digits. */
const prefixLength = 4;

interface Group {
  /** Entries that are not in the file yet, each as a line `KEY VALUE`. */
  lines: string[];
  readonly blocks: { readonly position: number; readonly bytes: number }[];
}

/**
 * Groups small entries by the beginning of their keys, in a scratch file. With evenly distributed keys, each group fits
 * into memory, where it can be sorted.
 */
export class EntryGroups {
  readonly #open: () => Promise<OpenFile>;
  readonly #linesPerBlock: number;
  /** Bound: 256 groups per key space, each with one block in memory and a position for each further block. */
  readonly #groups = new Map<string, Group>();
  #file: OpenFile | undefined;
  #end = 0;

  /** `open` is called once the first block is full. */
  constructor(open: () => Promise<OpenFile>, linesPerBlock = 256) {
    this.#open = open;
    this.#linesPerBlock = linesPerBlock;
  }

  /** Returns a promise if it has to write. The caller must wait for it. */
  add([key, value]: SnapshotEntry): Promise<void> | undefined {
    const prefix = key.slice(0, prefixLength);
    const group = this.#groups.get(prefix) ?? { lines: [], blocks: [] };
    this.#groups.set(prefix, group);
    const count = group.lines.push([key, toHex(value)].join(" "));
    return count < this.#linesPerBlock ? undefined : this.#write(group);
  }

  async #write(group: Group): Promise<void> {
    const block = Buffer.from(group.lines.join("\n"), "latin1");
    group.lines = [];
    group.blocks.push({ position: this.#end, bytes: block.length });
    this.#file ??= await this.#open();
    await writeFully(this.#file, [block], this.#end);
    this.#end += block.length;
  }

  /** Returns the entries whose keys begin with a prefix of four characters. */
  async read(prefix: string): Promise<Map<string, Uint8Array>> {
    const { lines = [], blocks = [] } = this.#groups.get(prefix) ?? {};
    const entries = new Map(lines.map(parseLine));
    for (const { position, bytes } of blocks) {
      const block = Buffer.alloc(bytes);
      if ((await this.#file?.read(block, 0, bytes, position))?.bytesRead !== bytes)
        throw new StorageError("STORAGE_WRITE_FAILED", "the scratch file of a snapshot is short");
      for (const line of block.toString("latin1").split("\n")) entries.set(...parseLine(line));
    }
    return entries;
  }

  async close(): Promise<void> {
    await this.#file?.close();
  }
}

function parseLine(line: string): [string, Uint8Array] {
  const [key = "", value = ""] = line.split(" ");
  return [key, fromHex(value)];
}
