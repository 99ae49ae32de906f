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
  bytes,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  publicKey,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";

/** What a writer reports on one mirror. */
export interface AuditRow {
  /** The mirror's own record, signed by it. */
  readonly record: Uint8Array;
  /** The mirror passed one of its latest audits by this writer. */
  readonly isHeld: boolean;
  /** When it last passed one, POSIX seconds; 0 if never. */
  readonly rightS: number;
  /** Failed audits since then: the mirror did not respond, or lacked something. */
  readonly misses: number;
}

/** A writer's report on which mirrors hold what they claim. */
export interface AuditReport {
  /** The writer's node key. */
  readonly by: PublicKey;
  /** When the report was made, POSIX seconds on the writer's clock. */
  readonly madeS: number;
  readonly rows: readonly AuditRow[];
}

const rowShape: Shape<AuditRow> = (value, what) => {
  const [record, isHeld, rightS, misses] = fields(4)(value, what);
  require(typeof isHeld === "boolean", `${what}.isHeld is true or false`);
  return {
    record: bytes(limits.mirrorRecordBytesMax)(record, `${what}.record`),
    isHeld,
    rightS: natural()(rightS, `${what}.rightS`),
    misses: natural()(misses, `${what}.misses`),
  };
};

const reportShape: Shape<AuditReport & { readonly signature: Uint8Array }> = (value, what) => {
  const [by, madeS, rows, signature] = fields(4)(value, what);
  return {
    by: publicKey(by, `${what}.by`),
    madeS: natural()(madeS, `${what}.madeS`),
    rows: list(rowShape, limits.auditedMirrorsMax)(rows, `${what}.rows`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

function reportValues({ by, madeS, rows }: AuditReport): readonly Value[] {
  const row = ({ record, isHeld, rightS, misses }: AuditRow): Value => [
    record,
    isHeld,
    rightS,
    misses,
  ];
  return [fromHex(by), madeS, rows.map(row)];
}

/** The signature covers the network's identity, which is not sent: a report for another network does not verify. */
function signedBytes(group: Digest, report: AuditReport): Uint8Array {
  const body = encode([fromHex(group), ...reportValues(report)]);
  return signingBytes("custody", taggedDigest("custody", body));
}

/** Signs and encodes a report with the writer's node key. Omits rows that exceed {@link limits.auditReportBytesMax}. */
export function signReport(
  group: Digest,
  { madeS, rows }: Omit<AuditReport, "by">,
  signer: Signer,
): Uint8Array {
  assert(rows.length <= limits.auditedMirrorsMax, "decoders accept a report of this many rows");
  let bytesLeft: number = limits.auditReportBytesMax - 256;
  const fitting = rows.filter(({ record }) => {
    bytesLeft -= record.length + 24;
    return bytesLeft >= 0;
  });
  const report = { by: signer.publicKey, madeS, rows: fitting };
  const wire = encode([...reportValues(report), signer.sign(signedBytes(group, report))]);
  assert(wire.length <= limits.auditReportBytesMax, "decoders accept a report of this length");
  return wire;
}

/** Decodes and verifies a report. Error codes: MALFORMED_*, TOO_LONG, BAD_SIGNATURE. */
export function readReport(
  wire: Uint8Array,
  { group, verifier }: { readonly group: Digest; readonly verifier: Verifier },
): Result<AuditReport> {
  if (wire.length > limits.auditReportBytesMax)
    return fail("TOO_LONG", `a report has at most ${limits.auditReportBytesMax} bytes`);
  const decoded = read(wire, reportShape, "report");
  if (!decoded.ok) return decoded;
  const { signature, ...report } = decoded.value;
  return verifier.verify(report.by, signedBytes(group, report), signature)
    ? { ok: true, value: report }
    : fail("BAD_SIGNATURE", "the report is not signed by the writer that it names");
}
