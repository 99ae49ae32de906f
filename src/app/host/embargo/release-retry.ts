import {
  type Embargo,
  isWaitingAt,
  type MirrorState,
  mayWrite,
  missingApprovals,
} from "../../../core/mirror/index.ts";

/**
 * Whether the update that an ended embargo released may be waiting only for capacity in a batch. Execution retries such
 * an update in every batch that orders anything.
 */
export function isReleaseReady(embargo: Embargo, state: MirrorState, quorum: number): boolean {
  const { policy, pending, tsMs } = state;
  const { phase, releasedUpdate } = embargo;
  const release =
    phase === "open" && releasedUpdate !== undefined ? pending.get(releasedUpdate) : undefined;
  if (release === undefined || release.heldBy.size < quorum) return false;
  // A release that waits for signatures needs no extra batch: signature shares are ordered messages, and the signer
  // orders a message when their timeout expires.
  if (isWaitingAt(release.signatureWait, tsMs)) return false;
  return mayWrite(policy, embargo, tsMs) && missingApprovals(policy, release, state) === 0;
}

/**
 * Whether a release has the same chance of being published in both states. Only other updates use up a batch's
 * capacity, and each of them changes one of these fields. If a batch changed none and did not publish the release,
 * another batch will not either.
 */
export function isSameForReleases(a: MirrorState, b: MirrorState): boolean {
  const fields = ["height", "policy", "quotaUsage", "embargoes", "signings"] as const;
  return (
    fields.every((field) => a[field] === b[field]) &&
    a.pending.size === b.pending.size &&
    [...a.pending].every(([id, update]) => b.pending.get(id) === update)
  );
}
