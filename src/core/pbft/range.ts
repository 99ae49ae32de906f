import { fail, ok, type Result } from "../base/index.ts";
import { encode } from "../codec/index.ts";
import type { BatchPoint, Certificate } from "../consensus/index.ts";
import type { BatchChain } from "../pipelined-pbft/index.ts";
import type { PbftConfig, VerifyContext } from "./config.ts";
import type { Header } from "./header.ts";
import type { Certified } from "./proposal.ts";
import {
  type DecidedRecord,
  type RequestRecord,
  readDecidedRecord,
  readRequestRecord,
} from "./records.ts";
import { certificateValue, isCertificateSigned } from "./vote.ts";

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

export function certificateOf({ certificate }: Certified): Certificate {
  return { index: certificate.height, bytes: encode(certificateValue(certificate)) };
}

/**
 * Verifies the batches of a range that follow `after`, up to the index `until`. Each has its own certificate. Error codes:
 * NOT_NEXT, NO_QUORUM, BROKEN_CHAIN, WRONG_REQUEST, MALFORMED_*.
 */
export function verifyRange(
  { batches }: BatchChain,
  after: BatchPoint,
  context: VerifyContext,
  until: number = Number.POSITIVE_INFINITY,
): Result<readonly VerifiedBatch[]> {
  const verified: VerifiedBatch[] = [];
  let last = after;
  for (const batch of batches) {
    if (last.index >= until || verified.length === batchesPerRange(context.config)) break;
    const record = readDecidedRecord(batch.wire);
    if (!record.ok) return record;
    const { decided } = record.value;
    if (decided.header.index <= after.index) continue;
    const linked = verifyDecision(decided, last, context);
    const parts = linked.ok ? readParts(decided.header, context.config, batch.parts) : linked;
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
  config: PbftConfig,
  records: readonly Uint8Array[] = [],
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
