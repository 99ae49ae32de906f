import { type Evidence, encodeEvidence, fitsOrder, type Verdict } from "../accountability/index.ts";
import { type Author, assert, type Result } from "../base/index.ts";
import { fitsPayload, Stall, type Submission } from "../consensus/index.ts";
import type { MirrorEvent, MirrorState, Writes } from "../mirror/index.ts";
import {
  defaultDetector,
  type Observation,
  type Opinion,
  type SignedStatement,
} from "../opinion/index.ts";
import type { SplitParent, SplitPlan } from "../split/index.ts";
import type { HostMessage } from "./messages.ts";
import { Opinions, type OpinionView } from "./opinions.ts";
import { Proofs } from "./proofs.ts";
import { proposeSplit } from "./split-plan.ts";
import { type CertifiedPoint, type SplitEffect, Splitting } from "./splitting.ts";
import type { WriterOptions } from "./writer-options.ts";

/** What this host wants done because of its opinions and proofs. */
export type AccountabilityEffect =
  | { readonly type: "say"; readonly message: HostMessage }
  | { readonly type: "tell"; readonly peer: Author; readonly message: HostMessage }
  | ({ readonly type: "submit" } & Submission)
  /** Writers not to wait for, and writers proven to cheat. */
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
  | Exclude<SplitEffect, { type: "saw" | "say" | "tell" }>;

/** An operator's request to propose a split. */
export interface SplitRequest {
  /** The newest certified checkpoint in the store. */
  readonly parent: SplitParent;
  /** Convicted writers, each with a proof. */
  readonly proofs: ReadonlyMap<Author, Uint8Array>;
  /** How long ordering must have stalled before, milliseconds. */
  readonly splitAfterMs: number;
  /** A writer in whose group this host wants to be. It may choose if it has no enemies there. */
  readonly friend?: Author | undefined;
}

/** Messages of peers about other hosts. */
export type HostReport = Extract<HostMessage, { type: "opinion" | "evidence" | "split" }>;

/** What this host sees around it. */
export interface Surroundings {
  /** All writers owe their blocks of the round before this one. */
  readonly round: number;
  readonly lastCommit: number;
  /** Whether something waits to be ordered. */
  readonly isWanted: boolean;
  readonly reachable: ReadonlySet<Author>;
  readonly certified: CertifiedPoint | undefined;
}

/**
 * This host's opinions on the other writers, what it tells of them, and what it can prove. Opinions decide for whom
 * it waits. Each proof is submitted until it is ordered. Neither affects the total order.
 */
