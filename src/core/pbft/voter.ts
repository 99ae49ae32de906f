import type { Author, Digest } from "../base/index.ts";
import type { Pacing } from "../consensus/index.ts";
import {
  type Action,
  applyAction,
  changeRound,
  commit,
  decide,
  initialState,
  justify,
  prepare,
  propose,
  type Received,
  type RoundState,
  roundEnteredBy,
  validProposal,
} from "./agreement.ts";
import type { SignContext, VerifyContext } from "./config.ts";
import type { Dissemination, Needed } from "./dissemination.ts";
import { type Header, leaderOf, nextHeader } from "./header.ts";
import { messageOf, type VoteMessage } from "./messages.ts";
import { type ClockRange, clockRange, isTimely, proposedTime } from "./order-time.ts";
import type { Outbox } from "./outbox.ts";
import type { Peers } from "./peers.ts";
import type { Certified, Proposal } from "./proposal.ts";
import { actionRecord, decidedRecord, requestRecord } from "./records.ts";
import type { Request } from "./request.ts";
import { RoundTimer } from "./round-timer.ts";
import { haveEntered, secondRoundChange, unanimous } from "./seconding.ts";
import { guardBefore, guardOf, type QuorumCertificate } from "./vote.ts";
import type { VoteTable } from "./vote-table.ts";

interface VoterDeps extends SignContext, VerifyContext {
  readonly outbox: Outbox;
  readonly peers: Peers;
  readonly votes: VoteTable;
  readonly requests: Dissemination;
  readonly pacing: Pacing;
  /** The guard's position at the start. */
  readonly guard: number;
  readonly isConvicted: (author: Author) => boolean;
  /** Called after each action, and when a timer starts. */
  readonly onChange: () => void;
}

export const signersOf = (certificate: QuorumCertificate | null): readonly Author[] =>
  certificate?.signatures.map(({ author }) => author) ?? [];

/**
 * Decides when this writer applies the rules of `agreement.ts`: it adds the timeouts, and the conditions on time and on
 * requests. Every action is logged before its message is sent.
 */
export class Voter {
  readonly #deps: VoterDeps;
  readonly #timer: RoundTimer;
  #state: RoundState;
  #guard: number;
  #decidedMs = Number.NEGATIVE_INFINITY;

  constructor(state: RoundState, deps: VoterDeps) {
    this.#deps = deps;
    this.#state = state;
    this.#guard = deps.guard;
    this.#timer = new RoundTimer(deps.config.f, deps.pacing);
    for (const message of this.newest) deps.votes.add(message);
    this.pin(state.prepare?.proposal.header);
  }

  get state(): RoundState {
    return this.#state;
  }

