import { assert, limits, type PublicKey } from "../../base/index.ts";
import type { PendingUpdate } from "../state.ts";

/**
 * Whether there is room for one more pending update of this publisher, and which update `leaves` for it. Each publisher
 * has a bounded share. When all room is taken, the publisher with the most pending updates loses its newest one. So
 * updates that no quorum will ever hold cost only their own publisher.
 */
export function roomFor(
  publisher: PublicKey,
  pending: readonly PendingUpdate[],
): { readonly isThere: boolean; readonly leaves?: PendingUpdate } {
  const byPublisher = new Map<PublicKey, PendingUpdate[]>();
  for (const one of pending) {
    const theirs = byPublisher.get(one.publisher);
    if (theirs === undefined) byPublisher.set(one.publisher, [one]);
    else theirs.push(one);
  }
  const own = byPublisher.get(publisher)?.length ?? 0;
  if (own >= limits.pendingPerPublisherMax) return { isThere: false };
  if (pending.length < limits.pendingUpdatesMax) return { isThere: true };
  const most = [...byPublisher.values()].reduce((a, b) => (b.length > a.length ? b : a));
  assert(most.length >= own, "no publisher has more updates than the one with the most");
  const leaves = most.at(-1);
  assert(
    most.length === own || leaves?.publisher !== publisher,
    "no publisher makes room for itself",
  );
  return leaves !== undefined && most.length > own + 1
    ? { isThere: true, leaves }
    : { isThere: false };
}
