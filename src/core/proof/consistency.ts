import {
  assert,
  equalBytes,
  fail,
  fromBase64,
  limits,
  ok,
  type Result,
  toBase64,
} from "../base/index.ts";
import { type CertifiedCheckpoint, verifyConsistency } from "../crypto/index.ts";
import { type Trust, verifyCertified } from "./certified.ts";
import { extendTrust } from "./epoch-hop.ts";

/** Proves that one certified log is a prefix of another (RFC 6962 §2.1.2). */
export interface ConsistencyProof {
  readonly older: string;
  readonly newer: string;
  readonly hashes: readonly Uint8Array[];
  /** Hops (epoch-change proofs) to the epochs of both checkpoints, for clients that have only the genesis. */
  readonly hops?: readonly Uint8Array[];
}

const header = "smalti/consistency@v1";
/** Most hashes in one proof. */
const hashesMax = 128;
assert(
  2 * limits.noteBytesMax + hashesMax * 45 < limits.proofBytesMax / 2,
  "two notes, all hashes and some hops fit a proof",
);

/** The proof as text: a header, perhaps hops, the hashes in base64, and the two checkpoint notes. */
export function writeConsistency({ older, newer, hashes, hops = [] }: ConsistencyProof): string {
  assert(hashes.length <= hashesMax, "decoders accept the proof");
  const hopLines = hops.map((hop) => `hop ${toBase64(hop)}`);
  return `${[header, ...hopLines, ...hashes.map(toBase64)].join("\n")}\n\n${older}\n${newer}`;
}

/** Reads a proof from any source without verifying it. Error code: MALFORMED_PROOF. */
export function readConsistency(text: string): Result<ConsistencyProof> {
  if (text.length > limits.proofBytesMax)
    return fail("MALFORMED_PROOF", `a proof must not be longer than ${limits.proofBytesMax} bytes`);
  const [head = "", oldBody, oldLines, newBody, newLines, ...more] = text.split("\n\n");
  const [first, ...lines] = head.split("\n");
  const hashLines = lines.filter((line) => !line.startsWith("hop "));
  const hops = lines.flatMap((line) =>
    line.startsWith("hop ") ? (fromBase64(line.slice(4)) ?? []) : [],
  );
  if (first !== header) return fail("MALFORMED_PROOF", `the first line is not ${header}`);
  if (newLines === undefined || more.length > 0)
    return fail("MALFORMED_PROOF", "two checkpoints must follow the hashes");
  const hashes = hashLines.map((line) => fromBase64(line));
  const validHashes = hashes.filter((hash) => hash?.length === 32) as Uint8Array[];
  if (validHashes.length !== hashes.length || validHashes.length > hashesMax)
    return fail("MALFORMED_PROOF", "a hash is not 32 bytes of base64");
  const older = `${oldBody}\n\n${oldLines}\n`;
  const newer = `${newBody}\n\n${newLines}`;
  return ok({ older, newer, hashes: validHashes, hops });
}

/** Two certified checkpoints of one log; `older` is not longer than `newer`. */
export interface Consistent {
  readonly older: CertifiedCheckpoint;
  readonly newer: CertifiedCheckpoint;
}

/**
 * Checks that both checkpoints are certified, and that the older log is a prefix of the newer one. Error codes: MALFORMED_*,
 * WRONG_ORIGIN, OTHER_EPOCH, NO_QUORUM, INCONSISTENT.
 */
export function checkConsistency(initialTrust: Trust, text: string): Result<Consistent> {
  const proof = readConsistency(text);
  if (!proof.ok) return proof;
  const trust = extendTrust(initialTrust, proof.value.hops ?? []);
  const older = verifyCertified(trust, proof.value.older);
  if (!older.ok) return older;
  const newer = verifyCertified(trust, proof.value.newer);
  if (!newer.ok) return newer;
  const before = older.value.checkpoint;
  const after = newer.value.checkpoint;
  if (!verifyConsistency(before, after, proof.value.hashes))
    return fail(
      "INCONSISTENT",
      before.size === after.size && !equalBytes(before.root, after.root)
        ? `two certified checkpoints of ${after.size} leaves contradict one another`
        : `the proof does not show that the log of ${before.size} leaves is a prefix of that of ${after.size}`,
    );
  assert(before.size <= after.size, "a prefix is not longer than the log");
  assert(before.size > 0 || after.size === 0, "an empty log proves nothing about a longer one");
  return ok({ older: older.value, newer: newer.value });
}
