import { assert, fromHex, limits, type PublicKey, type Result } from "../base/index.ts";
import {
  bytes,
  encode,
  fields,
  list,
  natural,
  optional,
  publicKey,
  read,
  type Shape,
} from "../codec/index.ts";
import { type Progress, progressShape, progressValue } from "./progress.ts";

/** The gossip message that two hosts exchange. Without records it has about 60 bytes. */
export interface Exchange {
  readonly progress: Progress;
  /** The sender, if others can reach it. A host that is behind may request commits from it. */
  readonly from: PublicKey | null;
  /** Mirror records, the sender's own first. `null`: the sender gives none and wants none. */
  readonly records: readonly Uint8Array[] | null;
}

const shape: Shape<Exchange> = (value, what) => {
  const [version, progress, from, records] = fields(4)(value, what);
  natural(1)(version, `${what}.version`);
  return {
    progress: progressShape(progress, `${what}.progress`),
    from: optional(publicKey)(from, `${what}.from`),
    records: optional(list(bytes(limits.mirrorRecordBytesMax), limits.mirrorRecordsAtOnce))(
      records,
      `${what}.records`,
    ),
  };
};

export function encodeExchange({ progress, from, records }: Exchange): Uint8Array {
  assert((records ?? []).length <= limits.mirrorRecordsAtOnce, "peers accept all records");
  return encode([1, progressValue(progress), from && fromHex(from), records && [...records]]);
}

/** Reads {@link encodeExchange}. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readExchange(wire: Uint8Array): Result<Exchange> {
  return read(wire, shape, "exchange");
}
