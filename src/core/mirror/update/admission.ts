import { assert, limits, type PublicKey } from "../../base/index.ts";
import type { PendingUpdate } from "../state.ts";

/**
 * Decides whether another pending update of this publisher is admitted, and which update is evicted for it. Each
 * publisher has its own limit. When the total limit is reached, the publisher with the most pending updates loses its
 * newest one. So updates that no quorum will ever store harm only their own publisher.
 */
export function decideAdmission(
  publisher: PublicKey,
  pending: readonly PendingUpdate[],
): { readonly isAdmitted: boolean; readonly evicted?: PendingUpdate } {
  const byPublisher = new Map<PublicKey, PendingUpdate[]>();
  for (const update of pending) {
    const theirs = byPublisher.get(update.publisher);
    if (theirs === undefined) byPublisher.set(update.publisher, [update]);
    else theirs.push(update);
  }
  const own = byPublisher.get(publisher)?.length ?? 0;
  if (own >= limits.pendingPerPublisherMax) return { isAdmitted: false };
  if (pending.length < limits.pendingUpdatesMax) return { isAdmitted: true };
  const largest = [...byPublisher.values()].reduce((a, b) => (b.length > a.length ? b : a));
  assert(largest.length >= own, "no publisher has more updates than the one with the most");
  const evicted = largest.at(-1);
  assert(
    largest.length === own || evicted?.publisher !== publisher,
    "no publisher evicts its own update",
  );
  return evicted !== undefined && largest.length > own + 1
    ? { isAdmitted: true, evicted }
    : { isAdmitted: false };
}
