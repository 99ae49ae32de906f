import {
  type EvidenceContext,
  evidenceId,
  fitsOrder,
  judgeForOrder,
  type Verdict,
} from "../accountability/index.ts";
import {
  type Author,
  assert,
  BoundedMap,
  BoundedSet,
  type Digest,
  fail,
  KeyedRateLimiter,
  limits,
  type PublicKey,
  type Result,
} from "../base/index.ts";
import { fitsPayload, type Segment, segmentOf } from "../consensus/index.ts";
import {
  type Conviction,
  isProvenEnough,
  messageKinds,
  offenceKey,
  readConviction,
  stateKeys,
} from "../mirror/index.ts";
import { decodeSavedEvidence, encodeSavedEvidence } from "./saved-evidence.ts";

/** Shortest time between two submissions, milliseconds. A new one replaces the last one if no block carries it yet. */
const submitEveryMs = 500;
/** A proof that is not ordered within this time is submitted again, milliseconds. */
const orderedWithinMs = 10_000;
/**
 * Delay for each writer that is ranked earlier, milliseconds. All detect an offence at once, and one proof is enough.
 */
const reporterStepMs = 400;
/**
 * Rate limit for submitting proofs against non-writers: a burst of a few, then one every `everyMs` milliseconds. So a
 * flood of proofs against made-up hosts takes hours, not minutes, to evict real ones.
 */
const nonWriterRate = { everyMs: 10_000, burst: 4 };
/** Cached verdicts, so that a repeated proof costs no signature check. */
const verdictsMax = 1024;
/** Offences that are remembered for each writer. The oldest are evicted. */
const offencesMax = 1024;
/** Longest proof whose verdict is cached, in bytes. */
const cachedProofBytesMax = 16_384;

/** A proof that is not ordered yet. */
interface PendingProof {
  readonly verdict: Verdict;
  /** The earliest time at which it may be submitted. */
  readonly fromMs: number;
  submittedMs: number | undefined;
}

/**
 * Proofs of misbehaviour that this host has and that may not be ordered yet. For each writer, they are bounded by the
 * number that execution accepts. Anybody can make up hosts that are not writers. So each writer submits only those
 * proofs against non-writers that it found itself or got from a client, and a Byzantine writer uses up only its own
 * quota.
 */