export class Accountability {
  readonly #options: WriterOptions;
  readonly #state: () => MirrorState;
  readonly opinions: Opinions;
  readonly proofs: Proofs;
  readonly splitting: Splitting;
  readonly #stall = new Stall();
  #standing = "/";
  #around: Surroundings | undefined;
  /** POSIX time minus the time of the steady clock, milliseconds. */
  #offsetMs = 0;
  /** Bound: one call: the caller takes them. */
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
    // Evidence of a later protocol version would never be ordered, and released peers would blame this host for it.
    const ordered = { protocol: state().protocol, tsMs: Number.POSITIVE_INFINITY };
    const court = { network, verifier, ordered };
    this.proofs = new Proofs({ self: author, court, get: view.get });
    this.splitting = new Splitting({
      network,
      author,
      hostSigner,
      verifier,
      joined: options.recovery.guard.joined,
    });
    for (const wire of this.proofs.kept) this.hear(wire, { isTold: false, atMs });
  }

  observe(author: Author, observation: Observation, atMs: number): void {
    this.opinions.watch.observe(author, observation, atMs);
  }

  links(up: ReadonlySet<Author>, atMs: number): void {
    this.opinions.watch.links(up, atMs);
  }

  /** Sets the operator's opinion, which overrides the detector's. `undefined` withdraws it. */
  say(about: Author, opinion: Opinion | undefined, atMs: number): void {
    this.opinions.watch.say(about, opinion, atMs);
  }

  /** Takes a misdeed that this host saw itself. It is dropped if the evidence does not convict. */
  saw(evidence: Evidence, atMs: number): void {
    const wire = encodeEvidence(this.#options.network, evidence);
    this.hear(wire, { isTold: false, atMs });
  }

  /** Takes a peer's message about another host. A fault blames the peer. */
  hearFrom(peer: Author, { type, wire }: HostReport, atMs: number): Result<unknown> {
    assert(peer !== this.#options.author, "a host has no link to itself");
    if (type === "opinion") return this.opinions.hear(wire);
    if (type === "split") return this.splitting.hear(peer, wire, atMs);
    return this.hear(wire, { isTold: true, atMs });
  }

  /** Takes a proof from a peer, the operator or this host itself. Faults: those of {@link Proofs.learn}. */
  hear(
    wire: Uint8Array,
    from: { readonly isTold: boolean; readonly atMs: number },
  ): Result<Verdict> {
    const learnt = this.proofs.learn(wire, from);
    if (!learnt.ok) return learnt;
    const { verdict, isNews } = learnt.value;
    if (isNews) this.#effects.push({ type: "evidence", verdict });
    if (isNews && verdict.author !== undefined && fitsOrder(wire))
      this.#effects.push({ type: "say", message: { type: "evidence", wire } });
    return { ok: true, value: verdict };
  }

  /** Takes an event of the total order. */
  onOrdered(event: MirrorEvent): void {
    if (event.type === "opinion") this.opinions.onOrdered(event.statement);
    if (event.type === "convicted") this.proofs.onConvicted(event.conviction);
  }

  /** Sends a peer that has greeted this host what it may have missed. */
  greet(peer: Author): void {
    for (const { wire, author } of this.proofs.found)
      if (author !== undefined && fitsOrder(wire)) this.#tell(peer, "evidence", wire);
    for (const { wire } of this.opinions.open) this.#tell(peer, "opinion", wire);
    for (const message of this.splitting.greetings(peer))
      this.#effects.push({ type: "tell", peer, message });
  }

  #tell(peer: Author, type: "evidence" | "opinion", wire: Uint8Array): void {
    this.#effects.push({ type: "tell", peer, message: { type, wire } });
  }

  /** Returns what to do now; called after every input. `atMs` is of the steady clock, `nowMs` of the wall clock. */
  look(now: Surroundings, atMs: number, nowMs: number): readonly AccountabilityEffect[] {
    assert(atMs >= nowMs, "the steady clock is never behind the wall clock");
    this.#offsetMs = nowMs - atMs;
    this.#around = now;
    this.#stall.see(now, atMs);
    this.#watch(now.round, atMs);
    this.#tellAll(atMs, nowMs);
    for (const effect of this.splitting.look(now.certified, now.reachable)) {
      if (effect.type === "saw") this.saw(effect.evidence, atMs);
      else this.#effects.push(effect);
    }
    this.#stand();
    const writes = this.proofs.takeKept();
    if (writes !== undefined) this.#effects.push({ type: "state", writes });
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  #watch(round: number, atMs: number): void {
    const { watch } = this.opinions;
    watch.round(round, atMs);
    const { changed, probe } = watch.look(atMs);
    for (const peer of probe)
      this.#effects.push({ type: "tell", peer, message: { type: "probe" } });
    for (const about of changed) this.opinions.onChanged(about, atMs);
    for (const about of changed)
      this.#effects.push({ type: "opinion", view: this.opinions.view(about, this.#offsetMs) });
  }

  /** Submits opinions and proofs to the total order, and sends opinions that are not ordered to peers directly. */
  #tellAll(atMs: number, nowMs: number): void {
    const { opinions, proofs } = this;
    for (const segment of [opinions.due(atMs, nowMs), proofs.due(atMs)]) {
      if (segment === undefined) continue;
      assert(fitsPayload(segment), "a submission fits one payload");
      this.#effects.push({ type: "submit", segment, ticket: 0, isNewest: true });
    }
    const stalled = this.#stall.forMs(atMs) > 0 ? opinions.takeStalled(atMs, nowMs) : [];
    for (const { wire } of [...opinions.takeUntold(atMs), ...stalled])
      this.#effects.push({ type: "say", message: { type: "opinion", wire } });
  }

  /** Present opinions on other writers; none on those that have not answered since this host started. */
  get views(): readonly OpinionView[] {
    return this.opinions.views(this.#offsetMs);
  }

  /** Emits the same opinions, signed. */
  signOpinions(nowMs: number): void {
    const statements = this.opinions.signedNow(nowMs, this.#offsetMs);
    this.#effects.push({ type: "opinions-signed", statements });
  }

  /** Emits a plan to split, or the fault for which there is none: see {@link proposeSplit}. */
  propose({ parent, proofs, splitAfterMs, friend }: SplitRequest, nowMs: number): void {
    const { network, verifier, author: self } = this.#options;
    const convicted = new Map<Author, Uint8Array>();
    for (const author of this.#state().convicted) {
      const wire = proofs.get(author);
      if (wire !== undefined) convicted.set(author, wire);
    }
    const reachable = this.#around?.reachable ?? new Set<Author>();
    const plan = proposeSplit({
      network,
      verifier,
      self,
      parent,
      convicted,
      statements: [
        ...this.opinions.signedNow(nowMs, this.#offsetMs),
        ...this.opinions.toldBy(reachable),
      ],
      reachable,
      stalledMs: this.#stall.forMs(nowMs - this.#offsetMs),
      splitAfterMs,
      friend,
    });
    this.#effects.push({ type: "split-proposed", plan });
  }

  /** Tells consensus whom not to wait for and who cheats, if that has changed. */
  #stand(): void {
    const found = this.proofs.found.flatMap(({ author }) => author ?? []);
    const corrupt = new Set([...this.#state().convicted, ...found]);
    const { shunned } = this.opinions.watch;
    const standing = `${shunned}/${[...corrupt].sort((a, b) => a - b)}`;
    if (standing === this.#standing) return;
    assert(!shunned.includes(this.#options.author), "a host does not shun itself");
    this.#standing = standing;
    this.#effects.push({ type: "standing", shunned, corrupt });
  }

  /** When to call {@link look} again even without an input; infinite if nothing is to come. */
  wakeAtMs(atMs: number): number {
    return Math.max(atMs + 1, Math.min(this.opinions.wakeAtMs(atMs), this.proofs.wakeAtMs));
  }
}
