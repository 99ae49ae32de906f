import { assert, equalBytes, fail, ok, type Result } from "../base/index.ts";
import { lineageOf, type Network, type NetworkParent } from "../committee/index.ts";
import { type CertifiedCheckpoint, readNote, type Verifier, verifyNote } from "../crypto/index.ts";

/** What everything is verified against. */
export interface Trust {
  readonly network: Network;
  readonly verifier: Verifier;
  /** The retained hops (epoch-change proofs) that led the network to its epoch. */
  readonly hops?: readonly Uint8Array[];
}

/**
 * Verifies that a quorum cosigned a checkpoint. Only the committee in whose epoch the log had that size counts, so an
 * old committee cannot extend the log. Checkpoints from before a split stay valid up to the split point.
 * Error codes: MALFORMED_NOTE, WRONG_ORIGIN, OTHER_EPOCH, NO_QUORUM.
 */
export function verifyCertified(
  { network, verifier }: Trust,
  note: string,
): Result<CertifiedCheckpoint> {
  const current = verifyNote(note, { ...network, verifier });
  assert(
    !current.ok || current.value.signers.length >= network.quorum,
    "a quorum cosigned the checkpoint",
  );
  if (current.ok && isSinceStart(current.value, network.parent?.at)) return current;
  const next = successorOf(note, network);
  if (next?.parent !== undefined) {
    const { parent } = next;
    const earlier = verifyNote(note, { ...parent.network, verifier });
    const isCertified = !earlier.ok || earlier.value.signers.length >= parent.network.quorum;
    assert(isCertified, "a quorum of the earlier committee cosigned the checkpoint");
    if (earlier.ok && isUpToEnd(earlier.value, parent.at))
      return ok(capLease(earlier.value, endOfParentMs(next, verifier)));
  }
  return current.ok
    ? fail("OTHER_EPOCH", "another committee certifies logs of this size")
    : current;
}

/** The epoch or group that followed the one which a note names. */
function successorOf(note: string, network: Network): Network | undefined {
  const parsed = readNote(note);
  if (!parsed.ok) return undefined;
  const { origin, epoch } = parsed.value.checkpoint;
  return lineageOf(network).find(
    ({ parent }) => parent?.network.origin === origin && parent.network.epoch === epoch,
  );
}

/** Whether a checkpoint is from after the start of the epoch or group. At the start itself, the roots must be equal. */
function isSinceStart(
  { checkpoint }: CertifiedCheckpoint,
  start: NetworkParent["at"] | undefined,
): boolean {
  if (start === undefined || checkpoint.size > start.size) return true;
  return checkpoint.size === start.size && equalBytes(checkpoint.root, start.root);
}

/** Whether a checkpoint is from before the end of the epoch or group. At the end itself, the roots must be equal. */
function isUpToEnd({ checkpoint }: CertifiedCheckpoint, end: NetworkParent["at"]): boolean {
  const { size, root } = checkpoint;
  return size < end.size || (size === end.size && equalBytes(root, end.root));
}

/** Tolerated skew of a committee's clocks at the end of its epoch, seconds. */
const clockSkewS = 60;

/**
 * When a network's previous committee ended. After a split, a group begins at the time of the last commit, which is
 * long ago in an idle network. Its members have signed a checkpoint whose lease shows that the parent still worked
 * later.
 */
function endOfParentMs({ parent, group, startMs }: Network, verifier: Verifier): number {
  if (parent === undefined || parent.network.group === group) return startMs;
  const last = verifyNote(parent.at.note, { ...parent.network, verifier });
  return Math.max(startMs, last.ok ? 1000 * last.value.leaseS : 0);
}

/** Caps a lease at the end of its committee's epoch: an old committee cannot vouch for a later time. */
function capLease(certified: CertifiedCheckpoint, endMs: number): CertifiedCheckpoint {
  assert(certified.leaseS <= certified.newestS, "a lease is no newer than its cosignatures");
  const leaseMaxS = Math.ceil(endMs / 1000) + clockSkewS;
  return { ...certified, leaseS: Math.min(certified.leaseS, leaseMaxS) };
}

/** Whether a log ends before the current epoch. Its state cannot be the newest, and a former committee may have invented it. */
export function isFromPastEpoch(
  { parent }: Network,
  { logSize }: { readonly logSize: number },
): boolean {
  return logSize < (parent?.at.size ?? 0);
}
