import { assert, defined, limits, type PublicKey } from "../base/index.ts";
import {
  isCurrent,
  type MirrorRecord,
  networkLocation,
  type SignedRecord,
} from "../broadcast/index.ts";
import type { AuditRow } from "./report.ts";

/**
 * Result of an audit. `right`: the mirror passed. `unreachable`: it did not respond at its address. `missing`: it is
 * behind or lacks something. Neither of those two proves misbehaviour. `nothing to audit`: it claims no file that could
 * be challenged.
 */
export type AuditOutcome = "right" | "missing" | "unreachable" | "nothing to audit";

/**
 * A mirror that fails this many audits in a row does not count as holding anything. If it never responded, it is
 * forgotten.
 */
const missesMax = 3;
/** A mirror that once responded is forgotten after this many failed audits in a row. */
const forgetAfterMisses = 100;

/** A newcomer's first audit comes after the usual interval divided by this. */
const firstAuditDivisor = 10;

interface MirrorEntry {
  record: SignedRecord;
  addressGroup: string;
  rightS: number;
  misses: number;
  dueS: number;
  wasAudited: boolean;
  hasResponded: boolean;
}

/**
 * The mirrors that a writer audits, each once in `everyS` seconds. All writers audit all mirrors. Two audits of one
 * mirror, each by a quorum, therefore have more than f auditors in common.
 */
export class AuditSchedule {
  readonly #everyS: number;
  /** Bound: `auditedMirrorsMax`; `#victimFor` chooses the mirror to evict. */
  readonly #mirrors = new Map<PublicKey, MirrorEntry>();

  constructor(everyS: number) {
    assert(everyS > 0, "audits are spaced");
    this.#everyS = everyS;
  }

  get size(): number {
    return this.#mirrors.size;
  }

  /** Whether {@link add} would accept the record: it is current and new, and there is capacity for its mirror. */
  wouldAccept(record: MirrorRecord, nowS: number): boolean {
    const entry = this.#mirrors.get(record.key);
    if (!isCurrent(record, nowS)) return false;
    if (entry !== undefined) return record.madeS > entry.record.madeS;
    return this.#mirrors.size < limits.auditedMirrorsMax || this.#victimFor(record) !== undefined;
  }

  /** Adds a verified record, if {@link wouldAccept} permits it. */
  add(record: SignedRecord, nowS: number): void {
    if (!this.wouldAccept(record, nowS)) return;
    const addressGroup = networkLocation(record.url);
    const entry = this.#mirrors.get(record.key);
    if (entry !== undefined) {
      Object.assign(entry, { record, addressGroup });
      return;
    }
    // A newcomer may be gone soon, so its first audit comes early.
    const dueS = nowS + this.#everyS / firstAuditDivisor;
    if (this.#mirrors.size >= limits.auditedMirrorsMax)
      this.#mirrors.delete(defined(this.#victimFor(record), "a mirror to evict"));
    this.#mirrors.set(record.key, {
      record,
      addressGroup,
      rightS: 0,
      misses: 0,
      dueS,
      wasAudited: false,
      hasResponded: false,
    });
    assert(this.#mirrors.size <= limits.auditedMirrorsMax, "the schedule is bounded");
  }

  /**
   * Chooses the mirror to evict for a newcomer: one that never passed an audit, else one from the address group (IP
   * prefix or domain) with the most mirrors, if that has more than the newcomer's group would have. So an attacker
   * cannot fill the schedule from a few addresses, or with mirrors that do not exist.
   */
  #victimFor({ url, key: newcomer }: MirrorRecord): PublicKey | undefined {
    assert(!this.#mirrors.has(newcomer), "a newcomer is not scheduled yet");
    assert(this.#mirrors.size === limits.auditedMirrorsMax, "only a full schedule evicts");
    const counts = new Map<string, number>();
    for (const { addressGroup } of this.#mirrors.values())
      counts.set(addressGroup, (counts.get(addressGroup) ?? 0) + 1);
    let victim: { readonly key: PublicKey; readonly count: number } | undefined;
    for (const [key, { rightS, wasAudited, addressGroup }] of this.#mirrors) {
      if (rightS === 0 && wasAudited) return key;
      const count = counts.get(addressGroup) ?? 0;
      if (count > (victim?.count ?? (counts.get(networkLocation(url)) ?? 0) + 1))
        victim = { key, count };
    }
    return victim?.key;
  }

  /** Returns the mirror to audit now, the one that is overdue longest, and schedules its next audit. */
  takeDue(nowS: number): SignedRecord | undefined {
    let next: MirrorEntry | undefined;
    for (const entry of this.#mirrors.values())
      if (entry.dueS <= nowS && entry.dueS < (next?.dueS ?? Infinity)) next = entry;
    if (next !== undefined) next.dueS = nowS + this.#everyS;
    return next?.record;
  }

  recordOutcome(key: PublicKey, outcome: AuditOutcome, nowS: number): void {
    const entry = this.#mirrors.get(key);
    if (entry === undefined) return;
    assert(entry.misses < forgetAfterMisses, "a mirror that always fails is forgotten");
    entry.wasAudited = true;
    entry.hasResponded ||= outcome !== "unreachable";
    if (outcome === "nothing to audit") return;
    if (outcome === "right") Object.assign(entry, { rightS: nowS, misses: 0 });
    else if (++entry.misses >= (entry.hasResponded ? forgetAfterMisses : missesMax))
      this.#mirrors.delete(key);
  }

  /** Removes a convicted mirror: reports no longer mention it. */
  forget(key: PublicKey): void {
    this.#mirrors.delete(key);
  }

  /** Whether a mirror that once passed has failed its latest audits. */
  isSilent(key: PublicKey): boolean {
    const entry = this.#mirrors.get(key);
    return entry !== undefined && entry.rightS > 0 && entry.misses >= missesMax;
  }

  /** Rows of a report. Mirrors that hold something come first, since a report may be too short for all. */
  rows(nowS: number): readonly AuditRow[] {
    // Slow mirrors can delay the audits of all others, so a passed one expires.
    const sinceS = Math.max(0, nowS - (missesMax + 1) * this.#everyS);
    const rows = [...this.#mirrors.values()].map(({ record, rightS, misses }) => ({
      record: record.wire,
      rightS,
      misses,
      isHeld: rightS > sinceS && misses < missesMax,
    }));
    return [...rows.filter(({ isHeld }) => isHeld), ...rows.filter(({ isHeld }) => !isHeld)];
  }
}
