import {
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import {
  encode,
  exactBytes,
  fields,
  list,
  natural,
  publicKey,
  read,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import { type Labels, labelsShape, labelsValue } from "../committee/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

/** A mirror's description of itself, for hosts that may follow it or fetch content from it. */
export interface MirrorRecord {
  readonly key: PublicKey;
  /** Base URL of its HTTP service, without a trailing slash. */
  readonly url: string;
  /** Patterns of the trees that it holds; an empty list means all trees. */
  readonly trees: readonly string[];
  /** The newest height that it served when it signed this. */
  readonly height: number;
  /** The lowest height whose content it keeps. */
  readonly from: number;
  /** Spare capacity for under-replicated trees, in bytes. */
  readonly spareBytes: number;
  /** Number of follower slots: hosts that may follow it at a time. */
  readonly followerSlots: number;
  readonly labels: Labels;
  /** When it was signed, POSIX seconds. */
  readonly madeS: number;
}

/** A record signed by its host, with the encoding in which others forward it. */
export interface SignedRecord extends MirrorRecord {
  readonly wire: Uint8Array;
}

const patternsShape = list(
  text(limits.grantBytesMax),
  limits.mirroredTreesMax + limits.adoptedTreesMax,
);

const recordShape: Shape<MirrorRecord & { readonly signature: Uint8Array }> = (value, what) => {
  const [key, url, trees, height, from, spareBytes, followerSlots, labels, madeS, signature] =
    fields(10)(value, what);
  return {
    key: publicKey(key, `${what}.key`),
    url: text(limits.hostAddressMax)(url, `${what}.url`),
    trees: patternsShape(trees, `${what}.trees`),
    height: natural()(height, `${what}.height`),
    from: natural()(from, `${what}.from`),
    spareBytes: natural()(spareBytes, `${what}.spareBytes`),
    followerSlots: natural()(followerSlots, `${what}.followerSlots`),
    labels: labelsShape(labels, `${what}.labels`),
    madeS: natural()(madeS, `${what}.madeS`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

function recordValues(record: MirrorRecord): readonly Value[] {
  const { key, url, trees, height, from, spareBytes, followerSlots, labels, madeS } = record;
  const mirrored = [[...trees], height, from, spareBytes];
  return [fromHex(key), url, ...mirrored, followerSlots, labelsValue(labels), madeS];
}

/** The signature covers the network, which the encoding omits. So a record for another network does not verify. */
function signedBytes(group: Digest, record: MirrorRecord): Uint8Array {
  const body = encode([fromHex(group), ...recordValues(record)]);
  return signingBytes("mirror", taggedDigest("mirror", body));
}

/** Signs and encodes a host's record for the network `group`. `signer` has the node key. */
export function signRecord(
  group: Digest,
  content: Omit<MirrorRecord, "key">,
  signer: Signer,
): SignedRecord {
  const record = { ...content, key: signer.publicKey };
  const signature = signer.sign(signedBytes(group, record));
  assert(signature.length === 64, "peers can read the signature");
  assert(
    record.trees.length <= limits.mirroredTreesMax + limits.adoptedTreesMax,
    "peers accept all tree patterns of a record",
  );
  return { ...record, wire: encode([...recordValues(record), signature]) };
}

/** Context for reading records. */
export interface RecordReader {
  readonly group: Digest;
  readonly verifier: Verifier;
  /** False for a record that would be ignored anyway. Its signature is not verified. */
  readonly isFresh?: (record: MirrorRecord) => boolean;
}

/** Decodes and verifies {@link signRecord}. Error codes: MALFORMED_*, NOT_CANONICAL, OLD_RECORD, BAD_SIGNATURE. */
export function readRecord(
  wire: Uint8Array,
  { group, verifier, isFresh = () => true }: RecordReader,
): Result<SignedRecord> {
  const decoded = read(wire, recordShape, "record");
  if (!decoded.ok) return decoded;
  const { signature, ...record } = decoded.value;
  if (!isFresh(record))
    return fail("OLD_RECORD", `the record of ${record.url} is not newer than the known one`);
  return verifier.verify(record.key, signedBytes(group, record), signature)
    ? { ok: true, value: { ...record, wire } }
    : fail("BAD_SIGNATURE", `the record of ${record.url} is not signed by its host`);
}

assert(limits.mirrorClockSlackS < limits.mirrorRecordS, "a slow clock signs valid records");

/**
 * Returns the timestamp for a host's next record. It is later than that of the last record, even within the same
 * second, unless the last one was signed with a wrong clock.
 */
export function nextRecordTimeS(
  last: Pick<MirrorRecord, "madeS"> | undefined,
  nowS: number,
): number {
  const next = (last?.madeS ?? 0) + 1;
  return next > nowS + limits.mirrorClockSlackS / 2 ? nowS : Math.max(next, nowS);
}

/** Whether a record is valid at `nowS`: not expired, and not from the future beyond the clock slack. */
export function isCurrent({ madeS }: Pick<MirrorRecord, "madeS">, nowS: number): boolean {
  return madeS <= nowS + limits.mirrorClockSlackS && nowS < madeS + limits.mirrorRecordS;
}
