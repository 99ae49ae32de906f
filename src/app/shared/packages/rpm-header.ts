// Reads the headers of an RPM file, as the Linux Standard Base describes them (Core, "Package File Format").

import { type FileHandle, open } from "node:fs/promises";
import { readRange } from "./archives.ts";
import { decodeLeniently, demand, type PackageFile } from "./package-format.ts";

const leadBytes = 96;
const headerMax = { tags: 1024, bytes: 32 * 1024 * 1024, values: 200_000 };
/** Tags may overlap, so the texts that are read from one header have a limit of their own, bytes. */
const textBytesMax = headerMax.bytes;
/** Type of a tag → bytes of each of its numbers. */
const widths: Readonly<Record<number, number>> = { 3: 2, 4: 4, 5: 8 };
const textTypes = [6, 8, 9];

/** A table of tags. An absent tag has no values. */
export class RpmHeader {
  /** Its first byte in the file, and the one after its last. */
  readonly start: number;
  readonly end: number;
  /** Bound: `headerMax.tags`. */
  readonly #tags = new Map<number, Readonly<Record<"type" | "offset" | "count", number>>>();
  readonly #data: Buffer;
  #textBytes = 0;

  private constructor(start: number, tags: number, bytes: Buffer) {
    this.start = start;
    this.end = start + 16 + bytes.length;
    this.#data = bytes.subarray(16 * tags);
    for (let at = 0; at < 16 * tags; at += 16) {
      const [tag = 0, type = 0, offset = 0, count = 0] = [0, 4, 8, 12].map((i) =>
        bytes.readUInt32BE(at + i),
      );
      demand(!this.#tags.has(tag), "its header repeats a tag");
      this.#tags.set(tag, { type, offset, count });
    }
  }

  static async read(file: FileHandle, start: number): Promise<RpmHeader> {
    const intro = await readRange(file, start, 16);
    const [tags, bytes] = [intro.readUInt32BE(8), intro.readUInt32BE(12)];
    demand(intro.readUInt32BE(0) === 0x8eade801, "its header is damaged");
    demand(tags <= headerMax.tags && bytes <= headerMax.bytes, "its header is too large");
    return new RpmHeader(start, tags, await readRange(file, start + 16, 16 * tags + bytes));
  }

  has(tag: number): boolean {
    return this.#tags.has(tag);
  }

  numbers(tag: number): readonly number[] {
    const { type = 4, offset = 0, count = 0 } = this.#tags.get(tag) ?? {};
    const width = widths[type];
    demand(
      width !== undefined &&
        count <= headerMax.values &&
        offset + count * width <= this.#data.length,
      `its tag ${tag} is invalid`,
    );
    return Array.from({ length: count }, (_, i) =>
      width === 8
        ? Number(this.#data.readBigUInt64BE(offset + 8 * i))
        : this.#data.readUIntBE(offset + width * i, width),
    );
  }

  texts(tag: number): readonly string[] {
    const { type = 8, offset = 0, count = 0 } = this.#tags.get(tag) ?? {};
    demand(textTypes.includes(type) && count <= headerMax.values, `its tag ${tag} is invalid`);
    const texts: string[] = [];
    for (let at = offset; texts.length < count;) {
      const end = this.#data.indexOf(0, at);
      this.#textBytes += end - at + 8;
      demand(
        end >= 0 && this.#textBytes <= textBytesMax,
        `its tag ${tag} is invalid, or too large`,
      );
      texts.push(decodeLeniently(this.#data.subarray(at, end)));
      at = end + 1;
    }
    return texts;
  }
}

const signatureTags = { size: 1000, longSize: 270, archiveSize: 1007, longArchiveSize: 271 };
/** From version 6 of the format on, the main header has the sizes. */
const payloadTags = { size: 5112, archiveSize: 5113 };

/** Returns the main header of a complete file, and the size of its unpacked payload. */
export async function readRpm({
  file,
  size,
}: PackageFile): Promise<{ readonly header: RpmHeader; readonly archiveBytes: number }> {
  const handle = await open(file);
  try {
    demand((await readRange(handle, 0, 4)).readUInt32BE() === 0xedabeedb, "it is no RPM file");
    const signature = await RpmHeader.read(handle, leadBytes);
    const header = await RpmHeader.read(handle, 8 * Math.ceil(signature.end / 8));
    const signed =
      signature.numbers(signatureTags.longSize)[0] ?? signature.numbers(signatureTags.size)[0];
    const end =
      signed === undefined
        ? header.end + (header.numbers(payloadTags.size)[0] ?? -1)
        : header.start + signed;
    demand(end === size, "it is cut off, or longer than its header says");
    const archiveBytes =
      signature.numbers(signatureTags.longArchiveSize)[0] ??
      signature.numbers(signatureTags.archiveSize)[0] ??
      header.numbers(payloadTags.archiveSize)[0] ??
      0;
    return { header, archiveBytes };
  } finally {
    await handle.close();
  }
}
