import {
  type Embargo,
  isWaitingAt,
  type MirrorState,
  mayWrite,
  missingApprovals,
} from "../../../core/mirror/index.ts";

/**
 * Whether the update that an open embargo released may lack only capacity in a batch. Execution tries it again in every
 * batch that orders anything.
 */
export function isReleaseReady(embargo: Embargo, state: MirrorState, quorum: number): boolean {
  const { policy, pending, tsMs } = state;
  const { phase, awaited } = embargo;
  const release = phase === "open" && awaited !== undefined ? pending.get(awaited) : undefined;
  if (release === undefined || release.heldBy.size < quorum) return false;
  // Signatures are ordered messages themselves, and the signer orders the end of their timeout.
  if (isWaitingAt(release.signatureWait, tsMs)) return false;
  return mayWrite(policy, embargo, tsMs) && missingApprovals(policy, release, tsMs) === 0;
}

/**
 * Whether two states offer a release the same chance. Only other updates use up a batch's capacity, and each of them
 * changes one of these fields. If a batch changed none and did not publish the release, another one will not either.
 */
export function isSameForReleases(a: MirrorState, b: MirrorState): boolean {
  const fields = ["height", "policy", "taken", "embargoes", "signings"] as const;
  return (
    fields.every((field) => a[field] === b[field]) &&
    a.pending.size === b.pending.size &&
    [...a.pending].every(([id, update]) => b.pending.get(id) === update)
  );
}
