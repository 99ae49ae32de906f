// A large index is a series of gzip members (RFC 1952 §2.2). Its paths decide where a member ends, so an edit compresses
// only the members that it changes, and no reader here needs the whole text at once.

import { createHash } from "node:crypto";
import { crc32, gunzipSync } from "node:zlib";
import { Deflate, deflateSync } from "fflate";
import { yieldIfDue } from "../async/index.ts";
import { foreignIndexError } from "./package-format.ts";

/** A header without a time, with the extra field `sm` of four bytes: the length of the member. */
const header = Buffer.from("1f8b08040000000000ff0800736d0400", "hex");
/** A member ends after this many entries on average, or at this many characters. */
const block = { entries: 128, characters: 1 << 20 };
const deflatedAtOnceMax = 4 * block.characters;
const memberBytesMax = 64 * 1024 * 1024;
/** No real entry is shorter than 16 characters. */
const memberEntriesMax = block.characters / 16;
/** A header, a length and a trailer. */
const memberBytesMin = header.length + 12;

/** A compressed index, and the hash and size of its text. */
export interface PackedIndex {
  readonly bytes: Buffer;
  readonly open: { readonly digest: string; readonly size: number };
}

/** zlib's output differs between its builds, and that of fflate does not. */
async function deflate(text: Buffer): Promise<readonly Uint8Array[]> {
  await yieldIfDue();
  if (text.length <= deflatedAtOnceMax) return [deflateSync(text)];
  const pieces: Uint8Array[] = [];
  const stream = new Deflate((piece) => pieces.push(piece));
  for (let at = 0; at < text.length; at += block.characters, await yieldIfDue())
    stream.push(text.subarray(at, at + block.characters), at + block.characters >= text.length);
  return pieces;
}

async function compress(text: Buffer): Promise<Buffer> {
  const member = Buffer.concat([
    header,
    Buffer.alloc(4),
    ...(await deflate(text)),
    Buffer.alloc(8),
  ]);
  member.writeUInt32LE(member.length, header.length);
  member.writeUInt32LE(crc32(text), member.length - 8);
  member.writeUInt32LE(text.length, member.length - 4);
  return member;
}

/** Whether a member always ends after the entry for a path. */
const endsMember = (path: string): boolean => crc32(path) % block.entries === 0;

/** Reads one version of an index, and writes the next. Throws FOREIGN_INDEX. */
export class BlockGzip {
  readonly #path: string;
  /** Bound: the size of the index, as for the new members. */
  readonly #old: Buffer[] = [];
  /** The members that were read last. Bound: two. */
  #recent: readonly { readonly text: Buffer; readonly member: Buffer }[] = [];
  /** Bound: the size of the index. */
  readonly #members: Buffer[] = [];
  #pending = "";

  constructor(path: string, old: Buffer = Buffer.alloc(0)) {
    this.#path = path;
    for (let rest = old; rest.length > 0;) {
      const isOwn = rest.length >= memberBytesMin && header.equals(rest.subarray(0, header.length));
      const length = isOwn ? rest.readUInt32LE(header.length) : 0;
      if (length < memberBytesMin) throw foreignIndexError(path);
      this.#old.push(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
  }

  /** The number of members in the old version. */
  get length(): number {
    return this.#old.length;
  }

  /** Returns the entries of one old member, each with the text that ends it. */
  entriesAt(i: number, end: string): readonly string[] {
    const member = this.#old[i] ?? Buffer.alloc(0);
    const text = this.#inflate(member);
    this.#recent = [...this.#recent.slice(-1), { member, text }];
    const entries = text.toString().split(end, memberEntriesMax + 2);
    if (entries.length > memberEntriesMax + 1) throw foreignIndexError(this.#path);
    return entries.slice(0, -1).map((entry) => entry + end);
  }

  /** Yields all entries of the old version. */
  *entries(end: string): Generator<string> {
    for (let i = 0; i < this.length; i++) yield* this.entriesAt(i, end);
  }

  #inflate(member: Buffer): Buffer {
    try {
      const chunkSize = Math.min(member.readUInt32LE(member.length - 4), memberBytesMax) + 64;
      return gunzipSync(member, { maxOutputLength: memberBytesMax, chunkSize });
    } catch {
      throw foreignIndexError(this.#path);
    }
  }

  async append(path: string, entry: string): Promise<void> {
    this.#pending += entry;
    if (endsMember(path) || this.#pending.length >= block.characters) await this.#flush();
  }

  /** Appends an old member without reading it. Returns false, and does nothing, unless a member has just ended. */
  keep(i: number): boolean {
    const member = this.#old[i];
    return this.#pending === "" && member !== undefined && this.#members.push(member) > 0;
  }

  async #flush(): Promise<void> {
    await yieldIfDue();
    const text = Buffer.from(this.#pending);
    this.#pending = "";
    this.#members.push(
      this.#recent.find((one) => one.text.equals(text))?.member ?? (await compress(text)),
    );
  }

  /** Returns the new version, with a text before and after its entries. */
  async finish(head = "", tail = ""): Promise<PackedIndex> {
    this.#pending += tail;
    if (this.#pending !== "" || this.#members.length === 0) await this.#flush();
    if (head !== "") this.#members.unshift(await compress(Buffer.from(head)));
    const hash = createHash("sha256");
    let size = 0;
    for (const member of this.#members) {
      const text = this.#inflate(member);
      hash.update(text);
      size += text.length;
      await yieldIfDue();
    }
    return { bytes: Buffer.concat(this.#members), open: { digest: hash.digest("hex"), size } };
  }
}
