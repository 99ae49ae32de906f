import type { EpochReport } from "../../shared/api/index.ts";

/** The administrators' decisions in a report. The other fields differ between hosts while the network is active. */
const decisionsKey = ({ configuration, planned, proposals }: EpochReport): string =>
  JSON.stringify([configuration, planned, proposals]);

/** A report without its author and time. Hosts agree on this while the network is idle. */
const contentKey = ({ host: _, nowMs: __, protocol, ...rest }: EpochReport): string =>
  JSON.stringify([rest, protocol?.version ?? 1, protocol?.planned]);

/**
 * Picks a report that is at least as new as that of an honest host, given that up to `f` reports may be false. Prefers
 * reports on which more than `f` hosts agree completely, then those on whose decisions they agree. If there are none,
 * because a decision is in progress or few hosts responded, picks among all.
 */
export function newestReport(reports: readonly EpochReport[], f: number): EpochReport | undefined {
  const newest = reports.toSorted(
    (a, b) => b.configuration.epoch - a.configuration.epoch || b.nowMs - a.nowMs,
  );
  const confirmedBy = (
    candidates: readonly EpochReport[],
    toKey: typeof decisionsKey,
  ): readonly EpochReport[] =>
    candidates.filter(
      (report) => candidates.filter((other) => toKey(other) === toKey(report)).length > f,
    );
  const agreeing = confirmedBy(newest, decisionsKey);
  return (
    confirmedBy(agreeing, contentKey)[f] ?? agreeing[f] ?? newest[Math.min(f, newest.length - 1)]
  );
}
