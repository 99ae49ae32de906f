import { fail, limits, ok, type Result } from "../base/index.ts";
import { bytes, encode, fields, list, type Shape, type Value } from "../codec/index.ts";
import type { BatchPoint, Certificate } from "../consensus/index.ts";
import { type PbftConfig, perWriter, type VerifyContext } from "./config.ts";
import type { Header } from "./header.ts";
import type { Certified } from "./proposal.ts";
import {
  type DecidedRecord,
  type RequestRecord,
  readDecidedRecord,
  readRequestRecord,
} from "./records.ts";
import { requestWire } from "./request.ts";
import { certificateValue, isCertificateSigned } from "./vote.ts";

/** Consecutive batches, as the log stores them. Each has its own certificate. */
export type Range = readonly {
  readonly record: Uint8Array;
  readonly parts: readonly Uint8Array[];
}[];

/** A batch from a range. */
export interface VerifiedBatch {
  readonly record: DecidedRecord;
  readonly parts: readonly RequestRecord[];
}

/** Signatures that a host verifies for one range, which takes well under a second. */
const signaturesMax = 1536;

/** The number of batches in a range. A host ignores further ones. */
export const batchesPerRange = ({ quorum }: PbftConfig): number =>
  Math.floor(signaturesMax / quorum);

export const rangeValue = (range: Range): Value =>
  range.map(({ record, parts }) => [record, parts]);

export const rangeShape: Shape<Range> = (value, what) =>
  list((item, name) => {
    const [record, parts] = fields(2)(item, name);
    return {
      record: bytes(limits.headerBytesMax)(record, `${name}.batch`),
      parts: perWriter(requestWire)(parts, `${name}.parts`),
    };
  }, limits.syncCommitsMax)(value, what);

export function certificateOf({ certificate }: Certified): Certificate {
  return { index: certificate.height, bytes: encode(certificateValue(certificate)) };
}

/**
 * Verifies the batches of a range that follow `after`, up to the index `until`. Error codes: NOT_NEXT, NO_QUORUM,
 * BROKEN_CHAIN, WRONG_REQUEST, MALFORMED_*.
 */
export function verifyRange(
  range: Range,
  after: BatchPoint,
  context: VerifyContext,
  until: number = Number.POSITIVE_INFINITY,
): Result<readonly VerifiedBatch[]> {
  const verified: VerifiedBatch[] = [];
  let last = after;
  for (const batch of range) {
    if (last.index >= until || verified.length === batchesPerRange(context.config)) break;
    const record = readDecidedRecord(batch.record);
    if (!record.ok) return record;
    const { decided } = record.value;
    if (decided.header.index <= after.index) continue;
    const linked = verifyDecision(decided, last, context);
    const parts = linked.ok ? readParts(decided.header, batch.parts, context.config) : linked;
    if (!parts.ok) return parts;
    verified.push({ record: record.value, parts: parts.value });
    last = decided.header;
  }
  return ok(verified);
}

/**
 * `UponNewBlock` [QBFT]: verifies that a quorum has decided the batch after `last`. Error codes: NOT_NEXT, NO_QUORUM;
 * BROKEN_CHAIN if that batch continues another history, which takes more than f Byzantine writers.
 */
export function verifyDecision(
  { header, certificate }: Certified,
  last: BatchPoint,
  context: VerifyContext,
): Result<undefined> {
  const { index } = header;
  if (index !== last.index + 1)
    return fail("NOT_NEXT", `batch ${index} does not follow ${last.index}`);
  if (!isCertificateSigned(certificate, context))
    return fail("NO_QUORUM", `batch ${index} lacks the votes of a quorum`);
  if (header.prev !== last.digest)
    return fail("BROKEN_CHAIN", `batch ${index} continues another history`);
  return ok(undefined);
}

/** The writers that voted for the header have verified the signatures of its requests. */
function readParts(
  { index, parts }: Header,
  records: readonly Uint8Array[],
  config: PbftConfig,
): Result<readonly RequestRecord[]> {
  const wrong = fail("WRONG_REQUEST", `batch ${index} names other requests`);
  if (records.length !== parts.length) return wrong;
  const requests: RequestRecord[] = [];
  for (const [i, bytes] of records.entries()) {
    const record = readRequestRecord(bytes, config);
    if (!record.ok) return record;
    const { request, height } = record.value;
    if (request.digest !== parts[i]?.digest || height !== index) return wrong;
    requests.push(record.value);
  }
  return ok(requests);
}
