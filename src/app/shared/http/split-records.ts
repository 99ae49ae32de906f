import { CodedError } from "../../../core/base/index.ts";

/** A record is a header of fixed size, then `lengthOf(header)` bytes, up to `max`. */
interface RecordFormat {
  readonly headBytes: number;
  readonly max: number;
  readonly lengthOf: (head: Buffer) => number;
}

interface StreamRecord {
  readonly head: Buffer;
  readonly bytes: Buffer;
}

/** Splits a byte stream into records. It copies each byte once, so the pieces may be borrowed. Throws MALFORMED. */
export async function* splitRecords(
  body: AsyncIterable<Uint8Array>,
  format: RecordFormat,
): AsyncGenerator<StreamRecord> {
  const splitter = new Splitter(format);
  for await (const piece of body) for (const record of splitter.push(piece)) yield record;
  if (splitter.isInRecord) throw new CodedError("MALFORMED", "the body ended inside a record");
}

class Splitter {
  readonly #format: RecordFormat;
  /** Unset while `#target` is the header. */
  #head: Buffer | undefined;
  #target: Buffer;
  #filled = 0;

  constructor(format: RecordFormat) {
    this.#format = format;
    this.#target = Buffer.allocUnsafe(format.headBytes);
  }

  get isInRecord(): boolean {
    return this.#filled > 0 || this.#head !== undefined;
  }

  *push(piece: Uint8Array): Generator<StreamRecord> {
    for (let at = 0; ; this.#advance()) {
      const slice = piece.subarray(at, at + this.#target.length - this.#filled);
      this.#target.set(slice, this.#filled);
      at += slice.length;
      this.#filled += slice.length;
      if (this.#filled < this.#target.length) return;
      if (this.#head !== undefined) yield { head: this.#head, bytes: this.#target };
    }
  }

  #advance(): void {
    const { headBytes, lengthOf, max } = this.#format;
    const head = this.#head === undefined ? this.#target : undefined;
    const size = head && lengthOf(head);
    if (size !== undefined && size > max)
      throw new CodedError("MALFORMED", `a record of ${size} bytes, more than ${max}`);
    [this.#head, this.#target, this.#filled] = [head, Buffer.allocUnsafe(size ?? headBytes), 0];
  }
}