export class PendingEvidence {
  readonly #self: Author;
  readonly #context: Required<EvidenceContext>;
  readonly #get: (key: string) => Uint8Array | undefined;
  /**
   * Offence → its unordered proof. Bound: `evidencePerHostMax` per writer, `pendingReaderProofsMax` for non-writers.
   * Ordering removes a proof; one that is too long to be ordered stays.
   */
  readonly #pending = new Map<string, PendingProof>();
  /** Writer → its offences that this host has seen. Bound: one set per writer. */
  readonly #offences = new Map<PublicKey, BoundedSet<string>>();
  readonly #nonWriterLimit = new KeyedRateLimiter<"non-writer">(nonWriterRate);
  /** Evidence id → verdict, for proofs of up to `cachedProofBytesMax`. */
  readonly #verdicts = new BoundedMap<Digest, Result<Verdict>>(verdictsMax, "oldest");
  #isDirty = false;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(options: {
    readonly self: Author;
    readonly context: Required<EvidenceContext>;
    readonly get: (key: string) => Uint8Array | undefined;
  }) {
    assert(options.self < options.context.network.writers.length, "a reporter is in the committee");
    this.#self = options.self;
    this.#context = options.context;
    this.#get = options.get;
  }

  #assertInvariants(): void {
    const n = this.#context.network.writers.length;
    const max = n * limits.evidencePerHostMax + limits.pendingReaderProofsMax;
    assert(this.#pending.size <= max, "pending proofs are bounded for each offender");
    assert(this.#offences.size <= n, "offences are remembered only for writers");
  }

  /** Proofs that an earlier run of this host saved because they were not ordered. */
  get saved(): readonly Uint8Array[] {
    return decodeSavedEvidence(this.#get(stateKeys.foundEvidence));
  }

  /** Proofs that are not ordered yet. */
  get verdicts(): readonly Verdict[] {
    return [...this.#pending.values()].map(({ verdict }) => verdict);
  }

  /**
   * Verifies a proof, and keeps it if its offence is new. `isFromPeer`: another writer sent it. Error codes: those of {@link
   * judgeForOrder}, and TOO_MANY_STRANGERS if too many proofs against non-writers are pending.
   */
  add(
    wire: Uint8Array,
    origin: { readonly isFromPeer: boolean; readonly atMs: number },
  ): Result<{ readonly verdict: Verdict; readonly isNew: boolean }> {
    const judged = this.#judge(wire);
    if (!judged.ok) return judged;
    const verdict = judged.value;
    assert(verdict.group === this.#context.network.group, "a verdict counts in this network");
    const isNonWriter = verdict.author === undefined;
    if ((isNonWriter && origin.isFromPeer) || !this.#isNew(verdict))
      return { ok: true, value: { verdict, isNew: false } };
    if (isNonWriter && this.#nonWriterCount >= limits.pendingReaderProofsMax)
      return fail(
        "TOO_MANY_STRANGERS",
        "too many proofs against non-writers are waiting to be ordered; retry later",
      );
    const fromMs = origin.atMs + reporterStepMs * this.#rankFor(verdict.author);
    this.#pending.set(verdict.offence, { verdict, fromMs, submittedMs: undefined });
    this.#isDirty = true;
    this.#assertInvariants();
    return { ok: true, value: { verdict, isNew: true } };
  }

  /** Whether a proof against a non-writer is needed, and not kept. After {@link add}, that means that it was refused. */
  lacks(verdict: Verdict): boolean {
    return verdict.author === undefined && this.#isNew(verdict);
  }

  #judge(wire: Uint8Array): Result<Verdict> {
    const id = evidenceId(wire);
    const cached = this.#verdicts.get(id);
    if (cached !== undefined) return cached;
    const judged = judgeForOrder(wire, this.#context);
    // The verdict on a long proof is not cached: verifying it again costs little more than its hash.
    if (wire.length <= cachedProofBytesMax) this.#verdicts.set(id, judged);
    return judged;
  }

  /** Records an offence of a writer. Returns whether it is new; a pardoned one stays known. */
  #isFirst({ culprit, author, offence }: Verdict): boolean {
    if (author === undefined) return true;
    const offences = this.#offences.get(culprit) ?? new BoundedSet<string>(offencesMax, "oldest");
    if (offences.has(offence)) return false;
    offences.add(offence);
    this.#offences.set(culprit, offences);
    return true;
  }

  /** Whether an offence is new to this host, and execution would still accept a proof of it. */
  #isNew(verdict: Verdict): boolean {
    const { offence, culprit, author, wire } = verdict;
    // A proof that is too long to be ordered stays, so it must leave room for those that can be.
    const pendingMax = fitsOrder(wire) ? limits.evidencePerHostMax : 1;
    if (author !== undefined && this.#pendingCount(culprit) >= pendingMax) return false;
    if (this.#pending.has(offence) || !this.#isFirst(verdict)) return false;
    return this.#get(offenceKey(offence)) === undefined && !this.#hasEnough(verdict);
  }

  #pendingCount(culprit: PublicKey): number {
    let count = 0;
    for (const { verdict } of this.#pending.values()) if (verdict.culprit === culprit) count++;
    return count;
  }

  get #nonWriterCount(): number {
    let count = 0;
    for (const { verdict } of this.#pending.values()) if (verdict.author === undefined) count++;
    return count;
  }

  /** This host's rank among the writers that report an offence, 0 … n−1. */
  #rankFor(culprit: Author | undefined): number {
    const n = this.#context.network.writers.length;
    const rank = (this.#self - (culprit ?? 0) - 1 + n) % n;
    assert(rank >= 0 && rank < n, "every reporter has a rank");
    return rank;
  }

  #hasEnough({ culprit, author }: Pick<Verdict, "culprit" | "author">): boolean {
    const record = readConviction(culprit, { get: this.#get });
    return record !== undefined && isProvenEnough(record, author, this.#context.ordered);
  }

  onConvicted({ offence, culprit, author, misbehaviourCode }: Conviction): void {
    // A proof that execution ignores now would convict the host again after its pardon.
    const record = { count: 1, pardon: "", misbehaviourCode };
    const isEnough = isProvenEnough(record, author, this.#context.ordered);
    for (const [other, { verdict }] of this.#pending) {
      if (other !== offence && !(isEnough && verdict.culprit === culprit)) continue;
      this.#pending.delete(other);
      this.#isDirty = true;
    }
  }

  /** Returns the proofs to submit now, as many as fit one payload. */
  due(atMs: number): Segment | undefined {
    let due: { readonly segment: Segment; readonly chosen: readonly PendingProof[] } | undefined;
    // Short ones first: one proof convicts, and an offender that signs long messages must not delay proofs against
    // others. Anybody can make short proofs against non-writers, so those follow in the order of their arrival.
    const rank = ({ verdict }: PendingProof): number =>
      verdict.author === undefined ? Number.MAX_SAFE_INTEGER : verdict.wire.length;
    const queue = [...this.#pending].sort(([, a], [, b]) => rank(a) - rank(b));
    for (const [offence, pending] of queue) {
      if (atMs < this.#nextSubmitMs(pending) || this.#dropIfRedundant(offence, pending)) continue;
      const chosen = [...(due?.chosen ?? []), pending];
      const wires = chosen.map(({ verdict }) => verdict.wire);
      const segment = segmentOf(messageKinds.evidence, wires);
      if (!fitsPayload(segment)) break;
      due = { segment, chosen };
      pending.submittedMs = atMs;
      const isAllowed =
        pending.verdict.author !== undefined || this.#nonWriterLimit.take("non-writer", atMs);
      assert(isAllowed, "a proof respects the rate limit");
      if (chosen.length === limits.evidencePerHostMax) break;
    }
    if (due !== undefined) this.#nextMs = atMs + submitEveryMs;
    return due?.segment;
  }

  /** Drops a proof if enough proofs against its offender are ordered. Returns whether it did. */
  #dropIfRedundant(offence: string, { verdict }: PendingProof): boolean {
    if (!this.#hasEnough(verdict)) return false;
    this.#pending.delete(offence);
    this.#isDirty = true;
    return true;
  }

  /** When a proof may be submitted next; never if it is too long to be ordered. */
  #nextSubmitMs(pending: PendingProof): number {
    const { verdict, submittedMs, fromMs } = pending;
    if (!fitsOrder(verdict.wire)) return Number.POSITIVE_INFINITY;
    const ownMs = submittedMs === undefined ? fromMs : submittedMs + orderedWithinMs;
    const readyMs =
      verdict.author === undefined ? this.#nonWriterLimit.readyMs("non-writer") : ownMs;
    return Math.max(ownMs, readyMs, this.#nextMs);
  }

  /** When {@link due} has something to submit. */
  get wakeAtMs(): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const pending of this.#pending.values())
      earliest = Math.min(earliest, this.#nextSubmitMs(pending));
    return earliest;
  }

  /** Returns the write that saves the proofs across a restart, if they changed. */
  takeWrites(): ReadonlyMap<string, Uint8Array> | undefined {
    if (!this.#isDirty) return undefined;
    this.#isDirty = false;
    const wires = this.verdicts.map(({ wire }) => wire).filter(fitsOrder);
    return new Map([[stateKeys.foundEvidence, encodeSavedEvidence(wires)]]);
  }
}
