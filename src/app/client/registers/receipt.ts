import { fail, fromBase64, limits, ok, type Result, toBase64 } from "../../../core/base/index.ts";
import { encode, read } from "../../../core/codec/index.ts";
import { epochOf } from "../../../core/committee/index.ts";
import { extendTrust, type Trust } from "../../../core/proof/index.ts";
import {
  certificateShape,
  certificateValue,
  decodeRecord,
  encodeRecord,
  isCertified,
  isValidRecord,
  type RegisterRecord,
} from "../../../core/register/index.ts";
import type { WrittenRegister } from "./client.ts";

const header = "smalti/register@v1";

/**
 * Writes a receipt that proves to anybody, offline, that a quorum of an epoch had a record on disk. It contains the
 * record, the quorum's statements, and the hops (epoch-change proofs) to that epoch, so the genesis alone is enough to
 * verify it.
 */
export function writeRegisterReceipt(
  { record, stored }: WrittenRegister,
  hops: readonly Uint8Array[],
): string {
  const lines = [
    header,
    ...hops.map((hop) => `hop ${toBase64(hop)}`),
    `record ${toBase64(encodeRecord(record))}`,
    `stored ${toBase64(encode(certificateValue(stored)))}`,
  ];
  return `${lines.join("\n")}\n`;
}

/** What a receipt proves. */
export interface ProvenRegister {
  readonly record: RegisterRecord;
  /** The epoch in which a quorum stored the record. */
  readonly epoch: number;
  readonly servers: readonly string[];
}

/** Verifies a receipt. Error codes: MALFORMED_PROOF, WRONG_PROOF. */
export function checkRegisterReceipt(initialTrust: Trust, text: string): Result<ProvenRegister> {
  if (text.length > limits.proofBytesMax)
    return fail("MALFORMED_PROOF", `a proof must not be longer than ${limits.proofBytesMax} bytes`);
  const [first, ...lines] = text.trimEnd().split("\n");
  if (first !== header) return fail("MALFORMED_PROOF", `the first line is not ${header}`);
  const valuesFor = (label: string): readonly Uint8Array[] =>
    lines.flatMap((line) =>
      line.startsWith(`${label} `) ? (fromBase64(line.slice(label.length + 1)) ?? []) : [],
    );
  const recordWire = valuesFor("record")[0];
  const storedWire = valuesFor("stored")[0];
  if (recordWire === undefined || storedWire === undefined)
    return fail("MALFORMED_PROOF", "the record or its certificate is missing");
  const record = decodeRecord(recordWire);
  const stored = read(storedWire, certificateShape, "stored");
  if (!record.ok || !stored.ok) return fail("MALFORMED_PROOF", "the record cannot be read");
  const trust = extendTrust(initialTrust, valuesFor("hop"));
  if (!isValidRecord(trust, record.value))
    return fail("WRONG_PROOF", "no client signed this record, or no quorum consented to it");
  const { epoch, votes } = stored.value;
  const { id } = record.value;
  if (!isCertified("register-stored", trust, { id, certificate: stored.value }))
    return fail("WRONG_PROOF", `no quorum of epoch ${epoch} signed that it stored this record`);
  const writers = epochOf(trust.network, epoch)?.writers ?? [];
  const servers = votes.map(([author]) => writers[author]?.name ?? "");
  return ok({ record: record.value, epoch, servers });
}
