import { type Author, assert, ok, type Result } from "../base/index.ts";
import type { LogRecord, RecordName } from "../consensus/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { AgreementOutput } from "./agreement-output.ts";
import {
  acceptedBatch,
  type Batch,
  follows,
  nextBatch,
  type Request,
  type RequestName,
  requestSigner,
} from "./batch.ts";
import type { Chain, Wanted } from "./chain.ts";
import { isNear, nearMax, type PbftConfig, window } from "./config.ts";
import { isBackdated, isTimely, type TimeRange, timeAfter } from "./network-time.ts";
import type { VerifiedChain } from "./range.ts";
import { Requests } from "./requests.ts";
import { restoreState } from "./restored.ts";
import { primaryOf, View } from "./view.ts";
import { type NewView, verifyNewView } from "./view-change.ts";
import { type ProvenViewChange, ViewChanges } from "./view-changes.ts";
import {
  isHigher,
  type Phase,
  type Slot,
  type Tip,
  tipOf,
  type Vote,
  type VoteCertificate,
  voteBytes,
} from "./vote.ts";
import { type VoteContext, VoteCounter } from "./vote-counter.ts";
import { VoteLog } from "./vote-log.ts";

/**
 * How far beyond the accepted batch a new one may be. A crash can leave a writer a window behind the others, and the
 * batch must still be near for it.
 */
const unacceptedMax = { backup: nearMax - window, primary: nearMax - 2 * window };

/** The dependencies and recovered state with which the agreement starts. */
interface AgreementDeps {
  readonly config: PbftConfig;
  readonly self: Author;
  readonly sign: (message: Uint8Array) => Uint8Array;
  readonly verifier: Verifier;
  readonly records: readonly LogRecord[];
  readonly guard: number;
  readonly mayVote: boolean;
  readonly logsCertificates?: boolean;
}

/**
 * How writers agree on one order (PBFT, OSDI '99, §4). The primary of a view proposes batches (*pre-prepare*), each of
 * which names its predecessor. Every writer votes that the primary proposed a batch (*prepare*) and, after n−f such
 * votes, that it is prepared (*commit*). n−f commit votes accept the batch and all before it. Since batches are
 * chained, a view change needs only the highest prepared batch, and no null requests.
 */
export class Agreement {
  readonly #deps: AgreementDeps;
  readonly #output: AgreementOutput;
  readonly chain: Chain;
  readonly votes: VoteCounter;
  readonly requests: Requests;
  readonly viewChanges: ViewChanges;
  readonly #log: VoteLog;
  #view: View;
  /** The highest prepared batch that this host knows. */
  #tip: Tip;
  /** When the last batch was accepted, by the monotonic clock; infinity before the first. */
  #acceptedMs = Number.POSITIVE_INFINITY;
  /** The last accepted batch in the log, until voting begins. Batches that peers send must not hide an older disk. */
  #acceptedAtStart: number | undefined;
  /** The last accepted batch when the state was last logged. */
  #loggedIndex = Number.NEGATIVE_INFINITY;
  /** Whether this host may vote: not while it has forgotten its votes, nor in a group that it has left. */
  mayVote: boolean;
  /** Last view with votes that this host may have forgotten; `undefined` if it forgot none, or cannot tell yet. */
  forgotten: { readonly view: number } | undefined;
  /** Batches up to this index are proposed even without payload. */
  wantedUntil = 0;
  /** The last proposal that this host examined, with the clocks at the first look. Its requests may arrive later. */
  #examined: { readonly digest: Batch["digest"]; readonly time: TimeRange } | undefined;

  constructor(deps: AgreementDeps, output: AgreementOutput) {
    const { config, self, records } = deps;
    this.#deps = deps;
    this.#output = output;
    this.mayVote = deps.mayVote;
    const restored = restoreState(records, config);
    this.#log = new VoteLog(output, { guard: deps.guard, names: restored.names });
    this.viewChanges = new ViewChanges(config, deps.verifier);
    this.chain = restored.chain;
    this.#acceptedAtStart = restored.chain.accepted.index;
    this.votes = new VoteCounter(deps, output);
    const createRequest = requestSigner(config, self, deps.sign);
    this.requests = new Requests({
      self,
      ordered: restored.chain.accepted.ordered,
      make: createRequest,
    });
    this.#tip = restored.state.tip;
    this.#view = View.restored(restored);
    for (const vote of restored.state.votes) this.votes.ballots.add(vote);
    this.votes.committed = restored.committed;
  }

