import {
  type Evidence,
  encodeEvidence,
  fitsOrder,
  isAboutShare,
  isAvoided,
  judgeForOrder,
  mayBeFramed,
  rulesBeforeV5,
  type Verdict,
} from "../accountability/index.ts";
import { type Author, assert, type Result, type RuleContext } from "../base/index.ts";
import { fitsPayload, StallTimer, type Submission } from "../consensus/index.ts";
import {
  type MirrorEvent,
  type MirrorState,
  readConviction,
  type Writes,
} from "../mirror/index.ts";
import {
  defaultDetector,
  type Observation,
  type Opinion,
  type SignedStatement,
} from "../opinion/index.ts";
import type { SplitParent, SplitPlan } from "../split/index.ts";
import type { HostMessage } from "./messages.ts";
import { Opinions, type OpinionView } from "./opinions.ts";
import { PendingEvidence } from "./pending-evidence.ts";
import { proposeSplit } from "./split-plan.ts";
import { type CertifiedPoint, type SplitEffect, Splitting } from "./splitting.ts";
import type { WriterOptions } from "./writer-options.ts";

/** Effects that follow from this host's opinions and proofs. `say` broadcasts; `tell` sends to one peer. */
export type AccountabilityEffect =
  | { readonly type: "broadcast-host-message"; readonly message: HostMessage }
  | { readonly type: "send-host-message"; readonly peer: Author; readonly message: HostMessage }
  | ({ readonly type: "submit" } & Submission)
  /** Writers not to wait for, and writers with proven misbehaviour. */
  | {
      readonly type: "standing";
      readonly shunned: readonly Author[];
      readonly corrupt: ReadonlySet<Author>;
    }
  | { readonly type: "evidence"; readonly verdict: Verdict }
  | { readonly type: "opinion"; readonly view: OpinionView }
  | { readonly type: "opinions-signed"; readonly statements: readonly SignedStatement[] }
  | { readonly type: "split-proposed"; readonly plan: Result<SplitPlan> }
  | { readonly type: "state"; readonly writes: Writes }
  | Exclude<SplitEffect, { type: "misbehaviour-seen" | "broadcast" | "send" }>;

/** An operator's request to propose a split. */
export interface SplitRequest {
  /** The newest certified checkpoint in the store. */
  readonly parent: SplitParent;
  /** Convicted writers, each with a proof. */
  readonly proofs: ReadonlyMap<Author, Uint8Array>;
  /** How long ordering must have stalled before, milliseconds. */
  readonly splitAfterMs: number;
  /** A writer whose group this host wants to join. It may if it has no conflict with a member. */
  readonly friend?: Author | undefined;
}

/** Messages of peers about other hosts. */
export type HostReport = Extract<HostMessage, { type: "opinion" | "evidence" | "split" }>;

/** The progress of consensus and the links, as this host sees them. */
export interface ProgressView {
  /** The current round. Every writer's block of the previous round is due. */
  readonly round: number;
  readonly lastCommit: number;
  /** Whether something waits to be ordered. */
  readonly isWanted: boolean;
  readonly reachable: ReadonlySet<Author>;
  readonly certified: CertifiedPoint | undefined;
}

/**
 * This host's opinions on the other writers, and its proofs of their misbehaviour. Opinions decide for whom consensus
 * waits. Each proof is submitted until it is ordered. Neither affects the total order.
 */
export class Accountability {
  readonly #options: WriterOptions;
  readonly #state: () => MirrorState;
  readonly opinions: Opinions;
  readonly proofs: PendingEvidence;
  readonly splitting: Splitting;
  readonly #stall = new StallTimer();
  #standing = "/";
  /** The last result of `#avoided`, with its input. Every conviction and pardon replaces that set. */
  #lastAvoided:
    | { readonly convicted: ReadonlySet<Author>; readonly authors: readonly Author[] }
    | undefined;
  #progress: ProgressView | undefined;
  /** POSIX time minus monotonic time, milliseconds. */
  #offsetMs = 0;
  /** Bound: emptied by every call of `poll`. */
  #effects: AccountabilityEffect[] = [];

