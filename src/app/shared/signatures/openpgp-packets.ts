import { CodedError, fromBase64, readBigEndian } from "../../../core/base/index.ts";

/** Reads consecutive fields. Throws KEY_MALFORMED at the end of the data. */
export class FieldReader {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset = 0) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  /** Reads a field that follows its 4-byte length. */
  next(): Uint8Array {
    return this.take(readBigEndian(this.take(4)));
  }

  get isAtEnd(): boolean {
    return this.#offset >= this.#bytes.length;
  }

  take(length: number): Uint8Array {
    const part = this.#bytes.subarray(this.#offset, this.#offset + length);
    if (part.length < length) throw new CodedError("KEY_MALFORMED", "the key file is truncated");
    this.#offset += length;
    return part;
  }
}

/** Decodes all blocks of a kind in ASCII armour (RFC 9580, section 6.2). */
export function dearmour(
  text: string,
  kind: "SIGNATURE" | `${"PRIVATE" | "PUBLIC"} KEY BLOCK`,
): Uint8Array {
  const blocks = text.split(`-----BEGIN PGP ${kind}-----`).slice(1);
  return Buffer.concat(
    blocks.flatMap((block) => {
      const [body = ""] = block.split("-----END", 1);
      // Headers have a colon, and the checksum is a line of five characters.
      const lines = body.split("\n").filter((line) => !/:|^=\S{4}/.test(line));
      return fromBase64(lines.join("").replace(/\s/g, "")) ?? [];
    }),
  );
}

/** Reads the length of a packet or of a signature subpacket: one, two or five bytes. */
function readLength(fields: FieldReader): number {
  const first = fields.take(1)[0] ?? 0;
  if (first < 192) return first;
  if (first < 255) return (first - 192) * 256 + (fields.take(1)[0] ?? 0) + 192;
  return readBigEndian(fields.take(4));
}

/** Yields the tag and the body of each OpenPGP packet. Throws KEY_MALFORMED. */
export function* readPackets(
  bytes: Uint8Array,
): Generator<readonly [tag: number, body: Uint8Array]> {
  const fields = new FieldReader(bytes);
  while (!fields.isAtEnd) {
    const [tag = 0] = fields.take(1);
    if ((tag & 0x80) === 0 || (tag & 0xc3) === 0x83) return;
    const isOld = (tag & 0x40) === 0;
    const length = isOld ? readBigEndian(fields.take(1 << (tag & 3))) : readLength(fields);
    yield [isOld ? (tag >> 2) & 15 : tag & 63, fields.take(length)];
  }
}

/** A signature packet of version 4. */
export interface SignaturePacket {
  readonly body: Uint8Array;
  readonly type: number;
  readonly hashId: number;
  /** The part of the packet that is hashed after the content. */
  readonly head: Uint8Array;
  /** The hashed subpackets, by type. */
  readonly subpackets: ReadonlyMap<number, Uint8Array>;
  /** The first two bytes of the signed digest. */
  readonly digestPrefix: Uint8Array;
  /** The integers of the signature. */
  readonly integers: Uint8Array;
}

/** Parses the body of a signature packet; `undefined` unless it has version 4. Throws KEY_MALFORMED. */
export function readSignaturePacket(body: Uint8Array): SignaturePacket | undefined {
  const fields = new FieldReader(body);
  const [version, type = 0, , hashId = 0] = fields.take(4);
  if (version !== 4) return undefined;
  const readArea = (): Uint8Array => fields.take(readBigEndian(fields.take(2)));
  const [hashed, unhashed] = [readArea(), readArea()];
  const subpackets = new Map<number, Uint8Array>();
  for (const area = new FieldReader(hashed); !area.isAtEnd;) {
    const field = area.take(readLength(area));
    subpackets.set((field[0] ?? 0) & 0x7f, field.subarray(1));
  }
  const head = body.subarray(0, 6 + hashed.length);
  const integers = body.subarray(head.length + 2 + unhashed.length + 2);
  return { body, type, hashId, head, subpackets, digestPrefix: fields.take(2), integers };
}
