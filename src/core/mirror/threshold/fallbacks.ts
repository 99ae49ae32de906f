import { hasRule, type PublicKey } from "../../base/index.ts";
import { fallbacksMax, type KeyRecords } from "./key-records.ts";
import type { Sharing } from "./key-state.ts";

type Confirmations = Pick<Sharing, "epoch" | "confirmed">;

/**
 * Chooses the earlier sharings, oldest first, from which resharing can be repeated if a share of the finished session
 * turns out to be invalid. Faulty writers can withhold and fake confirmations, so those decide only about the sharings
 * that are not known to be good.
 */
export function chooseFallbacks(
  earlier: readonly Sharing[],
  finished: Confirmations,
  { ledger, config }: Pick<KeyRecords, "ledger" | "config">,
): readonly Sharing[] {
  const confirmers = ({ epoch, confirmed }: Confirmations): readonly PublicKey[] =>
    (config.configurationOf(epoch)?.members ?? []).flatMap(({ nodeKey }, i) =>
      confirmed.has(i + 1) ? [nodeKey] : [],
    );
  const { candidates, good } = hasRule("keptFallbacks", ledger.state)
    ? judge(earlier, finished.epoch)
    : { candidates: earlier, good: new Set<Sharing>() };
  const newest = confirmers(finished);
  const retained = candidates.filter(
    (sharing, i) =>
      i === 0 || good.has(sharing) || !confirmers(sharing).every((key) => newest.includes(key)),
  );
  if (retained.length <= fallbacksMax) return retained;
  const writers = new Set(config.configuration.members.map(({ nodeKey }) => nodeKey));
  const counts = retained.map((sharing) =>
    good.has(sharing) ? Infinity : confirmers(sharing).filter((key) => writers.has(key)).length,
  );
  return retained.toSpliced(counts.indexOf(Math.min(...counts)), 1);
}

/**
 * Two sharings count as good: the oldest, which was confirmed or is the key's first, and the newest that lasted to the
 * end of its epoch without a valid blame. One that was replaced within its epoch could not be blamed any more, so it
 * goes when that epoch is over.
 */
function judge(
  earlier: readonly Sharing[],
  now: number,
): { readonly candidates: readonly Sharing[]; readonly good: ReadonlySet<Sharing> } {
  const candidates = earlier.filter(
    ({ epoch }, i) => i === 0 || epoch === now || earlier[i + 1]?.epoch !== epoch,
  );
  const unblamed = candidates.findLast(({ epoch, faulty }) => epoch < now && faulty.size === 0);
  return { candidates, good: new Set(candidates.filter((one, i) => i === 0 || one === unblamed)) };
}
