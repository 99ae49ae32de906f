import { assert, defined, limits, type PublicKey } from "../base/index.ts";
import { isCurrent, type MirrorRecord, placeOf, type SignedRecord } from "../broadcast/index.ts";
import type { AuditRow } from "./report.ts";

/**
 * Result of an audit. `unreachable`: the mirror did not respond at its address. `missing`: it is behind or lacks
 * something. Neither proves anything.
 */
export type AuditOutcome = "right" | "missing" | "unreachable" | "nothing to ask";

/**
 * A mirror that fails this many audits in a row does not count as holding anything. If it never responded, it is
 * forgotten.
 */
const missesMax = 3;
/** A mirror that once responded is forgotten after this many failed audits in a row. */
const forgottenAfter = 100;

/** A newcomer's first audit comes after the usual interval divided by this. */
const newcomerPart = 10;

interface Known {
  record: SignedRecord;
  place: string;
  rightS: number;
  misses: number;
  dueS: number;
  isAsked: boolean;
  hasResponded: boolean;
}

/**
 * The mirrors that a writer audits, each once in `everyS` seconds. All writers audit all mirrors. Two audits of one
 * mirror, each by a quorum, therefore have more than f auditors in common.
 */
export class AuditRoll {
  readonly #everyS: number;
  /** Bound: `auditedMirrorsMax`; one that never passed an audit makes room, otherwise one of the busiest place. */
  readonly #known = new Map<PublicKey, Known>();

  constructor(everyS: number) {
    assert(everyS > 0, "audits are spaced");
    this.#everyS = everyS;
  }

  get size(): number {
    return this.#known.size;
  }

  /** Whether {@link hear} would accept the record: it is current and new, and there is room for its mirror. */
  isNews(record: MirrorRecord, nowS: number): boolean {
    const known = this.#known.get(record.key);
    if (!isCurrent(record, nowS)) return false;
    if (known !== undefined) return record.madeS > known.record.madeS;
    return this.#known.size < limits.auditedMirrorsMax || this.#victimFor(record) !== undefined;
  }

  /** Takes in a verified record, if it is news. */
  hear(record: SignedRecord, nowS: number): void {
    if (!this.isNews(record, nowS)) return;
    const place = placeOf(record.url);
    const known = this.#known.get(record.key);
    if (known !== undefined) {
      Object.assign(known, { record, place });
      return;
    }
    // A newcomer may be gone soon, so its first audit comes early.
    const dueS = nowS + this.#everyS / newcomerPart;
    if (this.#known.size >= limits.auditedMirrorsMax)
      this.#known.delete(defined(this.#victimFor(record), "a mirror that makes room"));
    this.#known.set(record.key, {
      record,
      place,
      rightS: 0,
      misses: 0,
      dueS,
      isAsked: false,
      hasResponded: false,
    });
    assert(this.#known.size <= limits.auditedMirrorsMax, "the roll is bounded");
  }

  /**
   * Chooses the mirror that makes room for a newcomer: one that never passed an audit, else one from the place with the
   * most mirrors, if that has more than the newcomer's place would have. So nobody can fill the roll from a few
   * addresses, or with mirrors that do not exist.
   */
  #victimFor({ url, key: newcomer }: MirrorRecord): PublicKey | undefined {
    assert(!this.#known.has(newcomer), "a newcomer is not on the roll yet");
    assert(this.#known.size === limits.auditedMirrorsMax, "only a full roll must make room");
    const counts = new Map<string, number>();
    for (const { place } of this.#known.values()) counts.set(place, (counts.get(place) ?? 0) + 1);
    let victim: { readonly key: PublicKey; readonly count: number } | undefined;
    for (const [key, { rightS, isAsked, place }] of this.#known) {
      if (rightS === 0 && isAsked) return key;
      const count = counts.get(place) ?? 0;
      if (count > (victim?.count ?? (counts.get(placeOf(url)) ?? 0) + 1)) victim = { key, count };
    }
    return victim?.key;
  }

  /** Returns the mirror to audit now, the one that is overdue longest, and schedules its next audit. */
  due(nowS: number): SignedRecord | undefined {
    let next: Known | undefined;
    for (const known of this.#known.values())
      if (known.dueS <= nowS && known.dueS < (next?.dueS ?? Infinity)) next = known;
    if (next !== undefined) next.dueS = nowS + this.#everyS;
    return next?.record;
  }

  saw(key: PublicKey, outcome: AuditOutcome, nowS: number): void {
    const known = this.#known.get(key);
    if (known === undefined) return;
    assert(known.misses < forgottenAfter, "a mirror that always fails is forgotten");
    known.isAsked = true;
    known.hasResponded ||= outcome !== "unreachable";
    if (outcome === "nothing to ask") return;
    if (outcome === "right") Object.assign(known, { rightS: nowS, misses: 0 });
    else if (++known.misses >= (known.hasResponded ? forgottenAfter : missesMax))
      this.#known.delete(key);
  }

  /** Removes a convicted mirror: reports no longer mention it. */
  forget(key: PublicKey): void {
    this.#known.delete(key);
  }

  /** Whether a mirror that once passed has failed its latest audits. */
  isSilent(key: PublicKey): boolean {
    const known = this.#known.get(key);
    return known !== undefined && known.rightS > 0 && known.misses >= missesMax;
  }

  /** Rows of a report. Mirrors that hold something come first, since a report may be too short for all. */
  rows(): readonly AuditRow[] {
    const rows = [...this.#known.values()].map(({ record, rightS, misses }) => ({
      ...{ record: record.wire, rightS, misses },
      isHeld: rightS > 0 && misses < missesMax,
    }));
    return [...rows.filter(({ isHeld }) => isHeld), ...rows.filter(({ isHeld }) => !isHeld)];
  }
}