  constructor(options: WriterOptions, state: () => MirrorState, atMs: number) {
    const { network, author, hostSigner, verifier, view } = options;
    this.#options = options;
    this.#state = state;
    this.opinions = new Opinions(
      {
        network,
        author,
        hostSigner,
        verifier,
        detector: options.detector ?? defaultDetector,
        isPublishing: options.isPublishing ?? true,
        matrix: state().opinions,
      },
      atMs,
    );
    // Evidence of a later protocol version would never be ordered, and peers on older releases would blame this host
    // for it.
    const ordered = { protocol: state().protocol, tsMs: Number.POSITIVE_INFINITY };
    const context = { network, verifier, ordered };
    this.proofs = new PendingEvidence({ self: author, context, get: view.get });
    this.splitting = new Splitting({
      network,
      author,
      hostSigner,
      verifier,
      ordered,
      joined: options.recovery.guard.joined,
    });
    for (const wire of this.proofs.saved) this.onEvidence(wire, { isFromPeer: false, atMs });
  }

  observe(author: Author, observation: Observation, atMs: number): void {
    this.opinions.monitor.observe(author, observation, atMs);
  }

  onLinks(up: ReadonlySet<Author>, atMs: number): void {
    this.opinions.monitor.onLinks(up, atMs);
  }

  /** Sets the operator's opinion, which overrides the detector's. `undefined` withdraws it. */
  overrideOpinion(about: Author, opinion: Opinion | undefined, atMs: number): void {
    this.opinions.monitor.override(about, opinion, atMs);
  }

  /** Handles misbehaviour that this host observed itself. It is dropped if the evidence does not convict. */
  onMisbehaviour(evidence: Evidence, atMs: number): void {
    const wire = encodeEvidence(this.#options.network, evidence);
    this.onEvidence(wire, { isFromPeer: false, atMs });
  }

  /** Handles a peer's message about another host. A fault blames the peer. */
  onPeerReport(peer: Author, { type, wire }: HostReport, atMs: number): Result<unknown> {
    assert(peer !== this.#options.author, "a host has no link to itself");
    if (type === "opinion") return this.opinions.onStatement(wire);
    if (type === "split") return this.splitting.onMessage(peer, wire, atMs);
    return this.onEvidence(wire, { isFromPeer: true, atMs });
  }

  /** Handles a proof from a peer, the operator or this host itself. Error codes: those of {@link PendingEvidence.add}. */
  onEvidence(
    wire: Uint8Array,
    origin: { readonly isFromPeer: boolean; readonly atMs: number },
  ): Result<Verdict> {
    const added = this.proofs.add(wire, origin);
    if (!added.ok) return added;
    const { verdict, isNew } = added.value;
    if (isNew) this.#effects.push({ type: "evidence", verdict });
    if (isNew && verdict.author !== undefined && fitsOrder(wire))
      this.#effects.push({ type: "broadcast-host-message", message: { type: "evidence", wire } });
    return { ok: true, value: verdict };
  }

  /** Handles an event of the total order. */
  onOrdered(event: MirrorEvent): void {
    if (event.type === "opinion") this.opinions.onOrdered(event.statement);
    if (event.type === "convicted") this.proofs.onConvicted(event.conviction);
  }

  /** Sends a peer that has completed its handshake what it may have missed. */
  onHandshake(peer: Author): void {
    for (const { wire, author } of this.proofs.verdicts)
      if (author !== undefined && fitsOrder(wire)) this.#sendTo(peer, "evidence", wire);
    for (const { wire } of this.opinions.open) this.#sendTo(peer, "opinion", wire);
    for (const message of this.splitting.handshakeMessages(peer))
      this.#effects.push({ type: "send-host-message", peer, message });
  }

  #sendTo(peer: Author, type: "evidence" | "opinion", wire: Uint8Array): void {
    this.#effects.push({ type: "send-host-message", peer, message: { type, wire } });
  }

  /** Returns the effects that are due; called after every input. `atMs` is monotonic time, `nowMs` wall-clock time. */
  poll(progress: ProgressView, atMs: number, nowMs: number): readonly AccountabilityEffect[] {
    assert(atMs >= nowMs, "the monotonic clock is never behind the wall clock");
    this.#offsetMs = nowMs - atMs;
    this.#progress = progress;
    this.#stall.observe(progress, atMs);
    this.#pollMonitor(progress.round, atMs);
    this.#publish(atMs, nowMs);
    for (const effect of this.splitting.poll(progress.certified, progress.reachable)) {
      if (effect.type === "misbehaviour-seen") this.onMisbehaviour(effect.evidence, atMs);
      else this.#effects.push(effect);
    }
    this.#updateStanding();
    const writes = this.proofs.takeWrites();
    if (writes !== undefined) this.#effects.push({ type: "state", writes });
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  #pollMonitor(round: number, atMs: number): void {
    const { monitor } = this.opinions;
    monitor.onRound(round, atMs);
    const { changed, probe } = monitor.poll(atMs);
    for (const peer of probe)
      this.#effects.push({ type: "send-host-message", peer, message: { type: "probe" } });
    for (const about of changed) this.opinions.onChanged(about, atMs);
    for (const about of changed)
      this.#effects.push({ type: "opinion", view: this.opinions.view(about, this.#offsetMs) });
  }

  /** Submits opinions and proofs to the total order, and sends opinions that are not ordered to peers directly. */
  #publish(atMs: number, nowMs: number): void {
    const { opinions, proofs } = this;
    for (const segment of [opinions.due(atMs, nowMs), proofs.due(atMs)]) {
      if (segment === undefined) continue;
      assert(fitsPayload(segment), "a submission fits one payload");
      this.#effects.push({ type: "submit", segment, ticket: 0, isNewest: true });
    }
    const stalled = this.#stall.durationMs(atMs) > 0 ? opinions.takeStalled(atMs, nowMs) : [];
    for (const { wire } of [...opinions.takeOverdue(atMs), ...stalled])
      this.#effects.push({ type: "broadcast-host-message", message: { type: "opinion", wire } });
  }

