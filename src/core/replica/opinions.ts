import { type Author, assert, ok, type Result } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import { type Segment, segmentOf } from "../consensus/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { messageKinds } from "../mirror/index.ts";
import {
  type DetectorChoice,
  matrixKey,
  type Opinion,
  type OpinionMatrix,
  PeerMonitor,
  type Reason,
  readStatement,
  type SignedStatement,
  type Statement,
  signStatement,
} from "../opinion/index.ts";

/** This host's current opinion on another writer. The last statement that it signed may be older. */
export interface OpinionView {
  readonly about: Author;
  readonly opinion: Opinion;
  readonly reason: Reason;
}

export interface OpinionOptions {
  readonly network: Network;
  readonly author: Author;
  /** Signs with the node key, which also identifies the host on its links. */
  readonly hostSigner: Pick<Signer, "sign">;
  readonly verifier: Verifier;
  readonly detector: DetectorChoice;
  /** Whether this host publishes its opinions at all. */
  readonly isPublishing: boolean;
  /** The opinions ordered so far. */
  readonly matrix: OpinionMatrix;
}

/** Shortest time between two statements about one writer, milliseconds. */
const statementEveryMs = 1000;
/**
 * A detector's opinion is published once it has lasted this long, milliseconds, so that brief delays cause no
 * statement.
 */
const settledMs = 2000;
/** A statement that is not ordered within this time is submitted again, milliseconds. */
const orderedWithinMs = 10_000;
/** A statement that is not ordered within this time is sent to peers directly, milliseconds. */
const sendDirectlyAfterMs = 2000;
/** Interval at which peers are sent opinions directly while ordering stalls, milliseconds. */
const stalledSendEveryMs = 5000;

/** Statements that were submitted together. */
interface OpenSubmission {
  /** Serials of those that are not ordered yet. */
  readonly serials: Set<number>;
  readonly sinceMs: number;
  readonly signed: readonly SignedStatement[];
  /** Whether they were sent to peers directly. */
  isSentDirectly: boolean;
}

/**
 * This host's opinions on the other writers, the statements that it signs of them, and the statements that peers sent
 * it.
 */
export class Opinions {
  readonly #options: OpinionOptions;
  /** Bound: one per other writer. */
  readonly #others: readonly Author[];
  readonly monitor: PeerMonitor;
  /**
   * Newest statements that peers sent directly, by {@link matrixKey}. Nothing newer is known while ordering stalls.
   * Bound: one statement per pair of writers; a newer one replaces it.
   */
  readonly #received = new Map<string, SignedStatement>();
  /** Writer → the opinion on it that was submitted last, and when. Bound: one per writer. */
  readonly #submitted = new Map<Author, { readonly opinion: Opinion; readonly atMs: number }>();
  /** Writer → the current opinion on it, and since when. Bound: one per writer. */
  readonly #current = new Map<Author, { readonly opinion: Opinion; readonly atMs: number }>();
  #open: OpenSubmission | undefined;
  #serial = 0;
  #stalledSentMs = 0;
  /** Writers for which the last statement sent directly to peers was not "ok". Bound: one per writer. */
  readonly #reportedNotOk = new Set<Author>();

