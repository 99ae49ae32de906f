import { hasRule, type PublicKey } from "../../base/index.ts";
import { fallbacksMax, type KeyRecords } from "./key-records.ts";
import type { Sharing } from "./key-state.ts";
import { thresholdKeyHolders } from "./messages.ts";

/** What decides whether a sharing is still needed. */
interface Standing {
  /** Node keys of the holders that have confirmed their shares. */
  readonly confirmers: ReadonlySet<PublicKey>;
  readonly threshold: number;
  /** Equal for sharings with the same writers and threshold. */
  readonly committee: string;
}

const isWithin = (one: Standing, other: Standing): boolean =>
  [...one.confirmers].every((writer) => other.confirmers.has(writer));

/** Whether `other` has enough honest confirmers if `one` has, whichever writers are faulty. */
const isCoveredBy = (one: Standing, other: Standing): boolean =>
  other.threshold <= one.threshold && isWithin(one, other);

/**
 * Chooses the earlier sharings, oldest first, from which resharing can be repeated if a share of the finished session
 * turns out to be invalid. Returns `undefined` if too many of them may be the only good one: the session must then wait.
 */
export function chooseFallbacks(
  earlier: readonly Sharing[],
  finished: Pick<Sharing, "confirmed">,
  { ledger, config }: Pick<KeyRecords, "ledger" | "config">,
): readonly Sharing[] | undefined {
  const standingOf = (sharing: Pick<Sharing, "epoch" | "confirmed" | "holders">): Standing => {
    const writers = (config.configurationOf(sharing.epoch)?.members ?? []).map(
      ({ nodeKey }) => nodeKey,
    );
    const { threshold } = sharing.holders;
    return {
      confirmers: new Set(writers.filter((_, i) => sharing.confirmed.has(i + 1))),
      threshold,
      committee: `${threshold} ${writers.toSorted()}`,
    };
  };
  const { configuration } = config;
  const holders = thresholdKeyHolders(configuration);
  const newest = standingOf({ ...finished, epoch: configuration.epoch, holders });
  const isCautious = hasRule("keptFallbacks", ledger.state);
  // The oldest sharing has no fallback: it is the last one that was fully confirmed, or the key's first one.
  const retained = earlier
    .map((sharing) => ({ ...standingOf(sharing), sharing }))
    .filter((one, i) => i === 0 || !(isCautious ? isCoveredBy : isWithin)(one, newest));
  if (retained.length <= fallbacksMax) return retained.map(({ sharing }) => sharing);
  const candidates = isCautious ? dispensable(retained, newest) : retained;
  const count = ({ confirmers }: Standing): number =>
    configuration.members.filter(({ nodeKey }) => confirmers.has(nodeKey)).length;
  const [evicted] = candidates.toSorted((a, b) => count(a) - count(b));
  return evicted && retained.filter((one) => one !== evicted).map(({ sharing }) => sharing);
}

/**
 * Nobody knows which confirmations were false or withheld. So a sharing of the current or the previous committee may go
 * only if another one of that committee covers it.
 */
function dispensable<T extends Standing>(retained: readonly T[], newest: Standing): readonly T[] {
  const previous = retained.findLast(({ committee }) => committee !== newest.committee);
  const isRecent = ({ committee }: Standing): boolean =>
    committee === newest.committee || committee === previous?.committee;
  const isCovered = (one: T): boolean =>
    retained.some(
      (other) => other !== one && other.committee === one.committee && isCoveredBy(one, other),
    );
  return retained.slice(1).filter((one) => !isRecent(one) || isCovered(one));
}
