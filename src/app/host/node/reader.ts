import { type Fault, ok, Prng, type PublicKey, type Result } from "../../../core/base/index.ts";
import type { Broadcast, BroadcastOptions, Progress } from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { MirrorEvent, MirrorState } from "../../../core/mirror/index.ts";
import type { FollowerEffect, FollowerHost, FollowerInput } from "../../../core/replica/index.ts";
import { hopsFrom } from "../../client/trees/index.ts";
import { broughtBytesMax, FairQueue, type Service } from "../../shared/async/index.ts";
import { type Reach, ServerError } from "../../shared/http/index.ts";
import { groupsAt, SplitReachedError, storeHops } from "../committee/index.ts";
import type { Need } from "../content/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { OpinionRow } from "../gateway/index.ts";
import { HostLoop, type LaterEffect, type ReaderRole } from "../loop/index.ts";
import {
  type News,
  NewsAsker,
  type NewsTaker,
  olderHead,
  readBack,
  SourceOpinions,
} from "../sync/index.ts";
import { SharedEffects } from "./effects.ts";
import { type Here, rememberSplit } from "./here.ts";
import { systemClock } from "./system-clock.ts";

/** Accepted updates are prefetched while the order's clock is at most this far behind, milliseconds. */
const newsMs = 60_000;

/** Runs a reader: it asks sources for news, verifies and executes them, and serves the result. */
export class Reader implements ReaderRole, Service {
  readonly #here: Here;
  readonly #machine: FollowerHost;
  readonly #shared: SharedEffects;
  /** Bound: the configured sources; constant. */
  readonly #sources: readonly string[];
  readonly #broadcast: Broadcast;
  readonly #asker: NewsAsker;
  readonly #verifier: Verifier;
  readonly #newest: Network;
  readonly #reach: Reach | undefined;
  readonly #moveOn: () => void;
  /**
   * Groups that split from the followed one → their members and identity, as text. Bound: one per founded group, at
   * most the committee size: each group needs an honest member, which joins only one.
   */
  readonly #splits = new Map<string, string>();
  readonly #opinions: SourceOpinions;
  readonly #loop: HostLoop<FollowerInput, FollowerEffect>;
  /**
   * Source → resolves once its answer is processed. Bound: the *f* + 1 sources that are asked at once; an answer is
   * removed once it is processed.
   */
  readonly #taking = new Map<string, (taken: Result<void>) => void>();
  #upstream: string | undefined;
  /** Whether the machine has started. Other hosts may announce news before that. */
  #isStarted = false;
  /** Whether requests for news pause, because a snapshot may bring this host further. */
  isPaused = false;
  /**
   * Configured sources that no longer have the batches that this host needs next. Bound: the configured sources;
   * cleared by the next answer with news.
   */
  readonly #withoutHistory = new Set<string>();
  /** Configured sources that had nothing newer. Bound: the configured sources. */
  readonly #saidNothing = new Set<string>();
  #problem: string | undefined;
  #halted: string | undefined;
  #upgradeRequired: Fault | undefined;
  readonly #inLine = new FairQueue<PublicKey>(broughtBytesMax);

