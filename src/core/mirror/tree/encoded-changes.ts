import { assert, detachView, limits, type Result, type Steps } from "../../base/index.ts";
import { type ChangeList, readingChanges } from "./changes.ts";

/** Lists longer than this are not cached, and are decoded at each use. Bytes. */
const cachedBytesMax = 16 * 1024 * 1024;
/** Memory that a decoded list takes, as a multiple of its encoded length. */
const decodedFactor = 10;
/** Memory of the object itself, bytes. */
const objectBytes = 512;

/** An encoded change list that caches its decoded form, so that its users need not agree on who decodes it. */
export class EncodedChanges {
  readonly bytes: Uint8Array;
  #decoded: Result<ChangeList> | undefined;

  /** `bytes` may be untrusted. The caller must not change them afterwards. */
  constructor(bytes: Uint8Array) {
    this.bytes = detachView(bytes);
  }

  /** Memory that this list takes once it was read, bytes. */
  get memoryBytes(): number {
    const { length } = this.bytes;
    return objectBytes + length * (length > cachedBytesMax ? 1 : 1 + decodedFactor);
  }

  /** Decodes the list, in steps. Error codes: as `decodeChanges`. */
  *read(): Steps<Result<ChangeList>> {
    if (this.#decoded !== undefined) return this.#decoded;
    const decoded = yield* readingChanges(this.bytes);
    const isBounded = !decoded.ok || this.bytes.length <= limits.changeListBytesMax;
    assert(isBounded, "no list beyond the bound is read");
    if (this.bytes.length <= cachedBytesMax) this.#decoded = decoded;
    return decoded;
  }
}
