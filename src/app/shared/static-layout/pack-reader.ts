import { BoundedMap, CodedError, concatBytes } from "../../../core/base/index.ts";
import { decodeRecord, packBytesMax, type ReadRecord } from "./records.ts";

/** Neighbouring records are usually needed together, so packs are read in blocks of this many bytes. */
const blockBytes = 32_768;

/** The response to a range request. A missing pack has no bytes. */
export interface PackPart {
  readonly bytes: Uint8Array;
  /** Whether the server ignored the range. */
  readonly isWhole: boolean;
}

/** Requests `path` below the metadata directory with a `Range` header, and reads at most `packBytesMax` bytes. */
type GetPart = (path: string, range: string) => Promise<PackPart>;

/** The error for a mirror whose files do not yet, or no longer, belong to its head. It proves no dishonesty. */
export function lateError(detail: string): CodedError {
  return new CodedError(
    "MIRROR_LATE",
    `${detail}: the mirror is being updated, or is incomplete; try again later, or use another mirror`,
  );
}

/** Reads records over HTTP, and caches the bytes around them. */
export class PackReader {
  /** Whether the server has sent a whole pack for a range. */
  ignoresRange = false;
  readonly #get: GetPart;
  readonly #blocks = new BoundedMap<string, Promise<Uint8Array>>(512, "least-recent");
  readonly #packs = new BoundedMap<string, Promise<Uint8Array>>(64, "least-recent");

  constructor(get: GetPart) {
    this.#get = get;
  }

  /** Throws MIRROR_LATE, WRONG_BYTES. */
  readonly read: ReadRecord = async ([pack, offset, length]) => {
    const size = this.ignoresRange ? packBytesMax : blockBytes;
    const parts: Promise<Uint8Array>[] = [];
    for (let start = offset - (offset % size); start < offset + length; start += size) {
      const needed = Math.min(size, offset + length - start);
      parts.push(
        this.#block({ pack, start, size }, needed).then((block) =>
          block.subarray(Math.max(0, offset - start), needed),
        ),
      );
    }
    return decodeRecord(concatBytes(await Promise.all(parts)));
  };

  /** Forgets the cached bytes, so that a repaired mirror is read again. */
  clear(): void {
    this.#blocks.clear();
    this.#packs.clear();
  }

  async #block(
    { pack, start, size }: { readonly pack: number; readonly start: number; readonly size: number },
    needed: number,
  ): Promise<Uint8Array> {
    const cache = size === blockBytes ? this.#blocks : this.#packs;
    const key = `${pack} ${start}`;
    const fetch = async (query: string): Promise<Uint8Array> => {
      const { bytes, isWhole } = await this.#get(
        `packs/${pack}${query}`,
        `bytes=${start}-${start + size - 1}`,
      );
      if (isWhole) this.#packs.set(`${pack} 0`, Promise.resolve(bytes));
      this.ignoresRange ||= isWhole;
      return new Uint8Array(bytes.subarray(isWhole ? start : 0).subarray(0, size));
    };
    // The last pack grows. The queries bypass an HTTP cache that holds a shorter version. Clients share the first, so
    // one that came during an rsync may have left a shorter version there too.
    for (const query of [
      ...(cache.has(key) ? [""] : []),
      "",
      `?length=${start + needed}`,
      `?r=${Math.random()}`,
    ]) {
      const pending = cache.get(key) ?? fetch(query);
      cache.set(key, pending);
      let block: Uint8Array | undefined;
      try {
        block = await pending;
        if (block.length >= needed) return block;
      } finally {
        if ((block?.length ?? 0) < needed && cache.get(key) === pending) cache.delete(key);
      }
    }
    throw lateError(`pack ${pack} is missing or too short`);
  }
}