  constructor(
    here: Here,
    options: {
      readonly machine: FollowerHost;
      readonly sources: readonly string[];
      readonly broadcast: (options: BroadcastOptions) => Broadcast;
      /** Further hosts to follow; `undefined` if the operator chose the sources. */
      readonly neighbours: Neighbours | undefined;
      readonly verifier: Verifier;
      /** The network in the newest epoch that this host knows. */
      readonly newest: Network;
      readonly moveOn: () => void;
    },
  ) {
    this.#moveOn = options.moveOn;
    this.#newest = options.newest;
    this.#here = here;
    this.#machine = options.machine;
    this.#shared = new SharedEffects(here, this);
    this.#sources = options.sources;
    this.#opinions = new SourceOpinions(options.sources, (source) => !here.isTrusted(source));
    this.#verifier = options.verifier;
    this.#loop = new HostLoop({
      host: options.machine,
      store: here.store,
      clock: systemClock,
      perform: (effect) => this.#perform(effect),
      synced: (seconds) => here.metrics.syncSeconds.observe(seconds),
      onFatal: async (error) => {
        this.#asker.abort();
        await here.end(error);
      },
    });
    const { neighbours } = options;
    this.#reach = neighbours?.reach;
    this.#broadcast = options.broadcast({
      anchors: options.sources,
      neighbours: () => neighbours?.urls ?? [],
      isTrusted: here.isTrusted,
      onMisled: () => neighbours?.renew(),
      random: new Prng(Math.floor(Math.random() * 2 ** 32)),
      // One more than may lie or hang, so that one of them answers.
      atOnce: here.network.faults.f + 1,
    });
    this.#asker = new NewsAsker({
      broadcast: this.#broadcast,
      taker: this.#taker,
      log: here.log,
      neighbours,
    });
  }

  /** Sources that this reader follows. The first one sends news, the others only announce them. */
  get followed(): readonly string[] {
    return this.#broadcast.followed;
  }

  /** Takes a host's report of how far it is. If the operator chose the sources, it is not followed for that. */
  heard(url: string, progress: Progress): void {
    if (this.#reach === undefined) return;
    this.#broadcast.heard(url, progress, Date.now());
    this.#asker.look();
  }

  get state(): MirrorState {
    return this.#machine.state;
  }

  get upstream(): string | undefined {
    return this.#upstream;
  }

  get problem(): string | undefined {
    return this.#halted ?? this.#problem;
  }

  /** Stops asking for news, and shows `why` as the problem. */
  halt(why: string): void {
    this.#halted = why;
  }

  get upgradeRequired(): Fault | undefined {
    return this.#upgradeRequired;
  }

  requireUpgrade(fault: Fault): void {
    this.#upgradeRequired = fault;
    this.halt(`${fault.detail} (${fault.code})`);
    this.#here.log.error(
      { code: fault.code, reason: fault.detail },
      "this host executes nothing more, and keeps serving what it has",
    );
  }

  get lastCommit(): number {
    return this.#machine.lastCommit.index;
  }

  /** Whether the next batches are no longer available: f+1 sources say so, and one of them is honest. */
  get isHistoryGone(): boolean {
    const enough = Math.min(this.#sources.length, this.#here.network.faults.f + 1);
    return this.#withoutHistory.size >= enough;
  }

  changesHere(): void {
    this.#loop.push({ type: "changes-here" });
  }

  /** Prefetches the content of an accepted update while the writers fetch it. A reader orders nothing itself. */
  onAccepted({ update, author }: Extract<MirrorEvent, { type: "accepted" }>): void {
    const { content, errands, fetcher } = this.#here;
    const { id, record } = update;
    // An embargo released it, whose content is here.
    if (author === undefined) return;
    // While a reader catches up, an accepted update was published long ago, and its content may be gone.
    if (Date.now() > this.state.tsMs + newsMs) return;
    const isWanted = (): boolean => this.state.pending.has(id);
    void this.#inLine.run(record.publisher, record.changes.bytes + 1, () =>
      errands.run("fetch ahead", async () => {
        const before = content.before(this.state.trees);
        const { holding } = content.retainer;
        const need: Need = (tree, path) => (holding.has(tree, path) ? "yes" : "no");
        if (isWanted()) await fetcher.ahead(record.changes, { before, isWanted, need });
      }),
    );
  }

  onFinished(): void {
    // Nothing to undo. Prefetching itself notices that the update is no longer pending.
  }

  get whyNot(): Fault {
    const reason = this.#upgradeRequired === undefined ? "is a reader" : "needs an upgrade";
    return { code: "NOT_A_WRITER", detail: `this host ${reason}; ask a writer` };
  }

  order(): Result<never> {
    return { ok: false, error: this.whyNot };
  }

  async append(): Promise<Result<never>> {
    return this.order();
  }

  async appendOnce(): Promise<Result<never>> {
    return this.order();
  }

  onComplete(): void {
    this.#showOlder();
  }

  onEpoch(): void {
    if (this.#asker.signal.aborted) return;
    if (this.#isOver) this.#advance();
  }

  get #isOver(): boolean {
    return this.#here.heads.isOver(this.state);
  }

  #advance(): void {
    this.#asker.abort();
    this.#moveOn();
  }

  start(): void {
    this.#here.unsealer.resume(this.state);
    this.#loop.push({ type: "start" });
    this.#isStarted = true;
    this.#asker.look();
  }

  async stop(): Promise<void> {
    this.#asker.abort();
    for (const taken of this.#taking.values()) taken(ok(undefined));
    await this.#asker.stop();
    await this.#loop.stop();
  }

  #perform(effect: LaterEffect<FollowerEffect>): void {
    switch (effect.type) {
      case "batches-needed":
        return this.#readBack(effect);
      case "news-taken":
        return this.#taken(effect.source, effect.fault);
      case "certified":
        this.#shared.perform(effect);
        // After all effects of this turn.
        queueMicrotask(() => this.#endIfReached());
        return this.#showOlder();
      default:
        return this.#shared.perform(effect);
    }
  }

  #readBack(range: { readonly after: number; readonly until: number }): void {
    void readBack(this.#here, range).then((batches) =>
      this.#loop.push({ type: "batches", batches }),
    );
  }

  // ── following ──

  /**
   * How far this reader is. A checkpoint that it received and cannot compare yet counts: it need not be requested
   * again.
   */
  get progress(): Progress {
    const { heads, network } = this.#here;
    const compared = { size: heads.newest?.due.size ?? 0, leaseS: heads.leaseS };
    const { waiting, lastCommit } = this.#machine;
    const { size, leaseS } =
      waiting !== undefined && waiting.size > compared.size ? waiting : compared;
    return { epoch: network.epoch, commit: lastCommit.index, size, leaseS };
  }

  get #taker(): NewsTaker {
    const reader = this;
    return {
      protocol: this.#here.network.consensus,
      get progress() {
        return reader.progress;
      },
      get stage() {
        return reader.#stage;
      },
      get mayAsk() {
        return reader.#isStarted && !reader.isPaused && reader.#halted === undefined;
      },
      get isReady() {
        return reader.#upstream !== undefined;
      },
      get isBehind() {
        return reader.#machine.isBehind;
      },
      take: (source, news) => this.#take(source, news),
      onNothing: (source) => this.#sawNothing(source),
      onSilence: async (source, error) => {
        this.#opinions.silent(source, error);
        if (!(error instanceof ServerError)) return;
        await this.#onRefusal(source, error.code).catch((reason) => this.#here.end(reason));
      },
      onFalse: (source, fault) => this.#blame(source, fault),
      onNobody: () => {
        if (this.#opinions.isForsaken && !this.isPaused) this.#problem ??= "no source answers";
        this.#problem = this.#splitNote ?? this.#problem;
      },
    };
  }

  async #onRefusal(source: string, code: string): Promise<void> {
    if (code === "OTHER_GROUP") await this.#seeSplit(source);
    if (code === "OTHER_EPOCH") await this.#seeEpochs(source);
    if (code === "HISTORY_GONE" && this.#sources.includes(source)) this.#withoutHistory.add(source);
  }

  /** Asks a source that claims a later epoch for the hops there, and moves on if they verify. */
  async #seeEpochs(source: string): Promise<void> {
    const trust = { network: this.#newest, verifier: this.#verifier };
    const { signal } = this.#asker;
    const found = await hopsFrom(source, trust, { signal, reach: this.#reach }).catch(() => []);
    if (signal.aborted) return;
    if (storeHops(found, { ...this.#here, verifier: this.#verifier })) this.#advance();
  }

  /** Asks a source that follows another group for the founding documents of splits, and keeps those that verify. */
  async #seeSplit(source: string): Promise<void> {
    const { network } = this.#here;
    const [verifier, reach, { signal }] = [this.#verifier, this.#reach, this.#asker];
    for (const found of await groupsAt(source, { network, verifier, reach, signal })) {
      const { group, members, wire } = found;
      rememberSplit(this.#here, wire);
      const names = members.map((author) => network.writers[author]?.name);
      this.#splits.set(group, `${names.join(", ")}: ${group.slice(0, 16)}`);
    }
    this.#problem = this.#splitNote ?? this.#problem;
  }

  get #splitNote(): string | undefined {
    if (this.#splits.size === 0) return undefined;
    return `the network has split (${[...this.#splits.values()].join("; ")}); choose with: smalti split follow GROUP`;
  }

  /** This reader's opinions on its sources. */
  opinions(): readonly Omit<OpinionRow, "by">[] {
    return this.#opinions.rows();
  }

  get #stage(): string {
    const { group, epoch } = this.#here.network;
    const known = this.#newest.group === group ? this.#newest.epoch : epoch;
    return `group=${group}&epoch=${epoch}&known=${known}`;
  }

  /** While content is behind the newest checkpoint, serves an older checkpoint whose content is complete. */
  #showOlder(): void {
    const source = this.#upstream;
    if (source === undefined) return;
    const { archive, heads, end } = this.#here;
    void olderHead(this.#here, source, { verifier: this.#verifier, reach: this.#reach })
      .catch(() => undefined)
      .then((older) => {
        if (older === undefined) return;
        archive.keepCheckpoint(older.due.size, older.note);
        heads.older(older);
      })
      .catch(end);
  }

  /** Processes an answer. Resolves once its records are durable and its effects performed. */
  async #take(source: string, { range, note }: News): Promise<Result<void>> {
    await this.#here.skips.beforeNews();
    if (this.#asker.signal.aborted) return ok(undefined);
    const taken = new Promise<Result<void>>((done) => this.#taking.set(source, done));
    this.#loop.push({ type: "news", source, range, note: note ?? undefined });
    return taken;
  }

  #taken(source: string, fault: Fault | undefined): void {
    if (fault === undefined) {
      this.#withoutHistory.clear();
      this.#upstream = source;
      this.#opinions.think(source, "ok", "answers verify");
      this.#problem = undefined;
      this.#broadcast.advanced(this.progress);
    }
    this.#taking.get(source)?.(fault === undefined ? ok(undefined) : { ok: false, error: fault });
    this.#taking.delete(source);
  }

  /** Moves on if nothing more follows here: to the next epoch, or to a group that split off. */
  #endIfReached(): void {
    if (!this.#machine.isAtEnd || this.#asker.signal.aborted) return;
    const isSplit = !this.#isOver && this.#newest.group !== this.#here.network.group;
    if (!isSplit) return this.#advance();
    this.#asker.abort();
    void this.#here.end(new SplitReachedError());
  }

  /** Counts the sources that have nothing newer. With f+1 of them one is honest, and the reader is ready. */
  #sawNothing(source: string): void {
    // Only configured sources count. All the others may belong to one attacker.
    if (!this.#sources.includes(source)) return;
    this.#saidNothing.add(source);
    const enough = Math.min(this.#sources.length, this.#here.network.faults.f + 1);
    if (this.#saidNothing.size < enough) return;
    this.#upstream ??= source;
    this.#opinions.think(source, "ok", "it has nothing newer");
    this.#problem = this.#splitNote;
  }

  #blame(source: string, fault: Fault): void {
    const { metrics } = this.#here;
    metrics.verifyFailures.inc({ peer: metrics.sources.of(source), kind: fault.code });
    this.#here.log.warn(
      { source, code: fault.code, detail: fault.detail },
      "follow: the source's answer does not verify",
    );
    this.#opinions.think(source, "suspected", `its answer does not verify: ${fault.detail}`);
    this.#problem = `${source} gave an answer that does not verify: ${fault.detail}`;
  }
}
