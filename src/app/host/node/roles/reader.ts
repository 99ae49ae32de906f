import { type Fault, ok, Prng, type PublicKey, type Result } from "../../../../core/base/index.ts";
import type { Broadcast, BroadcastOptions, Progress } from "../../../../core/broadcast/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import type { MirrorEvent, MirrorState } from "../../../../core/mirror/index.ts";
import type {
  FollowerEffect,
  FollowerHost,
  FollowerInput,
} from "../../../../core/replica/index.ts";
import type { FollowedEpoch, OpinionRow } from "../../../shared/api/index.ts";
import { FairQueue, fetchingBytesMax, type Service } from "../../../shared/async/index.ts";
import type { Symptom } from "../../../shared/health/index.ts";
import { ServerError, type SsrfGuard } from "../../../shared/http/index.ts";
import { fetchSplitGroups, SplitReachedError } from "../../committee/index.ts";
import { ignoreWrongSize, type Need } from "../../content/index.ts";
import type { Neighbours } from "../../discovery/index.ts";
import { type DelegatedEffect, HostLoop, type ReaderRole } from "../../loop/index.ts";
import {
  type CommitConsumer,
  CommitPoller,
  type FollowResponse,
  fetchOlderHead,
  readBack,
  SourceOpinions,
} from "../../sync/index.ts";
import { type EpochStorage, rememberSplit } from "../epoch-storage.ts";
import { SharedEffects } from "./effects.ts";
import { systemClock } from "./system-clock.ts";

/** Accepted updates are prefetched while order time is at most this far behind, milliseconds. */
const prefetchLagMaxMs = 60_000;

/** Two long polls without a response mean that a reader is cut off, milliseconds. */
const silenceMsMax = 40_000;

/** Runs a reader: requests new commits from its sources, verifies and executes them, and serves the result. */
export class Reader implements ReaderRole, Service {
  readonly #storage: EpochStorage;
  readonly #machine: FollowerHost;
  readonly #shared: SharedEffects;
  /** Bound: the configured sources; constant. */
  readonly #sources: readonly string[];
  readonly #broadcast: Broadcast;
  readonly #poller: CommitPoller;
  readonly #verifier: Verifier;
  readonly #newest: Network;
  readonly #ssrfGuard: SsrfGuard | undefined;
  readonly #advanceEpoch: () => void;
  /**
   * Groups that split from the followed one → their members and identity, as text. Bound: one per founded group, at
   * most the committee size: each group needs an honest member, which joins only one.
   */
  readonly #splits = new Map<string, string>();
  readonly #opinions: SourceOpinions;
  readonly #loop: HostLoop<FollowerInput, FollowerEffect>;
  /**
   * Source → callback for when its response is processed. Bound: the *f* + 1 sources that are queried at once; an entry
   * is removed once its response is processed.
   */
  readonly #processing = new Map<string, (result: Result<void>) => void>();
  #upstream: string | undefined;
  /** Whether the state machine has started. Other hosts may announce new commits before that. */
  #isStarted = false;
  /** Whether requests for new commits are paused, because a state snapshot may take this host further. */
  isPaused = false;
  mayLackHistory = false;
  /** Configured sources that had nothing newer. Bound: the configured sources. */
  readonly #withoutNewCommits = new Set<string>();
  /** Calls for an older checkpoint since the running request for one began; 0 if none is running. */
  #olderHeadCalls = 0;
  #problem: Symptom | undefined;
  /** The last valid response of any host, by the monotonic clock. */
  #contactMs = 0;
  #halted: string | undefined;
  #upgradeRequired: Fault | undefined;
  readonly #prefetchQueue = new FairQueue<PublicKey>(fetchingBytesMax);

