import { flagDays } from "./flag-days.ts";
import type { Fault } from "./result.ts";

/**
 * The protocol versions that this release can execute. A version fixes what every ordered message does. A network
 * changes it only at the start of an epoch, by an administrators' change (`docs/operating/upgrade.md`).
 */
export const protocolVersions = {
  /** Every network whose genesis names no version starts here. */
  oldest: 1,
  newest: 6,
  /** The first release that supports the newest version. */
  newestSince: "0.5.0",
  /** The highest number that a message, a state or a genesis can name. */
  max: 65_535,
} as const;

/** What selects the rules of execution. The replicated state has both fields. */
export interface RuleContext {
  /** Protocol version of the epoch. */
  readonly protocol: number;
  /** Order time, POSIX milliseconds. */
  readonly tsMs: number;
}

/** The rules for a caller that does not know the network's version. */
export function newestRulesAt(tsMs: number): RuleContext {
  return { protocol: protocolVersions.newest, tsMs };
}

/** The protocol version that introduced each rule. */
const introducedIn = {
  /** Shares are encrypted to dedicated keys, and threshold keys use the DKG of `docs/spec/threshold-keys.md`. */
  shareKeys: 2,
  /** A batch takes effect only if everything that it wrote can be decoded again. */
  checkedWrites: 2,
  /** A client's record can require that the one with the previous sequence number is ordered before it. */
  chainedAppends: 3,
  /** A large update is staged in parts, and takes effect with a last small one. */
  staging: 3,
  /** A state snapshot omits the directories and the path history of earlier heights. */
  snapshotsWithoutHistory: 3,
  /**
   * Signing rules can name the format `pacman`, and keep a publisher's signatures. The writers link signatures, embed
   * checksum lists for signify, sort references for Nix, and refuse notes with control characters and texts that have
   * the length of a digest.
   */
  revisedSignatures: 4,
  /** A committee of one writer can create or import a threshold key. That writer holds the whole key. */
  soleWriterKeys: 4,
  /** Publishers and administrators can order takedown notices. */
  takedowns: 4,
  /** The log's own key signs checkpoints without the line `epoch N`, which outside witnesses refuse. */
  plainCheckpoints: 4,
  /**
   * An update waits longer for approvals, and counts as accepted at the last one. Publishing it logs its builders, and
   * refuses their duplicates of it.
   */
  builders: 4,
  /**
   * Execution alone judges false shares and parts. They exclude at most f writers from one key or embargo, and convict
   * nobody. Points are compared as elements.
   */
  containedShareFaults: 5,
  /** The writers' zero-knowledge proofs are labelled. */
  labelledProofs: 5,
  /**
   * A signing request counts only in its sender's own block, and may evict an old one of that sender. A stalled attempt
   * stays charged to its stallers. Signature shares come with no more commitments than the next attempt needs.
   * Commitments are checked when an attempt begins.
   */
  robustSigning: 5,
  /** A resharing waits rather than evict a fallback that may be the only good one. Confirmation allows for crashes. */
  keptFallbacks: 5,
  /** A dealing enters every session whose sharing gives its dealer that share. */
  sharedDealings: 5,
  /** The time of a renewed signature depends only on the keys that sign its tree. */
  renewalDates: 5,
  /** Receipts can have a new tag, and none convicts that a release up to 0.3.0 may have been tricked into signing. */
  trustedReceipts: 5,
  /** A view change that contradicts a vote convicts nobody: a writer that lost its disk can sign one. */
  forgottenVotes: 5,
  /** PBFT writers keep commit certificates in the write-ahead log. Execution is not affected. */
  loggedCertificates: 5,
  /** A change to the sharing of a key or an embargo makes a checkpoint due, and is recorded: hosts erase only after it. */
  certifiedResharing: 5,
  /** A reader's conviction and its pardon outlast epochs and further proofs. A split removes all evidence. */
  lastingVerdicts: 5,
  /** A split removes the outcomes of the clients' records after its checkpoint. */
  splitAppends: 5,
  /** After the first epoch, an invalid header convicts nobody: it may be from an abandoned epoch with the same number. */
  rivalEpochs: 5,
  /** No message counts for an import whose epoch has ended. */
  endedImports: 5,
  /** A grant that needs approvals allows no stages, because the builders would approve only the last list. */
  noStagedBuilds: 5,
  /** A key gets no signing rule whose signatures would also be valid in another of its formats. */
  separateFormats: 5,
  /** A batch is committed only with the votes of writers that can vouch for its time. */
  attestedTime: 5,
  /** An approval counts only while its key has all the publisher's rights. A wait for signatures ends with those rights. */
  approverRights: 5,
  /** A change of the policy refuses the updates that it would let appear without their missing approvals. */
  waivedApprovals: 5,
  /** A notice voids the availability votes for its content, and a lift ends the stages in its scope. */
  voidedVotes: 5,
  /** The votes for an import with witnesses, and its stage, last a day. */
  importExpiry: 5,
  /** A list that rewrites more directories than it has changes is charged for those. */
  chargedDirectories: 5,
  /** Only a list that can continue a stage is charged for the merge. */
  stageOwnerPays: 5,
  /** A signature update that exceeds the budget of its commit has the outcome `busy`. */
  loggedSignatureUpdates: 5,
  /** The outcome of an update says if execution has never read its change list. */
  markedRefusals: 5,
  /** An embargo that is due cannot be postponed. */
  dueEmbargoIsFinal: 5,
  /** An embargo can be withdrawn on condition that its release has no outcome yet. */
  checkedWithdrawal: 5,
  /** Once a batch has ignored many of a writer's messages about shares, it ignores that writer's further ones too. */
  wasteBudget: 5,
  /** The first signature of an existing file is published only if that file is unchanged. */
  guardedRenewals: 5,
  /** An embargo is refused if its tree has one, or one began or was withdrawn after its base height. A release switches no stage. */
  exclusiveEmbargoes: 5,
  /** Removing a signed file spares a file that the same update supplies under the name of its signature. */
  sparedFiles: 5,
  /** No grant gives a threshold key trees, an expiry or another name. A revocation succeeds in a full policy, and ends its key's import. */
  uniformGrants: 5,
  /** An update whose wait for signatures has ended waits again if a rule without a timeout covers it by its publication. */
  repeatedWait: 5,
  /** A grant can name the patterns that it replaces, and is refused if they have changed. */
  conditionalGrants: 5,
  /** A policy record can have a nonce. */
  policyNonces: 5,
  /** A resized committee gets no crash budget that its commit rule cannot keep. */
  liveResize: 5,
  /** `pbft` decides one height at a time, and two of a writer's votes that contradict each other convict it. */
  sequentialPbft: 6,
  /** Three writers run the DAG instead of `pbft`, since only the DAG lets them tolerate a crash. More return to `pbft`. */
  threeRunDag: 6,
  /** Administrators set the budget of a commit. A merge is charged for its real size. */
  commitBudget: 6,
  /** A writer's false blames and signature shares are not judged again. Few of its updates without permission get an outcome. */
  boundedRepeats: 6,
  /** After a refounding, signatures of the DAG and of `collector` cover the hop that opened their epoch. */
  boundSignatures: 6,
  /** After a refounding, writes to registers have later timestamps than any before it. */
  registerFloor: 6,
  /** Administrators can set order time back. `InRelease` is not dated later than its signature. */
  timeResets: 6,
} as const;

/** Whether a protocol version has a rule. */
export function hasRule(
  rule: keyof typeof introducedIn,
  { protocol }: Pick<RuleContext, "protocol">,
): boolean {
  return protocol >= introducedIn[rule];
}

/** Whether one of the six dated rules applies: always from version 2 on, and in version 1 from its date on. */
export function hasDatedRule(
  rule: keyof typeof flagDays,
  { protocol, tsMs }: RuleContext,
): boolean {
  return protocol > protocolVersions.oldest || tsMs >= flagDays[rule];
}

/**
 * Returns the fault UPGRADE_REQUIRED if this release cannot execute a protocol version. `protocolRelease` is the first
 * release that can; only an upgrade names it.
 */
export function unsupportedProtocol({
  protocol,
  protocolRelease = "",
}: {
  readonly protocol: number;
  readonly protocolRelease?: string;
}): Fault | undefined {
  if (protocol <= protocolVersions.newest) return undefined;
  const target =
    protocolRelease === "" ? "a release that supports it" : `at least smalti ${protocolRelease}`;
  return {
    code: "UPGRADE_REQUIRED",
    detail: `the network runs protocol version ${protocol}, and this release supports up to ${protocolVersions.newest}: upgrade to ${target}`,
  };
}
