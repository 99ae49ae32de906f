import { limits, ok, type Result } from "../base/index.ts";
import { bytes, list, read } from "../codec/index.ts";
import type { VerifyContext } from "./config.ts";
import { genesisHeader, type Header, isValidSuccessor } from "./header.ts";
import { type Certified, certifiedShape } from "./proposal.ts";
import { isCertificateSigned } from "./vote.ts";

/** Reads what `Protocol.outlineOf` returns: consecutive headers with their COMMITs, unverified. Error codes: MALFORMED_*. */
export function readOutline(wire: Uint8Array): Result<readonly Certified[]> {
  const records = read(wire, list(bytes(limits.headerBytesMax), limits.syncCommitsMax), "outline");
  if (!records.ok) return records;
  const batches: Certified[] = [];
  for (const record of records.value) {
    const batch = read(record, certifiedShape("commit"), "batch");
    if (!batch.ok) return batch;
    batches.push(batch.value);
  }
  return ok(batches);
}

/**
 * Decides a batch again. It is `unproven` without the COMMITs of a quorum, or if `last` is not the batch before it. It
 * is `different` if a quorum has decided it, although it breaks the chain or the schedule of leaders.
 */
export function recount(
  { header, certificate }: Certified,
  last: Header | undefined,
  context: VerifyContext,
): "matches" | "different" | "unproven" {
  const genesis = genesisHeader(context.config);
  const before = header.index === genesis.index + 1 ? genesis : last;
  if (!isCertificateSigned(certificate, context)) return "unproven";
  if (before === undefined) return "matches";
  if (header.index !== before.index + 1) return "unproven";
  return isValidSuccessor(header, before, context.config) ? "matches" : "different";
}
