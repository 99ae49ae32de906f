import { assert, limits, type Result, type Steps } from "../../base/index.ts";
import { type ChangeList, readingChanges } from "./changes.ts";

/** Longer lists are decoded at each use, bytes. */
const keptDecodedMax = 16 * 1024 * 1024;
/** Memory that a decoded list takes, in lengths of its encoding. */
const decodedFactor = 10;
/** Memory of the object itself, bytes. */
const objectBytes = 512;

/** An encoded change list that decodes itself once, so that its users need not agree on who decodes it. */
export class EncodedChanges {
  readonly bytes: Uint8Array;
  #decoded: Result<ChangeList> | undefined;

  /** `bytes` of any origin. Nobody may change them afterwards. */
  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Memory that this list takes once it was read, bytes. */
  get memoryBytes(): number {
    const { length } = this.bytes;
    return objectBytes + length * (length > keptDecodedMax ? 1 : 1 + decodedFactor);
  }

  /** Decodes the list, in steps. Faults: as `decodeChanges`. */
  *read(): Steps<Result<ChangeList>> {
    if (this.#decoded !== undefined) return this.#decoded;
    const decoded = yield* readingChanges(this.bytes);
    const isBounded = !decoded.ok || this.bytes.length <= limits.changeListBytesMax;
    assert(isBounded, "no list beyond the bound is read");
    if (this.bytes.length <= keptDecodedMax) this.#decoded = decoded;
    return decoded;
  }
}
