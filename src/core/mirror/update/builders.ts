// The builders of an update are the publishers that signed it under a grant that needs several.

import { type Digest, fromHex, hasRule, limits, type PublicKey } from "../../base/index.ts";
import { encode } from "../../codec/index.ts";
import { taggedDigest } from "../../crypto/index.ts";
import type { MirrorState, PendingUpdate } from "../state.ts";
import { mayApprove, missingApprovals } from "./policy.ts";
import { updateOf } from "./update.ts";

/** The builders whose signatures count, in the order of signing. Empty if the grant needs only one signature. */
export function buildersOf(
  { publisher, approvedBy }: PendingUpdate,
  state: MirrorState,
): readonly PublicKey[] {
  if (!hasRule("builders", state)) return [];
  return [...approvedBy].filter((approver) =>
    mayApprove(state.policy, { publisher, approver }, state),
  );
}

/** The id of the log leaf that certifies the builders of an update. It is a `change` leaf, which earlier releases decode. */
export function buildersDigest(update: Digest, builders: readonly PublicKey[]): Digest {
  return taggedDigest("builders", encode([fromHex(update), builders.map(fromHex)]));
}

/** Whether an update lacks approvals, in a protocol version that has rules for builders. */
export function awaitsBuilders(update: PendingUpdate, state: MirrorState): boolean {
  return hasRule("builders", state) && missingApprovals(state.policy, update, state) > 0;
}

/** Whether an update has been pending for too long. */
export function isExpired(update: PendingUpdate, state: MirrorState): boolean {
  const ageMs = state.tsMs - update.acceptedMs;
  if (ageMs <= limits.pendingUpdateMs) return false;
  return ageMs > limits.pendingApprovalMs || !awaitsBuilders(update, state);
}

/** Whether the writers compared an import with its source too long ago. Only builders can keep it pending for that long. */
export function isWitnessingStale(update: PendingUpdate, state: MirrorState): boolean {
  const isOld = state.tsMs - update.acceptedMs > limits.pendingUpdateMs;
  return hasRule("importExpiry", state) && isOld && updateOf(update.wire)?.source !== undefined;
}