  /** Current opinions on other writers; none on those that have not responded since this host started. */
  get views(): readonly OpinionView[] {
    return this.opinions.views(this.#offsetMs);
  }

  /** Emits the same opinions, signed. */
  signOpinions(nowMs: number): void {
    const statements = this.opinions.signedNow(nowMs, this.#offsetMs);
    this.#effects.push({ type: "opinions-signed", statements });
  }

  /** Emits a plan to split, or the fault that prevents one: see {@link proposeSplit}. */
  propose({ parent, proofs, splitAfterMs, friend }: SplitRequest, nowMs: number): void {
    const { network, verifier, author: self } = this.#options;
    const convicted = new Map<Author, Uint8Array>();
    for (const author of this.#avoided) {
      const wire = proofs.get(author);
      if (wire !== undefined && this.#fitsPlan(wire)) convicted.set(author, wire);
    }
    const reachable = this.#progress?.reachable ?? new Set<Author>();
    const plan = proposeSplit({
      network,
      verifier,
      self,
      parent,
      convicted,
      statements: [
        ...this.opinions.signedNow(nowMs, this.#offsetMs),
        ...this.opinions.receivedFrom(reachable),
      ],
      reachable,
      stalledMs: this.#stall.durationMs(nowMs - this.#offsetMs),
      splitAfterMs,
      friend,
    });
    this.#effects.push({ type: "split-proposed", plan });
  }

  /** Whether released clients, which must follow a split, and the other writers all accept a proof. */
  #fitsPlan(wire: Uint8Array): boolean {
    const { network, verifier } = this.#options;
    const current = { protocol: this.#state().protocol, tsMs: Number.POSITIVE_INFINITY };
    const isAccepted = (ordered: RuleContext): boolean =>
      judgeForOrder(wire, { network, verifier, ordered }).ok;
    return (
      isAccepted(rulesBeforeV5) && isAccepted(current) && !mayBeFramed(wire, { network, verifier })
    );
  }

  /** The convicted writers, except those whose last conviction is about a share. */
  get #avoided(): readonly Author[] {
    const { network, view } = this.#options;
    const { convicted } = this.#state();
    if (this.#lastAvoided?.convicted === convicted) return this.#lastAvoided.authors;
    const authors = [...convicted].filter((author) => {
      const writer = network.writers[author];
      const record = writer && readConviction(writer.nodeKey, view);
      return record === undefined || isAvoided(record);
    });
    this.#lastAvoided = { convicted, authors };
    return authors;
  }

  /** Tells consensus which writers are suspected or convicted, if that has changed. */
  #updateStanding(): void {
    const proven = this.proofs.verdicts.flatMap(({ author, kind }) =>
      isAboutShare(kind) ? [] : (author ?? []),
    );
    const corrupt = new Set([...this.#avoided, ...proven]);
    const { shunned } = this.opinions.monitor;
    const standing = `${shunned}/${[...corrupt].sort((a, b) => a - b)}`;
    if (standing === this.#standing) return;
    assert(!shunned.includes(this.#options.author), "a host does not shun itself");
    this.#standing = standing;
    this.#effects.push({ type: "standing", shunned, corrupt });
  }

  /** When to call {@link poll} again even without an input; infinite if nothing is scheduled. */
  wakeAtMs(atMs: number): number {
    return Math.max(atMs + 1, Math.min(this.opinions.wakeAtMs(atMs), this.proofs.wakeAtMs));
  }
}
