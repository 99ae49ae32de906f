import { codeOf } from "../../core/base/index.ts";

/** Exit codes of the process. They are stable (docs/reference/cli.md). */
export const exitCodes = {
  ok: 0,
  error: 1,
  usage: 2,
  verification: 3,
  stale: 4,
  noQuorum: 5,
  misbehaviour: 6,
  incomplete: 7,
  storage: 8,
  conflict: 9,
  withheld: 10,
} as const;

const byCode: Readonly<Record<string, number>> = {
  VERIFICATION_FAILED: exitCodes.verification,
  IDENTITY_MISMATCH: exitCodes.verification,
  IDENTITY_CHANGED: exitCodes.verification,
  NETWORK_SPLIT: exitCodes.verification,
  IDENTITY_UNKNOWN: exitCodes.usage,
  WRONG_PROOF: exitCodes.verification,
  MALFORMED_PROOF: exitCodes.verification,
  MALFORMED_NOTE: exitCodes.verification,
  WRONG_ORIGIN: exitCodes.verification,
  BAD_SIGNATURE: exitCodes.verification,
  BUILD_DIFFERS: exitCodes.verification,
  TREE_DIFFERS: exitCodes.verification,
  INCOMPLETE: exitCodes.incomplete,
  MISBEHAVIOUR: exitCodes.misbehaviour,
  INCONSISTENT: exitCodes.verification,
  INCOMPLETE_PROOF: exitCodes.verification,
  OTHER_BYTES: exitCodes.verification,
  NOT_WITNESSED: exitCodes.verification,
  LOG_NOT_COSIGNED: exitCodes.verification,
  STALE: exitCodes.stale,
  CLOCK_WRONG: exitCodes.stale,
  MIRROR_LATE: exitCodes.stale,
  ROLLED_BACK: exitCodes.stale,
  FORK: exitCodes.misbehaviour,
  SAFETY_VIOLATION: exitCodes.misbehaviour,
  NO_QUORUM: exitCodes.noQuorum,
  NO_SERVER: exitCodes.noQuorum,
  BUCKET_FAILED: exitCodes.storage,
  DISK_FULL: exitCodes.storage,
  ENOSPC: exitCodes.storage,
  EDQUOT: exitCodes.storage,
  BUSY: exitCodes.noQuorum,
  NOT_SIGNING: exitCodes.noQuorum,
  CONFLICT: exitCodes.conflict,
  VERSION_EXISTS: exitCodes.conflict,
  TAKEN_DOWN: exitCodes.withheld,
};

/** Returns the exit code for an error, by the error's stable code. */
export function exitCodeOf(error: unknown): number {
  const code = codeOf(error);
  if (/^(STORAGE_|IDENTITY_IN_USE)/.test(code)) return exitCodes.storage;
  if (/^(CONFIG_|GENESIS_|RULE_|KEY_|NOT_IN_GENESIS|ROLE_MISMATCH|USAGE)/.test(code))
    return exitCodes.usage;
  return byCode[code] ?? exitCodes.error;
}
