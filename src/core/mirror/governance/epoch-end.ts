import { assert } from "../../base/index.ts";
import {
  type EpochConfiguration,
  isEnding,
  type Membership,
  nextEpoch,
} from "../../committee/index.ts";
import type { EpochView } from "./membership.ts";

/**
 * Whether an epoch is due to end automatically: its time is up, or the next committee can drop a convicted writer. An
 * epoch without a length ends only when administrators decide it.
 */
export function isEpochEndDue(
  membership: Membership,
  view: EpochView & { readonly tsMs: number },
): boolean {
  assert(membership.next === undefined, "an epoch that has ended is not due to end");
  const { configuration, convicted, startMs, tsMs } = view;
  const { lengthMs, members } = configuration;
  if (membership.endingMs !== undefined || lengthMs === 0) return false;
  const isTimeUp = tsMs >= startMs + lengthMs;
  if (!isTimeUp && convicted.size === 0) return false;
  const next = nextEpoch(membership, view);
  if (!next.ok) return false;
  const staying = new Set(next.value.configuration.members.map(({ nodeKey }) => nodeKey));
  return (
    isTimeUp ||
    members.some((member) => convicted.has(member.nodeKey) && !staying.has(member.nodeKey))
  );
}

/**
 * Returns the next epoch if this one ends now, `undefined` if it continues, and `cancelled` if the planned changes have
 * become impossible.
 */
export function decideEpochEnd(
  membership: Membership,
  view: EpochView & { readonly tsMs: number },
): EpochConfiguration | "cancelled" | undefined {
  if (membership.endingMs === undefined) return undefined;
  const next = nextEpoch(membership, view);
  if (!next.ok) return "cancelled";
  const { configuration } = next.value;
  assert(configuration.epoch === view.configuration.epoch + 1, "epochs follow one another");
  return isEnding(membership, { ...view, next: configuration }) ? configuration : undefined;
}
