import { assert, type Digest, type PublicKey } from "../base/index.ts";
import { networkLocation, readRecord, type SignedRecord } from "../broadcast/index.ts";
import type { Network } from "../committee/index.ts";
import type { Verifier } from "../crypto/index.ts";
import { MirroredSet } from "../mirror/index.ts";
import type { AuditReport, AuditRow } from "./report.ts";

/** A mirror, and what the writers' audits showed. */
export interface AuditedMirror {
  readonly record: SignedRecord;
  /** Writers that report on the mirror, and those of them that vouch for it. */
  readonly auditors: number;
  readonly vouchers: number;
  /** More than f writers vouch for it, so an honest one does. */
  readonly isHeld: boolean;
  /** When it last passed a writer's audit, POSIX seconds. */
  readonly rightS: number;
}

/**
 * Combines the writers' reports on mirrors, the writers themselves included. Up to f writers may report falsely, in
 * either direction.
 */
export function auditedMirrors(
  reports: readonly AuditReport[],
  { network, verifier }: { readonly network: Network; readonly verifier: Verifier },
): readonly AuditedMirror[] {
  const mirrors = new Map<PublicKey, AuditedMirror>();
  for (const report of newestReports(reports, network)) {
    for (const [key, { signed, isHeld, rightS }] of verifiedRows(report, network.group, verifier)) {
      const previous = mirrors.get(key);
      const vouchers = (previous?.vouchers ?? 0) + (isHeld ? 1 : 0);
      const auditors = (previous?.auditors ?? 0) + 1;
      assert(auditors <= network.writers.length, "every writer reports once on a mirror");
      assert(vouchers <= auditors, "a writer that vouches for a mirror reports on it");
      mirrors.set(key, {
        record: newerRecord(signed, previous?.record),
        auditors,
        vouchers,
        isHeld: vouchers > network.faults.f,
        rightS: Math.max(previous?.rightS ?? 0, rightS),
      });
    }
  }
  return [...mirrors.values()];
}

/** A writer's rows with a valid record, one for each mirror. */
function verifiedRows(
  { rows }: AuditReport,
  group: Digest,
  verifier: Verifier,
): ReadonlyMap<PublicKey, AuditRow & { readonly signed: SignedRecord }> {
  const verified = new Map<PublicKey, AuditRow & { readonly signed: SignedRecord }>();
  for (const row of rows) {
    const record = readRecord(row.record, { group, verifier });
    if (record.ok) verified.set(record.value.key, { ...row, signed: record.value });
  }
  return verified;
}

/** The newest report of each writer. Reports by others do not count. */
function newestReports(
  reports: readonly AuditReport[],
  { writers }: Network,
): Iterable<AuditReport> {
  const keys = new Set(writers.map(({ nodeKey }) => nodeKey));
  const newest = new Map<PublicKey, AuditReport>();
  for (const report of reports)
    if (keys.has(report.by) && report.madeS >= (newest.get(report.by)?.madeS ?? 0))
      newest.set(report.by, report);
  assert(newest.size <= writers.length, "only writers report, each once");
  return newest.values();
}

function newerRecord(record: SignedRecord, other: SignedRecord | undefined): SignedRecord {
  return other !== undefined && other.madeS > record.madeS ? other : record;
}

/**
 * How many mirrors hold something. Those with addresses in one network count as one, since one host may be behind them.
 */
export interface Copies {
  /** Copies of the newest height. */
  readonly newest: number;
  /** Copies of all heights, from the first one on. */
  readonly past: number;
  /** Different operators among them, as far as the mirrors name theirs. */
  readonly operators: number;
}

/** Counts the copies of a path in a tree and of everything below it. An empty `path` stands for the whole tree. */
export function countCopies(
  mirrors: readonly AuditedMirror[],
  { tree, path = "" }: { readonly tree: string; readonly path?: string },
): Copies {
  const holders = mirrors
    .filter(({ isHeld, record }) => isHeld && new MirroredSet(record.trees).has(tree, path))
    .map(({ record }) => record);
  const countAddressGroups = (records: readonly SignedRecord[]): number =>
    new Set(records.map(({ url }) => networkLocation(url))).size;
  const past = holders.filter(({ from }) => from <= 1);
  const copies = { newest: countAddressGroups(holders), past: countAddressGroups(past) };
  assert(copies.past <= copies.newest, "a mirror with all heights has the newest one");
  const operators = new Set(holders.flatMap(({ labels }) => labels["operator"] ?? []));
  return { ...copies, operators: operators.size };
}