  constructor(
    storage: EpochStorage,
    options: {
      readonly machine: FollowerHost;
      readonly sources: readonly string[];
      readonly broadcast: (options: BroadcastOptions) => Broadcast;
      /** Further hosts to follow; `undefined` if the operator chose the sources. */
      readonly neighbours: Neighbours | undefined;
      readonly verifier: Verifier;
      /** The network in the newest epoch that this host knows. */
      readonly newest: Network;
      readonly advanceEpoch: () => void;
    },
  ) {
    this.#advanceEpoch = options.advanceEpoch;
    this.#newest = options.newest;
    this.#storage = storage;
    this.#machine = options.machine;
    this.#shared = new SharedEffects(storage, this, options.verifier);
    this.#sources = options.sources;
    this.#opinions = new SourceOpinions(options.sources, (source) => !storage.isTrusted(source));
    this.#verifier = options.verifier;
    this.#loop = new HostLoop({
      host: options.machine,
      store: storage.store,
      clock: systemClock,
      perform: (effect) => this.#perform(effect),
      synced: (seconds) => storage.metrics.syncSeconds.observe(seconds),
      onFatal: async (error) => {
        this.#poller.abort();
        await storage.terminate(error);
      },
    });
    const { neighbours } = options;
    this.#ssrfGuard = neighbours?.ssrfGuard;
    this.#broadcast = options.broadcast({
      bootstrapPeers: options.sources,
      neighbours: () => neighbours?.urls ?? [],
      isTrusted: storage.isTrusted,
      onWithheld: () => neighbours?.renew(),
      random: new Prng(Math.floor(Math.random() * 2 ** 32)),
      // One more than may be faulty, so that at least one of them responds.
      followedMax: storage.network.faults.f + 1,
    });
    this.#poller = new CommitPoller({
      broadcast: this.#broadcast,
      consumer: this.#responseHandler,
      log: storage.log,
      neighbours,
    });
  }

  /** Sources that this reader follows. The first one sends new commits; the others only announce them. */
  get followed(): readonly string[] {
    return this.#broadcast.followed;
  }

  /** Handles a host's report of its progress. It is ignored if the operator configured the sources. */
  onPeerProgress(url: string, progress: Progress): void {
    if (this.#ssrfGuard === undefined) return;
    this.#broadcast.onClaim(url, progress, Date.now());
    this.#poller.poll();
  }

  get state(): MirrorState {
    return this.#machine.state;
  }

  get upstream(): string | undefined {
    return this.#upstream;
  }

  /** Why this reader is not following, if so. */
  get symptom(): Symptom | undefined {
    const halted = this.#halted ?? this.#splitNote;
    if (halted !== undefined)
      return {
        code: this.#upgradeRequired ? "upgrade-required" : "decision-needed",
        evidence: halted,
      };
    const silentMs = performance.now() - this.#contactMs;
    if (this.#upstream === undefined)
      return {
        code: "no-source",
        evidence: this.#problem?.evidence ?? "starting: no source has responded yet",
      };
    if (silentMs < silenceMsMax || this.isPaused) return this.#problem;
    return {
      code: "no-source",
      evidence:
        this.#problem?.evidence ?? `no source has responded for ${Math.round(silentMs / 1000)} s`,
    };
  }

  /** Stops requesting new commits, and reports `reason` as the problem. */
  halt(reason: string): void {
    this.#halted = reason;
  }

  get upgradeRequired(): Fault | undefined {
    return this.#upgradeRequired;
  }

  requireUpgrade(fault: Fault): void {
    this.#upgradeRequired = fault;
    this.halt(`${fault.detail} (${fault.code})`);
    this.#storage.log.error(
      { code: fault.code, reason: fault.detail },
      "this host executes nothing more, and keeps serving what it has",
    );
  }

  get lastCommit(): number {
    return this.#machine.lastCommit.index;
  }

  resumeExecution(): void {
    this.#loop.push({ type: "changes-stored" });
  }

  /** Prefetches the content of an accepted update while the writers fetch it. A reader orders nothing itself. */
  onAccepted({ update, author }: Extract<MirrorEvent, { type: "accepted" }>): void {
    const { content, tasks, fetcher, takedowns } = this.#storage;
    const { id, record } = update;
    // An embargo released the update, so its content is already stored.
    if (author === undefined) return;
    // While a reader catches up, an accepted update was published long ago, and its content may be gone.
    if (Date.now() > this.state.tsMs + prefetchLagMaxMs) return;
    const isWanted = (): boolean => this.state.pending.has(id);
    void this.#prefetchQueue.run(record.publisher, record.changes.bytes + 1, () =>
      tasks.run("prefetch an update", async () => {
        const before = content.fileLookup(this.state.trees);
        const { holding } = content.retainer;
        const need: Need = (file) =>
          holding.has(file.tree, file.path) && !takedowns.isWithheld(file);
        if (isWanted())
          await fetcher.prefetch(record.changes, { before, isWanted, need }).catch(ignoreWrongSize);
      }),
    );
  }

  onFinished(): void {
    // Nothing to undo. Prefetching itself notices that the update is no longer pending.
  }

  get submitFault(): Fault {
    const reason = this.#upgradeRequired === undefined ? "is a reader" : "needs an upgrade";
    return { code: "NOT_A_WRITER", detail: `this host ${reason}; ask a writer` };
  }

  order(): Result<never> {
    return { ok: false, error: this.submitFault };
  }

  async append(): Promise<Result<never>> {
    return this.order();
  }

  async appendOnce(): Promise<Result<never>> {
    return this.order();
  }

  onComplete(): void {
    this.#serveOlderCheckpoint();
  }

  onEpoch(): void {
    if (this.#poller.signal.aborted) return;
    if (this.#isOver) this.#advance();
  }

  get #isOver(): boolean {
    return this.#storage.heads.isOver(this.state);
  }

  #advance(): void {
    this.#poller.abort();
    this.#advanceEpoch();
  }

  start(): void {
    this.#storage.decryptor.resume(this.state);
    this.#loop.push({ type: "start" });
    this.#isStarted = true;
    this.#poller.poll();
  }

  async stop(): Promise<void> {
    this.#poller.abort();
    for (const resolve of this.#processing.values()) resolve(ok(undefined));
    await this.#poller.stop();
    await this.#loop.stop();
  }

  #perform(effect: DelegatedEffect<FollowerEffect>): void {
    switch (effect.type) {
      case "batches-needed":
        return this.#readBack(effect);
      case "commits-processed":
        return this.#onProcessed(effect.source, effect.fault);
      case "certified":
        this.#shared.perform(effect);
        // Deferred until all effects of this loop iteration are performed.
        queueMicrotask(() => this.#endIfReached());
        return this.#serveOlderCheckpoint();
      default:
        return this.#shared.perform(effect);
    }
  }

  #readBack(range: { readonly after: number; readonly until: number }): void {
    void readBack(this.#storage, range).then((batches) =>
      this.#loop.push({ type: "batches", batches }),
    );
  }

  // ── following ──

  /**
   * This reader's progress. It includes a checkpoint that was received and cannot be compared yet, so that it is not
   * requested again.
   */
  get progress(): Progress {
    const { heads, network } = this.#storage;
    const compared = { size: heads.newest?.due.size ?? 0, leaseS: heads.leaseS };
    const { waiting, lastCommit } = this.#machine;
    const { size, leaseS } =
      waiting !== undefined && waiting.size > compared.size ? waiting : compared;
    return { epoch: network.epoch, commit: lastCommit.index, size, leaseS };
  }

  get #responseHandler(): CommitConsumer {
    const reader = this;
    return {
      protocol: this.#storage.network.consensus,
      get progress() {
        return reader.progress;
      },
      get followedEpoch() {
        return reader.#followedEpoch;
      },
      get mayRequest() {
        return reader.#isStarted && !reader.isPaused && reader.#halted === undefined;
      },
      get isReady() {
        return reader.#upstream !== undefined;
      },
      get isBehind() {
        return reader.#machine.isBehind;
      },
      apply: (source, news) => this.#process(source, news),
      onNoCommits: (source) => this.#onUpToDate(source),
      onNoResponse: async (source, error) => {
        this.#opinions.recordNoResponse(source, error);
        if (!(error instanceof ServerError)) return;
        await this.#onRefusal(source, error.code).catch((reason) =>
          this.#storage.terminate(reason),
        );
      },
      onInvalid: (source, fault) => this.#onInvalidResponse(source, fault),
      onIdle: () => {
        if (this.#opinions.hasNoHealthySource && !this.isPaused)
          this.#problem ??= { code: "no-source", evidence: "no source responds" };
      },
    };
  }

  async #onRefusal(source: string, code: string): Promise<void> {
    if (code === "OTHER_GROUP") await this.#fetchSplits(source);
    if (code === "HISTORY_GONE" && this.#sources.includes(source)) this.mayLackHistory = true;
    // The snapshot that replaces the history may be of an epoch that this host does not know yet.
    if (code === "OTHER_EPOCH" || code === "HISTORY_GONE")
      await this.#storage.discovery.fetchFrom(source, this.#ssrfGuard);
  }

  /**
   * Fetches the founding documents of splits from a source that follows another group, and stores those that verify.
   */
  async #fetchSplits(source: string): Promise<void> {
    const { network } = this.#storage;
    const verifier = this.#verifier;
    const ssrfGuard = this.#ssrfGuard;
    const { signal } = this.#poller;
    for (const split of await fetchSplitGroups(source, { network, verifier, ssrfGuard, signal })) {
      const { group, members, wire } = split;
      rememberSplit(this.#storage, wire);
      const names = members.map((author) => network.writers[author]?.name);
      this.#splits.set(group, `${names.join(", ")}: ${group.slice(0, 16)}`);
    }
  }

  get #splitNote(): string | undefined {
    if (this.#splits.size === 0) return undefined;
    return `the network has split (${[...this.#splits.values()].join("; ")}); choose with: smalti split follow GROUP`;
  }

  /** This reader's opinions on its sources. */
  opinions(): readonly Omit<OpinionRow, "by">[] {
    return this.#opinions.rows();
  }

  get #followedEpoch(): FollowedEpoch {
    const { group, epoch } = this.#storage.network;
    const known = lineageOf(this.#newest).findLast((one) => one.group === group)?.epoch ?? epoch;
    return { group, epoch, known };
  }

  /** While content is behind the newest checkpoint, serves an older checkpoint whose content is complete. */
  #serveOlderCheckpoint(): void {
    const source = this.#upstream;
    if (source === undefined) return;
    // Many heights may complete at once. One request after the running one covers them all.
    if (this.#olderHeadCalls++ > 0) return;
    const { archive, heads, terminate } = this.#storage;
    void fetchOlderHead(this.#storage, source, {
      verifier: this.#verifier,
      ssrfGuard: this.#ssrfGuard,
    })
      .catch(() => undefined)
      .then((older) => {
        const isOutdated = this.#olderHeadCalls > 1;
        this.#olderHeadCalls = 0;
        if (older !== undefined) {
          archive.storeCheckpoint(older.due.size, older.note);
          heads.onOlderHead(older);
        }
        if (isOutdated && !this.#poller.signal.aborted) this.#serveOlderCheckpoint();
      })
      .catch(terminate);
  }

  /** Processes a response. Resolves once its records are durable and its effects performed. */
  async #process(source: string, { range, note }: FollowResponse): Promise<Result<void>> {
    await this.#storage.skips.beforeCommits();
    if (this.#poller.signal.aborted) return ok(undefined);
    const processed = new Promise<Result<void>>((resolve) => this.#processing.set(source, resolve));
    this.#loop.push({ type: "commits", source, range, note: note ?? undefined });
    return processed;
  }

  #onProcessed(source: string, fault: Fault | undefined): void {
    if (fault === undefined) {
      this.#upstream = source;
      this.#contactMs = performance.now();
      this.#opinions.record(source, "ok", "its responses verify");
      this.#problem = undefined;
      this.#broadcast.onProgress(this.progress);
    }
    this.#processing.get(source)?.(
      fault === undefined ? ok(undefined) : { ok: false, error: fault },
    );
    this.#processing.delete(source);
  }

  /** Advances if this epoch has no more batches: to the next epoch, or to a group that split off. */
  #endIfReached(): void {
    if (!this.#machine.isAtEnd || this.#poller.signal.aborted) return;
    const isSplit = !this.#isOver && this.#newest.group !== this.#storage.network.group;
    if (!isSplit) return this.#advance();
    this.#poller.abort();
    void this.#storage.terminate(new SplitReachedError());
  }

  /** Counts the sources that have nothing newer. With f+1 of them one is honest, and the reader is ready. */
  #onUpToDate(source: string): void {
    this.#contactMs = performance.now();
    // Only configured sources count. All the others may belong to one attacker.
    if (!this.#sources.includes(source)) return;
    this.#withoutNewCommits.add(source);
    const needed = Math.min(this.#sources.length, this.#storage.network.faults.f + 1);
    if (this.#withoutNewCommits.size < needed) return;
    this.#upstream ??= source;
    this.#opinions.record(source, "ok", "it has nothing newer");
    this.#problem = undefined;
  }

  #onInvalidResponse(source: string, fault: Fault): void {
    const { metrics } = this.#storage;
    metrics.verifyFailures.inc({ peer: metrics.sources.labelFor(source), kind: fault.code });
    this.#storage.log.warn(
      { source, code: fault.code, detail: fault.detail },
      "follow: the source's response does not verify",
    );
    this.#opinions.record(source, "suspected", `its response does not verify: ${fault.detail}`);
    this.#problem = {
      code: "source-invalid",
      evidence: `${source} sent a response that does not verify: ${fault.detail}`,
    };
  }
}