  get view(): number {
    return this.#view.number;
  }
  get isActive(): boolean {
    return this.#view.isActive;
  }
  get newView(): NewView | undefined {
    return this.#view.newView;
  }
  get tip(): Tip {
    return this.#tip;
  }
  get primary(): Author {
    return primaryOf(this.#view.number, this.#deps.config.keys.length);
  }
  get #isPrimary(): boolean {
    return this.primary === this.#deps.self;
  }

  /** This host's view-change message, until the new view starts. */
  get pendingViewChange(): ProvenViewChange | undefined {
    return this.#view.isActive ? undefined : this.viewChanges.get(this.#deps.self);
  }

  /** Whether this host remembers its vote for a slot, or need not, because it has left that view or batch behind. */
  remembersVote(slot: Slot): boolean {
    if (slot.view !== this.view) return slot.view < this.view;
    const accepted = this.#acceptedAtStart ?? this.chain.accepted.index;
    return slot.index <= accepted || this.votes.ballots.get(this.#deps.self, slot) !== undefined;
  }

  /** This host's votes in the current view for batches in flight. */
  get ownVotes(): readonly Vote[] {
    const { accepted } = this.chain;
    return [...this.votes.ballots.votesBy(this.#deps.self)].filter(
      ({ index, view }) => index > accepted.index && view === this.#view.number,
    );
  }

  /** The primary's proposals in flight, each with its vote. */
  get proposals(): readonly { readonly batch: Batch; readonly vote: Vote }[] {
    return this.#view.proposals(this.votes.ballots, this.#deps.config.keys.length);
  }

  readonly #find = (name: RequestName): Request | undefined => this.requests.find(name);

  /** Processes a proposal (pre-prepare). Error codes: BAD_SIGNATURE, NOT_PRIMARY. */
  onProposal(batch: Batch, vote: Vote): Result<undefined> {
    const result = this.votes.onProposal(batch, vote, this.#voteContext);
    // Votes that are ignored are not verified either.
    const isSigned = this.votes.ballots.get(vote.author, vote)?.digest === batch.digest;
    if (!result.ok || !isSigned || !isNear(batch.index, this.chain.accepted.index)) return result;
    if (vote.view === this.#view.number && this.#view.isActive)
      this.#view.keepProposal(batch, this.chain);
    return result;
  }

  /** Processes a vote. Error codes: BAD_SIGNATURE. */
  onVote(vote: Vote): Result<undefined> {
    return this.votes.onVote(vote, this.#voteContext);
  }

  /** Processes a certificate. Error codes: NO_QUORUM. */
  onCertificate(certificate: VoteCertificate): Result<undefined> {
    return this.votes.onCertificate(certificate, this.#voteContext);
  }

  get #voteContext(): VoteContext {
    return { view: this.#view, accepted: this.chain.accepted.index, minView: this.#tip.view };
  }
  /** Processes a view-change message. Error codes: those of {@link ViewChanges.add}. */
  onViewChange(change: ProvenViewChange): Result<unknown> {
    // An own view change that a peer replays would count as sent.
    if (change.view < this.#view.number || change.author === this.#deps.self) return ok(undefined);
    return this.viewChanges.add(change);
  }

  /** Enters a view with a peer's new-view message, unless that is outdated. Error codes: NOT_JUSTIFIED, NO_QUORUM. */
  onNewView(newView: NewView, from: Author): Result<undefined> {
    const { config, verifier, self } = this.#deps;
    const primary = primaryOf(newView.view, config.keys.length);
    // A primary starts its own view.
    if (primary === self && this.mayVote) return ok(undefined);
    if (!this.#view.acceptsNewView(newView, from === primary)) return ok(undefined);
    const base = verifyNewView(newView, config, verifier);
    if (!base.ok) return base;
    this.#enter(newView, base.value);
    this.#view.isBaseFinal ||= from === primary;
    return ok(undefined);
  }

  /** Accepts verified batches that a peer sent. */
  onChain({ batches, certificate }: VerifiedChain, nowMs: number): void {
    assert(batches.length > 0, "a response without batches is ignored");
    if (certificate !== undefined) this.#logCertificate(certificate);
    for (const { proposal, requests } of batches) this.#acceptOne(proposal, requests, nowMs);
    if (certificate === undefined) return;
    assert(certificate.index >= this.chain.accepted.index, "a certificate covers its batches");
    this.#raiseTip(tipOf(certificate));
    this.#logState();
    // A peer may leave out the last batches. This host then fetches them, since it could not prove the others without.
    this.votes.storeCertificate(certificate, this.#view);
    this.#output.certified(certificate);
  }

  /** Call it before the batches are logged: a torn write must not leave them without their proof. */
  #logCertificate(certificate: VoteCertificate): void {
    if (this.#deps.logsCertificates === true)
      this.#log.certified(certificate, this.chain.accepted.index);
  }

  /** Does everything that is possible now. The time of a proposal may lie outside `time` by `slackMs`. */
  advance(clock: {
    readonly nowMs: number;
    readonly time: TimeRange;
    readonly slackMs: number;
  }): void {
    const steps = [
      () => this.#sendRequest(clock.nowMs),
      () => this.#startView(),
      () => this.#propose(clock),
      () => this.#prepare(clock),
      () => this.#repeatBase(),
      () => this.#commit(),
      () => this.#accept(clock.nowMs),
    ];
    while (steps.some((step) => step()));
    this.chain.retain([this.#tip, ...this.wanted.certified, ...this.#view.proposed.values()]);
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const { pendingViewChange: viewChange, forgotten } = this;
    assert(!isHigher(this.#view.base, this.#tip), "a view builds on no higher batch than the tip");
    assert(
      viewChange === undefined || viewChange.view >= this.view,
      "a host leaves for its own view",
    );
    assert(forgotten === undefined || !this.mayVote, "a host that forgot its votes casts none");
  }

  #sendRequest(nowMs: number): boolean {
    const request = this.requests.next(nowMs);
    if (request !== undefined) this.#output.request(request);
    return request !== undefined;
  }

  #lastBatch(): Batch | undefined {
    return this.#view.last(
      this.chain,
      (slot) => this.votes.ballots.get(this.#deps.self, slot) !== undefined,
    );
  }

  #propose(clock: Parameters<Agreement["advance"]>[0]): boolean {
    if (!this.#isPrimary || !this.#view.isActive || !this.mayVote) return false;
    const last = this.#lastBatch();
    if (last === undefined || !this.#mayPrepare(last.index + 1)) return false;
    // A peer may show a vote that this host lost with the end of its log.
    const slot = { phase: "prepare", view: this.view, index: last.index + 1 } as const;
    if (this.votes.ballots.get(this.#deps.self, slot) !== undefined) return false;
    const inFlight = last.index - this.chain.accepted.index;
    const requests = this.requests.following(last);
    const isWanted = last.index < Math.max(this.wantedUntil, this.#view.base.index);
    // Up to two batches are in flight, and more only if there is a lot of payload.
    const isWorthBatch =
      inFlight < 2 || requests.reduce((sum, { wire }) => sum + wire.length, 0) > 65_536;
    if (!isWanted && (requests.length === 0 || !isWorthBatch)) return false;
    const sinceMs = clock.nowMs - this.#acceptedMs;
    const tsMs = timeAfter(last, this.chain.accepted, { ...clock, sinceMs });
    const batch = nextBatch(last, requests, tsMs);
    this.#view.keepProposal(batch, this.chain, this.#find);
    this.#logBatch(batch);
    this.#output.propose(batch, this.#cast("prepare", batch));
    return true;
  }

  /** Whether this host may propose a new batch, or vote for one. */
  #mayPrepare(index: number): boolean {
    const accepted = this.chain.accepted.index;
    // A primary of release 0.3.0 never repeats its base, and may go up to `nearMax`.
    const asBackup = this.#deps.logsCertificates === true ? unacceptedMax.backup : nearMax;
    const most = this.#isPrimary ? unacceptedMax.primary : asBackup;
    return index <= accepted + most && this.#view.isInWindow(index, accepted);
  }

  /** Votes for the next proposal, if it is valid and complete. */
  #prepare({ time, slackMs }: Parameters<Agreement["advance"]>[0]): boolean {
    if (!this.#view.isActive || !this.mayVote || this.#isPrimary) return false;
    const last = this.#lastBatch();
    const batch = last && this.#view.proposed.get(last.index + 1);
    if (last === undefined || batch === undefined) return false;
    if (!this.#mayPrepare(batch.index)) return false;
    if (!isTimely(batch, last, { time, slackMs })) return false;
    if (this.#examined?.digest !== batch.digest) this.#examined = { digest: batch.digest, time };
    if (isBackdated(batch, this.#examined.time)) return false;
    if (!follows(batch, last) || !this.chain.isNext(batch, this.#find)) return false;
    this.#logBatch(batch);
    this.#output.vote(this.#cast("prepare", batch));
    return true;
  }

  /**
   * Proposes the base itself, or votes for that proposal. Each failed view may prepare one more batch; a primary does
   * this once no further one is allowed.
   */
  #repeatBase(): boolean {
    const { base, isActive, number: view } = this.#view;
    const accepted = this.chain.accepted.index;
    if (!isActive || !this.mayVote || !isNear(base.index, accepted)) return false;
    const isDue = this.#isPrimary
      ? !this.#mayPrepare(base.index + 1)
      : this.#view.proposed.get(base.index)?.digest === base.digest;
    const slot = { phase: "prepare", view, index: base.index } as const;
    if (!isDue || this.votes.ballots.get(this.#deps.self, slot) !== undefined) return false;
    const batch = this.chain.batch(base.digest);
    if (batch === undefined || this.chain.missingFor(base, this.#find).length > 0) return false;
    this.#view.keepProposal(batch, this.chain);
    this.#logBatch(batch);
    const vote = this.#cast("prepare", batch);
    if (this.#isPrimary) this.#output.propose(batch, vote);
    else this.#output.vote(vote);
    return true;
  }

  #cast(phase: Phase, batch: Pick<Batch, "index" | "digest">): Vote {
    const { config, self, sign } = this.#deps;
    assert(this.mayVote && this.#view.isActive, "a host votes only in an active view");
    assert(batch.index > this.chain.accepted.index, "no writer votes for an accepted batch");
    assert(this.#log.has(batch), "a batch is logged before its vote");
    const point = { phase, view: this.#view.number, index: batch.index, digest: batch.digest };
    const earlier = this.votes.ballots.get(self, point);
    assert(earlier === undefined || earlier.digest === point.digest, "a writer votes once a slot");
    assert(phase === "prepare" || !isHigher(point, this.#tip), "a commit vote locks its batch");
    const vote = { ...point, author: self, signature: sign(voteBytes(config, point)) };
    this.votes.ballots.add(vote);
    this.#view.isBaseFinal = true;
    this.#logState();
    const certificate = this.votes.ballots.certificate(vote);
    if (certificate !== undefined) this.votes.storeCertificate(certificate, this.#view);
    return vote;
  }

  #logBatch(batch: Batch): void {
    this.#log.proposed(batch, this.chain.requestsOf(batch));
  }

  #logState(): void {
    const { number: view, isActive, newView } = this.#view;
    const state = { view, isActive, newView, tip: this.#tip, votes: this.ownVotes };
    this.#loggedIndex = this.chain.accepted.index;
    this.#log.viewState(state, this.#loggedIndex);
  }

  /** Casts the commit vote for a prepared batch, once it and its predecessors are complete. */
  #commit(): boolean {
    if (!this.#view.isActive || !this.mayVote) return false;
    for (const [index, certificate] of this.#view.prepared) {
      const slot = { phase: "commit", view: this.#view.number, index } as const;
      if (
        !isNear(index, this.chain.accepted.index) ||
        this.votes.ballots.get(this.#deps.self, slot) !== undefined
      )
        continue;
      if (this.chain.missingFor(certificate, this.#find).length > 0) continue;
      assert(certificate.phase === "prepare", "a commit vote follows prepare votes");
      assert(certificate.view === this.#view.number, "a quorum prepared the batch in this view");
      this.#raiseTip(tipOf(certificate));
      for (const batch of this.chain.pathTo(certificate)) this.#logBatch(batch);
      this.#output.vote(this.#cast("commit", certificate));
      return true;
    }
    return false;
  }

  /** Adopts a tip that a peer has proven. */
  adoptTip(tip: Tip): void {
    if (tip.certificate !== undefined) this.votes.compare(tip.certificate);
    if (isNear(tip.index, this.chain.accepted.index)) this.#raiseTip(tip);
  }

  #raiseTip(tip: Tip): void {
    assert(tip.certificate !== undefined || !isHigher(tip, this.#tip), "a higher tip is proven");
    if (isHigher(tip, this.#tip)) this.#tip = tip;
  }

  #accept(nowMs: number): boolean {
    const certificate = this.votes.committed;
    if (certificate === undefined) return false;
    const known = this.chain.acceptedAt(certificate.index);
    if (known !== undefined && known !== certificate.digest)
      this.#output.violation(`quorums accepted two different batches ${certificate.index}`);
    if (
      certificate.index <= this.chain.accepted.index ||
      this.chain.missingFor(certificate, this.#find).length > 0
    )
      return false;
    this.#logCertificate(certificate);
    for (const batch of this.chain.pathTo(certificate))
      this.#acceptOne(batch, this.chain.requestsOf(batch), nowMs);
    assert(this.chain.accepted.digest === certificate.digest, "a certified batch is accepted");
    this.#raiseTip(tipOf(certificate));
    this.#output.certified(certificate);
    return true;
  }

  #acceptOne(batch: Batch, requests: readonly Request[], nowMs: number): void {
    this.#log.accepted(batch, requests);
    const { tickets, renumbered } = this.requests.order(batch, requests, nowMs);
    this.chain.accept(batch);
    this.#acceptedMs = nowMs;
    this.#view.forget(batch.index);
    // A restart reads only the end of the log, and a host that waits for a view casts no vote that would log its state.
    if (batch.index >= this.#loggedIndex + window) this.#logState();
    this.#output.accept(acceptedBatch(batch, requests, tickets));
    for (const request of renumbered) this.#output.request(request);
  }

  /** Enables voting. */
  enableVoting(): void {
    assert(this.forgotten === undefined, "a host that forgot its votes casts none");
    this.mayVote = true;
    this.#acceptedAtStart = undefined;
    if (this.#view.isActive || this.pendingViewChange !== undefined) return;
    // Peers may have lost the view change from before the restart.
    const { certificate, ...change } = this.#signViewChange(this.#view.number);
    this.#output.viewChange(change, certificate);
  }

  /** Signs nothing more: this host has left the group. */
  leaveGroup(): void {
    this.mayVote = false;
    this.forgotten = undefined;
    this.requests.close();
  }

  /** Whether this host can leave its view: it votes, or declares that it forgot its votes. */
  get mayChangeView(): boolean {
    return this.mayVote || this.forgotten !== undefined;
  }

  /** Starts a view change to a later view. From then on, this host votes in no earlier one. */
  startViewChange(targetView: number): void {
    assert(targetView > this.#view.number, "a host leaves for later views only");
    const view = Math.max(targetView, (this.forgotten?.view ?? -1) + 1);
    if (view <= this.#view.number || !this.mayChangeView) return;
    this.#view = new View({ view, isActive: false, newView: undefined, base: this.#view.base });
    const { certificate, ...change } = this.#signViewChange(view);
    this.#logState();
    this.#output.viewChange(change, certificate);
  }

  #signViewChange(view: number): ProvenViewChange {
    return this.viewChanges.sign({ view, tip: this.#tip, isReturning: true }, this.#deps);
  }

  /** Starts the new view, if this host is its primary and has view-change messages from a quorum. */
  #startView(): boolean {
    if (this.#view.isActive || !this.#isPrimary) return false;
    const justified = this.viewChanges.newView(this.#view.number);
    if (justified === undefined) return false;
    this.#enter(justified.newView, justified.base);
    this.#output.newView(justified.newView);
    return true;
  }

  #enter(newView: NewView, base: Tip): void {
    assert(newView.view >= this.#view.number, "a writer never goes back to an earlier view");
    const isCurrentView = newView.view === this.#view.number && this.#view.isActive;
    assert(!isCurrentView || !this.#view.isBaseFinal, "no writer votes on two bases in one view");
    this.#view = new View({ view: newView.view, isActive: true, newView, base });
    this.#raiseTip(base);
    // What earlier views prepared is accepted with the first batch of this one.
    const isAhead = base.index > this.chain.accepted.index;
    if (isAhead) this.wantedUntil = Math.max(this.wantedUntil, base.index + 1);
    this.#logState();
    this.votes.recount(this.#view);
  }

  get wanted(): Wanted {
    return this.#view.wanted(this.chain, this.votes.committed);
  }

  /** Names of all records that this host lacks. */
  get missing(): readonly RecordName[] {
    return this.chain.missing(this.wanted, this.#find);
  }
}