  get leader(): Author {
    return leaderOf(this.#state.last, this.#state.round);
  }

  /** Whether this writer will leave round 0 unless its leader proposes. */
  get isWaiting(): boolean {
    return this.#timer.isRunning && this.#state.round === 0 && this.#state.prepare === undefined;
  }

  /** This writer's newest message of each kind. They replace all that it sent before at this height. */
  get newest(): readonly VoteMessage[] {
    const { roundChange, prepare: prepared, commit: committed } = this.#state;
    return [roundChange, prepared, committed].flatMap((action) =>
      action ? messageOf(action) : [],
    );
  }

  /** The header that the received COMMITs decide. */
  get decision(): Certified | undefined {
    return decide(this.#state, this.#received, this.#deps);
  }

  get #received(): Received {
    return this.#deps.votes.at(this.#state.last.index + 1);
  }

  /** Keeps the requests of this header, besides those of the prepared one. */
  pin(header: Header | undefined): void {
    this.#deps.requests.table.pin(header, this.#state.commit?.prepared.header);
  }

  /**
   * Takes every action that is due. Returns the header whose requests it waits for, if any. `intact`: the writers that
   * the recovering ones second, if any.
   */
  advance(intact: readonly Author[] | undefined): Needed | undefined {
    this.#changeRound();
    const isLeader = this.leader === this.#deps.self;
    const needed = this.#state.prepare ? undefined : isLeader ? this.#propose() : this.#prepare();
    this.#take(commit(this.#state, this.#received, this.#deps));
    this.#startTimer(intact);
    return needed;
  }

  /** Like {@link advance}, for a recovering writer: it only signs what all `intact` writers have signed. */
  second(intact: readonly Author[]): Needed | undefined {
    this.#take(secondRoundChange(this.#state, this.#received, intact, this.#deps));
    const { round } = this.#state;
    const prepared = unanimous(this.#received.prepares, intact, round);
    const needed = prepared === undefined ? undefined : this.#prepare(prepared);
    const committed = unanimous(this.#received.commits, intact, round);
    if (committed !== undefined && committed === this.#state.prepare?.vote.digest)
      this.#take(commit(this.#state, this.#received, this.#deps));
    return needed;
  }

  // ── rounds ──

  /** Follows f+1 writers to a later round, or leaves this one when its time is over. */
  #changeRound(): void {
    const { config, outbox } = this.#deps;
    const { last, round } = this.#state;
    const isOver = outbox.nowMs >= this.#endMs;
    const next = Math.max(roundEnteredBy(config.f + 1, this.#received), isOver ? round + 1 : 0);
    if (next <= round) return;
    const length = Math.min(next - round, config.f + 1);
    const leaders = Array.from({ length }, (_, i) => leaderOf(last, round + i));
    this.#timer.onFailed(leaders, outbox.nowMs);
    this.#take(changeRound(this.#state, next, this.#deps));
  }

  get #endMs(): number {
    const { self, peers, isConvicted } = this.#deps;
    const { leader } = this;
    const isPresent = peers.get(leader)?.isRecovering === false && !isConvicted(leader);
    return this.#timer.endMs({
      isHopeless: (leader !== self && !isPresent) || this.#isDeserted,
    });
  }

  /**
   * Whether writers have left this round without a COMMIT, and the others that are linked are no quorum. Those that have
   * left may have far shorter timeouts, and would wait for this writer's in every round.
   */
  get #isDeserted(): boolean {
    const { config, peers, self } = this.#deps;
    const { round } = this.#state;
    const { roundChanges, commits } = this.#received;
    const hasLeft = (author: Author): boolean =>
      roundChanges.some(({ vote }) => vote.author === author && vote.round > round) &&
      !commits.some((vote) => vote.author === author && vote.round === round);
    const linked = [self, ...peers.linked];
    const left = linked.filter(hasLeft).length;
    return left > 0 && linked.length - left < config.quorum;
  }

  /** A later round begins once a quorum has entered it, so rounds stand still during an outage. */
  #startTimer(intact: readonly Author[] | undefined): void {
    const { config, requests, outbox, onChange } = this.#deps;
    const { round, prepare: prepared } = this.#state;
    // An own request starts no timer: it may still be on this host's uplink. Its recipients start theirs.
    const hasBegun =
      round === 0
        ? this.#orderable.some((request) => requests.isOffered(request))
        : roundEnteredBy(config.quorum, this.#received) >= round ||
          (intact !== undefined && haveEntered(intact, round, this.#received));
    if ((hasBegun || prepared !== undefined) && !this.#timer.isRunning) {
      this.#timer.start(outbox.nowMs);
      onChange();
    }
    outbox.wakeAt(this.#endMs);
  }

  // ── proposals ──

  get #orderable(): readonly Request[] {
    const { requests } = this.#deps;
    return requests.available.filter((request) => requests.isReady(request));
  }

  get #clocks(): ClockRange {
    const { config, outbox, peers } = this.#deps;
    const offsetsMs = peers.ready.map(({ offsetMs }) => offsetMs);
    return clockRange(outbox.wallMs, offsetsMs, config.f);
  }

  #propose(): Needed | undefined {
    const justification = justify(this.#state, this.#received, this.#deps);
    const header = justification && (justification.prepared?.header ?? this.#newHeader());
    if (justification === undefined || header === undefined) return undefined;
    const requests = this.#requestsOf(header);
    if (requests === undefined)
      return { header, sources: signersOf(justification.prepared?.certificate ?? null) };
    this.#logRequests(requests);
    this.#take(propose(this.#state, header, justification, this.#deps));
    return undefined;
  }

  #newHeader(): Header | undefined {
    const { config, outbox, pacing, peers } = this.#deps;
    const { last, round } = this.#state;
    // The first place in a batch passes from writer to writer.
    const turnOf = ({ author }: Request): number => (author + last.index) % config.keys.length;
    const parts = this.#orderable
      .toSorted((a, b) => turnOf(a) - turnOf(b))
      .map(({ author, digest }) => ({ author, digest }));
    // A faulty author may have shown a request only to others. Their timers must not end an honest leader's round.
    const isAwaited = round > 0 || peers.ready.some(({ waitsAt }) => waitsAt === last.index + 1);
    if (parts.length === 0 && !isAwaited) return undefined;
    if (!outbox.isDue(this.#decidedMs + pacing.minRoundMs)) return undefined;
    const tsMs = proposedTime(outbox.wallMs, last.tsMs, this.#clocks);
    return nextHeader(last, { round, tsMs, parts }, config);
  }

  /** Accepts the leader's proposal; with `only`, just if it has that digest. */
  #prepare(only?: Digest): Needed | undefined {
    const proposal = validProposal(this.#state, this.#received, this.#deps);
    if (proposal === undefined) return undefined;
    const { header, vote, certificate } = proposal;
    if (only !== undefined && only !== header.digest) return undefined;
    const requests = this.#requestsOf(header);
    if (requests === undefined)
      return { header, sources: [vote.author, ...signersOf(certificate)] };
    if (!this.#isAcceptable(proposal)) return undefined;
    this.#logRequests(requests);
    this.#take(prepare(this.#state, proposal, this.#deps));
    return undefined;
  }

  #requestsOf(header: Header): readonly Request[] | undefined {
    this.pin(header);
    return this.#deps.requests.table.requestsOf(header);
  }

  /** This host's own conditions. They never apply to a prepared header, for which a quorum has checked them. */
  #isAcceptable({ header, certificate }: Proposal): boolean {
    if (certificate !== null) return true;
    const { last, round } = this.#state;
    return (
      isTimely(header.tsMs, this.#clocks, {
        lastMs: last.tsMs,
        timeoutMs: this.#timer.timeoutMs,
      }) &&
      (round > 0 || header.parts.every((part) => this.#deps.requests.isReady(part)))
    );
  }

  // ── the write-ahead log ──

  #take(action: Action | undefined): void {
    if (action === undefined) return;
    const { outbox, votes, onChange } = this.#deps;
    this.#state = applyAction(this.#state, action);
    outbox.log(actionRecord(action));
    this.#moveGuard(guardOf(action.vote));
    const message = messageOf(action);
    votes.add(message);
    outbox.broadcast(message);
    onChange();
  }

  #moveGuard(place: number): void {
    this.#guard = Math.max(this.#guard, place);
    this.#deps.outbox.guard(this.#guard);
  }

  /** A crash may have come between the log and the guard. The votes in the log are sent now, so the guard must cover them. */
  guardRestored(): void {
    const places = this.newest.map(({ vote }) => guardOf(vote));
    if (places.some((place) => place > this.#guard)) this.#moveGuard(Math.max(...places));
  }

  /** Tells the host that the log accounts for every vote again. */
  onRecovered(): void {
    this.#moveGuard(guardBefore(this.#state.last.index + 1));
  }

  /**
   * Logs the requests of a header, unless an earlier vote has done so. A faulty writer can reveal that a header is
   * prepared long after the honest ones have left its round, and then their logs must have its requests.
   */
  #logRequests(requests: readonly Request[]): void {
    const { last, prepare: prepared, commit: committed } = this.#state;
    const headers = [prepared?.proposal.header, committed?.prepared.header];
    const logged = new Set(
      headers.flatMap((header) => header?.parts ?? []).map(({ digest }) => digest),
    );
    for (const request of requests)
      if (!logged.has(request.digest))
        this.#deps.outbox.log(requestRecord(request, last.index + 1));
  }

  /** Logs a batch, and moves on to the next height. */
  onDecided(decided: Certified, requests: readonly Request[]): void {
    const { outbox } = this.#deps;
    this.#logRequests(requests);
    outbox.log(decidedRecord(decided));
    const isOwnRound = decided.certificate.round === this.#state.round;
    this.#timer.onDecided(isOwnRound ? this.leader : undefined, outbox.nowMs);
    this.#state = initialState(decided.header);
    this.#decidedMs = outbox.nowMs;
  }
}
