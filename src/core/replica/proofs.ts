import { type Court, evidenceId, fitsOrder, judge, type Verdict } from "../accountability/index.ts";
import {
  Allowance,
  type Author,
  assert,
  type Digest,
  fail,
  limits,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import { fitsPayload, type Segment, segmentOf } from "../consensus/index.ts";
import {
  type Conviction,
  type ConvictionRecord,
  decodeConviction,
  messageKinds,
  offenceKey,
  stateKeys,
} from "../mirror/index.ts";
import { decodeFound, encodeFound } from "./found-evidence.ts";

/** Shortest time between two submissions, milliseconds. A new one replaces the last one if no block carries it yet. */
const apartMs = 500;
/** A proof that is not ordered within this time is submitted again, milliseconds. */
const orderedWithinMs = 10_000;
/** Wait for each writer that reports earlier, milliseconds. All find a misdeed at once, and one proof is enough. */
const reporterStepMs = 400;
/**
 * How often proofs against hosts that are no writers are submitted: a few at once, then one every `everyMs` milliseconds.
 * So a flood of invented ones takes hours, not minutes, to push out true ones.
 */
const strangers = { everyMs: 10_000, atOnce: 4 };
/** Verdicts that are remembered, so that a repeated proof costs no signature check. */
const judgedMax = 1024;
/** Misdeeds that are remembered of each writer. The oldest make room. */
const knownMax = 1024;
/** Longest proof whose verdict is remembered, in bytes. */
const rememberedBytesMax = 16_384;

/** A proof that the total order lacks. */
interface Pending {
  readonly verdict: Verdict;
  /** When it may be submitted first. */
  readonly fromMs: number;
  submittedMs: number | undefined;
}

/**
 * Proofs of misbehaviour that this host has and the total order may lack. For each writer they are bounded by what the
 * order takes. Anybody can invent hosts that are no writers. So each writer submits only the proofs against these that it
 * found, or got from a client, and a lying one uses up only its own room in the order.
 */
export class Proofs {
  readonly #self: Author;
  readonly #court: Court;
  readonly #get: (key: string) => Uint8Array | undefined;
  /**
   * Offence → a proof of it that the order lacks. Bound: `evidencePerHostMax` per writer, `strangerProofsMax` against
   * others; ordering removes them, and one too long to order stays.
   */
  readonly #pending = new Map<string, Pending>();
  /**
   * Writer → its misdeeds that this host has seen, oldest first. Bound: `knownMax` (1024) misdeeds per writer; the
   * oldest is dropped.
   */
  readonly #known = new Map<PublicKey, Set<string>>();
  readonly #strangers = new Allowance<"stranger">(strangers);
  /** Bound: `judgedMax` (1024) verdicts on proofs of up to `rememberedBytesMax` (16 KiB); the oldest is dropped. */
  readonly #judged = new Map<Digest, Result<Verdict>>();
  #isDirty = false;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(options: {
    readonly self: Author;
    readonly court: Court;
    readonly get: (key: string) => Uint8Array | undefined;
  }) {
    assert(options.self < options.court.network.writers.length, "a reporter is in the committee");
    this.#self = options.self;
    this.#court = options.court;
    this.#get = options.get;
  }

  #assertInvariants(): void {
    const n = this.#court.network.writers.length;
    const most = n * limits.evidencePerHostMax + limits.strangerProofsMax;
    assert(this.#pending.size <= most, "each cause has its share of proofs");
    assert(this.#known.size <= n, "misdeeds are remembered of writers only");
    assert(this.#judged.size <= judgedMax, "remembered verdicts are bounded");
  }

  /** Proofs that an earlier run of this host kept because they were not ordered. */
  get kept(): readonly Uint8Array[] {
    return decodeFound(this.#get(stateKeys.found));
  }

  /** Proofs that are not ordered yet. */
  get found(): readonly Verdict[] {
    return [...this.#pending.values()].map(({ verdict }) => verdict);
  }

  /**
   * Judges a proof, and keeps it if its misdeed is news. `isTold`: another writer sent it. Faults: those of
   * {@link judge}, and TOO_MANY_STRANGERS if there is no room left for proofs against hosts that are no writers.
   */
  learn(
    wire: Uint8Array,
    from: { readonly isTold: boolean; readonly atMs: number },
  ): Result<{ readonly verdict: Verdict; readonly isNews: boolean }> {
    const judged = this.#judge(wire);
    if (!judged.ok) return judged;
    const verdict = judged.value;
    assert(verdict.group === this.#court.network.group, "a verdict counts in this network");
    const isStranger = verdict.author === undefined;
    if ((isStranger && from.isTold) || !this.#isNews(verdict))
      return { ok: true, value: { verdict, isNews: false } };
    if (isStranger && this.#strangerCount >= limits.strangerProofsMax)
      return fail(
        "TOO_MANY_STRANGERS",
        "too many proofs against hosts that are no writers wait to be ordered; send it later",
      );
    const fromMs = from.atMs + reporterStepMs * this.#rankFor(verdict.author);
    this.#pending.set(verdict.offence, { verdict, fromMs, submittedMs: undefined });
    this.#isDirty = true;
    this.#assertInvariants();
    return { ok: true, value: { verdict, isNews: true } };
  }

  #judge(wire: Uint8Array): Result<Verdict> {
    const id = evidenceId(wire);
    const before = this.#judged.get(id);
    if (before !== undefined) return before;
    const judged = judge(wire, this.#court);
    // The verdict on a long proof is not kept: judging it again costs little more than its hash.
    if (wire.length <= rememberedBytesMax) this.#judged.set(id, judged);
    for (const oldest of this.#judged.keys()) {
      if (this.#judged.size <= judgedMax) break;
      this.#judged.delete(oldest);
    }
    return judged;
  }

  /** Records a misdeed of a writer. Returns whether it is new; a pardoned one stays known. */
  #isFirst({ culprit, author, offence }: Verdict): boolean {
    if (author === undefined) return true;
    const known = this.#known.get(culprit) ?? new Set<string>();
    if (known.has(offence)) return false;
    this.#known.set(culprit, known.add(offence));
    for (const oldest of known) {
      if (known.size <= knownMax) break;
      known.delete(oldest);
    }
    assert(known.has(offence), "older misdeeds make room for the newest");
    return true;
  }

  /** Whether a misdeed is new to this host, and the order may still take a proof of it. */
  #isNews(verdict: Verdict): boolean {
    const { offence, culprit, author } = verdict;
    if (this.#pending.has(offence) || !this.#isFirst(verdict)) return false;
    if (author !== undefined && this.#pendingOf(culprit) >= limits.evidencePerHostMax) return false;
    return this.#get(offenceKey(offence)) === undefined && !this.#hasEnough(culprit);
  }

  #pendingOf(culprit: PublicKey): number {
    let count = 0;
    for (const { verdict } of this.#pending.values()) if (verdict.culprit === culprit) count++;
    return count;
  }

  get #strangerCount(): number {
    let count = 0;
    for (const { verdict } of this.#pending.values()) if (verdict.author === undefined) count++;
    return count;
  }

  /** This host's place in the line of those who report a misdeed, 0 … n−1. */
  #rankFor(culprit: Author | undefined): number {
    const n = this.#court.network.writers.length;
    const rank = (this.#self - (culprit ?? 0) - 1 + n) % n;
    assert(rank >= 0 && rank < n, "every reporter has a place in the line");
    return rank;
  }

  #record(culprit: PublicKey): ConvictionRecord | undefined {
    const stored = this.#get(stateKeys.conviction(culprit));
    const record = stored === undefined ? undefined : decodeConviction(stored);
    return record?.ok ? record.value : undefined;
  }

  #hasEnough(culprit: PublicKey): boolean {
    return (this.#record(culprit)?.count ?? 0) >= limits.evidencePerHostMax;
  }

  onConvicted({ offence }: Conviction): void {
    if (this.#pending.delete(offence)) this.#isDirty = true;
  }

  /** Returns the proofs to submit now, as many as fit one payload. */
  due(atMs: number): Segment | undefined {
    let due: { readonly segment: Segment; readonly chosen: readonly Pending[] } | undefined;
    // Short ones first: one proof convicts, and a cheater that signs long messages must not delay the others' proofs.
    const byLength = [...this.#pending].sort(
      ([, a], [, b]) => a.verdict.wire.length - b.verdict.wire.length,
    );
    for (const [offence, pending] of byLength) {
      if (atMs < this.#turnMs(pending) || this.#isNeedless(offence, pending)) continue;
      const chosen = [...(due?.chosen ?? []), pending];
      const wires = chosen.map(({ verdict }) => verdict.wire);
      const segment = segmentOf(messageKinds.evidence, wires);
      if (!fitsPayload(segment)) break;
      due = { segment, chosen };
      pending.submittedMs = atMs;
      const isAllowed =
        pending.verdict.author !== undefined || this.#strangers.take("stranger", atMs);
      assert(isAllowed, "a proof waits for its turn");
      if (chosen.length === limits.evidencePerHostMax) break;
    }
    if (due !== undefined) this.#nextMs = atMs + apartMs;
    return due?.segment;
  }

  /** Drops a proof if the order has taken enough against its culprit. Returns whether it did. */
  #isNeedless(offence: string, { verdict }: Pending): boolean {
    if (!this.#hasEnough(verdict.culprit)) return false;
    this.#pending.delete(offence);
    this.#isDirty = true;
    return true;
  }

  /** When a proof may be submitted next; never if it is too long for the order. */
  #turnMs(pending: Pending): number {
    const { verdict, submittedMs, fromMs } = pending;
    if (!fitsOrder(verdict.wire)) return Number.POSITIVE_INFINITY;
    const ownMs = submittedMs === undefined ? fromMs : submittedMs + orderedWithinMs;
    const readyMs = verdict.author === undefined ? this.#strangers.readyMs("stranger") : ownMs;
    return Math.max(ownMs, readyMs, this.#nextMs);
  }

  /** When {@link due} has something to submit. */
  get wakeAtMs(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const pending of this.#pending.values())
      earliest = Math.min(earliest, this.#turnMs(pending));
    return earliest;
  }

  /** Returns the write that keeps the proofs over a restart, if they changed. */
  takeKept(): ReadonlyMap<string, Uint8Array> | undefined {
    if (!this.#isDirty) return undefined;
    this.#isDirty = false;
    const wires = this.found.map(({ wire }) => wire).filter(fitsOrder);
    return new Map([[stateKeys.found, encodeFound(wires)]]);
  }
}