  constructor(options: OpinionOptions, atMs: number) {
    const { network, author, detector } = options;
    this.#options = options;
    this.#others = network.writers.map(({ index }) => index).filter((index) => index !== author);
    const { length } = this.#others;
    assert(length === network.writers.length - 1, "a writer has an opinion on all others");
    this.monitor = new PeerMonitor({ others: this.#others, choice: detector, atMs });
    for (const statement of options.matrix.values())
      if (statement.by === author) this.#remember(statement);
  }

  #assertInvariants(): void {
    const { length: others } = this.#others;
    const open = this.#open;
    assert(
      open === undefined || open.serials.size > 0,
      "an open submission has a statement to be ordered",
    );
    assert((open?.serials.size ?? 0) <= others, "one submission has one statement on each");
    assert(this.#submitted.size <= others, "statements are about other writers");
    assert(this.#current.size <= others, "opinions are about other writers");
    assert(this.#reportedNotOk.size <= others, "reports are about other writers");
    assert(this.#received.size <= others * (others + 1), "one statement of each pair is kept");
  }

  #remember({ about, opinion, serial }: Statement): void {
    this.#submitted.set(about, { opinion, atMs: Number.NEGATIVE_INFINITY });
    this.#serial = Math.max(this.#serial, serial);
  }

  /**
   * Current opinions on other writers, for display; none on those that have not responded since this host started.
   * `offsetMs` converts the detector's clock to POSIX time.
   */
  views(offsetMs: number): readonly OpinionView[] {
    const known = this.#others.filter((about) => this.monitor.hasOpinionOn(about));
    return known.map((about) => this.view(about, offsetMs));
  }

  view(about: Author, offsetMs: number): OpinionView {
    return {
      about,
      opinion: this.monitor.opinionOn(about),
      reason: this.monitor.reasonFor(about, offsetMs),
    };
  }

  /**
   * The newest statements that these writers sent directly. Omit unreachable writers: their opinions may have changed.
   */
  receivedFrom(authors: ReadonlySet<Author>): readonly SignedStatement[] {
    return [...this.#received.values()].filter(({ statement }) => authors.has(statement.by));
  }

  /** The statements submitted last, if some are not ordered yet: a peer that connects should know them. */
  get open(): readonly SignedStatement[] {
    return this.#open?.signed ?? [];
  }

  /** Current opinions on all other writers, signed: the justification for a split. */
  signedNow(nowMs: number, offsetMs: number): readonly SignedStatement[] {
    return this.#others.map((about) => this.#sign(about, nowMs, offsetMs));
  }

  /** Handles a statement that a peer sent directly. Error codes: those of {@link readStatement}. */
  onStatement(wire: Uint8Array): Result<void> {
    const read = readStatement(wire, this.#options.network, this.#options.verifier);
    if (!read.ok) return read;
    const { by, about, serial } = read.value.statement;
    const key = matrixKey(by, about);
    if ((this.#received.get(key)?.statement.serial ?? -1) < serial)
      this.#received.set(key, read.value);
    this.#assertInvariants();
    return ok(undefined);
  }

  /** Records since when the current opinion on a writer holds. */
  onChanged(about: Author, atMs: number): void {
    const opinion = this.monitor.opinionOn(about);
    if (this.#current.get(about)?.opinion !== opinion) this.#current.set(about, { opinion, atMs });
    this.#assertInvariants();
  }

  /** Records that a statement was ordered. */
  onOrdered({ by, serial }: Statement): void {
    if (by !== this.#options.author) return;
    this.#serial = Math.max(this.#serial, serial);
    this.#open?.serials.delete(serial);
    if (this.#open?.serials.size === 0) this.#open = undefined;
    this.#assertInvariants();
  }

  /** Returns statements to submit now, where opinions have changed. One submission is in flight at a time. */
  due(atMs: number, nowMs: number): Segment | undefined {
    if (atMs < this.#dueMs(atMs)) return undefined;
    const due = this.#others.filter((about) => atMs >= this.#dueOn(about));
    const signed = due.map((about) => this.#sign(about, nowMs, nowMs - atMs));
    for (const { statement } of signed)
      this.#submitted.set(statement.about, { opinion: statement.opinion, atMs });
    assert(signed.length > 0, "a submission has messages");
    const serials = new Set(signed.map(({ statement }) => statement.serial));
    assert(serials.size === signed.length, "each statement has a serial of its own");
    this.#open = { serials, signed, sinceMs: atMs, isSentDirectly: false };
    this.#assertInvariants();
    return segmentOf(
      messageKinds.opinion,
      signed.map(({ wire }) => wire),
    );
  }

  /** When {@link due} has statements to submit; infinite while no opinion has changed. */
  #dueMs(atMs: number): number {
    if (!this.#options.isPublishing) return Number.POSITIVE_INFINITY;
    const due = Math.min(
      Number.POSITIVE_INFINITY,
      ...this.#others.map((about) => this.#dueOn(about)),
    );
    const openMs = this.#open === undefined ? atMs : this.#open.sinceMs + orderedWithinMs;
    return Math.max(due, openMs);
  }

  /** When a statement on a writer may be submitted; infinite while the last one still matches the current opinion. */
  #dueOn(about: Author): number {
    const submitted = this.#submitted.get(about);
    if (this.monitor.opinionOn(about) === (submitted?.opinion ?? "ok"))
      return Number.POSITIVE_INFINITY;
    const earliestMs = (submitted?.atMs ?? Number.NEGATIVE_INFINITY) + statementEveryMs;
    if (this.monitor.reasonFor(about, 0).code === "operator") return earliestMs;
    return Math.max(earliestMs, (this.#current.get(about)?.atMs ?? earliestMs) + settledMs);
  }

  /**
   * Returns statements for peers, at intervals while ordering stalls: on all writers that are not "ok", and on those
   * that became "ok" since. They are the justification for a split.
   */
  takeStalled(atMs: number, nowMs: number): readonly SignedStatement[] {
    if (atMs < this.#stalledSentMs + stalledSendEveryMs) return [];
    this.#stalledSentMs = atMs;
    const isOk = (about: Author): boolean => this.monitor.opinionOn(about) === "ok";
    const due = this.#others.filter((about) => !isOk(about) || this.#reportedNotOk.has(about));
    for (const about of due) {
      if (isOk(about)) this.#reportedNotOk.delete(about);
      else this.#reportedNotOk.add(about);
    }
    assert(![...this.#reportedNotOk].some(isOk), "a report is retracted once the writer is ok");
    return due.map((about) => this.#sign(about, nowMs, nowMs - atMs));
  }

  /** Returns the statements to send to peers directly, because they were not ordered in time. */
  takeOverdue(atMs: number): readonly SignedStatement[] {
    if (this.#open === undefined || this.#open.isSentDirectly) return [];
    if (atMs < this.#open.sinceMs + sendDirectlyAfterMs) return [];
    this.#open.isSentDirectly = true;
    return this.#open.signed;
  }

  /** Signs the current opinion on a writer. */
  #sign(about: Author, nowMs: number, offsetMs: number): SignedStatement {
    const { network, author, hostSigner } = this.#options;
    assert(about !== author, "a host has no opinion on itself");
    this.#serial = Math.max(this.#serial + 1, nowMs);
    const { opinion, reason } = this.view(about, offsetMs);
    const statement = { by: author, about, opinion, reason, serial: this.#serial };
    return signStatement(network, statement, hostSigner);
  }

  /** When to poll again even if nothing is observed. */
  wakeAtMs(atMs: number): number {
    const sendDirectlyMs =
      this.#open === undefined || this.#open.isSentDirectly
        ? Number.POSITIVE_INFINITY
        : this.#open.sinceMs + sendDirectlyAfterMs;
    const watchMs = this.monitor.wakeAtMs(atMs) ?? Number.POSITIVE_INFINITY;
    return Math.min(watchMs, sendDirectlyMs, this.#dueMs(atMs));
  }
}
