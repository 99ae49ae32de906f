import {
  codeOf,
  type Fault,
  Prng,
  type PublicKey,
  type Result,
} from "../../../../core/base/index.ts";
import type { Broadcast, BroadcastOptions } from "../../../../core/broadcast/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import {
  type MirrorEvent,
  type MirrorState,
  quotaWeightOf,
} from "../../../../core/mirror/index.ts";
import type {
  FollowerEffect,
  FollowerHost,
  FollowerInput,
} from "../../../../core/replica/index.ts";
import type { SplitGroup } from "../../../../core/split/index.ts";
import type { OpinionRow } from "../../../shared/api/index.ts";
import { FairQueue, fetchingBytesMax, type Service } from "../../../shared/async/index.ts";
import type { Symptom } from "../../../shared/health/index.ts";
import type { SsrfGuard } from "../../../shared/http/index.ts";
import { ServerError } from "../../../shared/http/index.ts";
import { SplitReachedError } from "../../committee/index.ts";
import { ignoreWrongSize, type Need } from "../../content/index.ts";
import type { Neighbours } from "../../discovery/index.ts";
import { type DelegatedEffect, HostLoop, type Role } from "../../loop/index.ts";
import {
  CommitGate,
  type Contact,
  fetchOlderHead,
  readBack,
  SourceOpinions,
  type SyncRole,
} from "../../sync/index.ts";
import { type EpochStorage, rememberSplit } from "../epoch-storage.ts";
import { countInvalid, SharedEffects } from "./effects.ts";
import { systemClock } from "./system-clock.ts";

/** Accepted updates are prefetched while order time is at most this far behind, milliseconds. */
const prefetchLagMaxMs = 60_000;

/** Two long polls without a response mean that a reader is cut off, milliseconds. */
const silenceMsMax = 40_000;

/** Runs a reader: verifies and executes the commits of its sources, and serves the result. */
export class Reader implements Role, SyncRole, Service {
  readonly #storage: EpochStorage;
  readonly #machine: FollowerHost;
  readonly #shared: SharedEffects;
  /** Bound: the configured sources; constant. */
  readonly #sources: readonly string[];
  readonly commits: CommitGate;
  readonly polling: NonNullable<SyncRole["polling"]>;
  readonly #verifier: Verifier;
  readonly #ssrfGuard: SsrfGuard | undefined;
  readonly #advanceEpoch: () => void;
  /**
   * Groups that split from the followed one → their members and identity, as text. Bound: one per founded group, at
   * most the committee size: each group needs an honest member, which joins only one.
   */
  readonly #splits = new Map<string, string>();
  readonly #opinions: SourceOpinions;
  readonly #loop: HostLoop<FollowerInput, FollowerEffect>;
  #upstream: string | undefined;
  /** Whether this host has reached the end of the epoch, or is stopping. */
  #isFinished = false;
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
      readonly advanceEpoch: () => void;
    },
  ) {
    this.#advanceEpoch = options.advanceEpoch;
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
        this.#finish();
        await storage.terminate(error);
      },
    });
    const { neighbours } = options;
    this.#ssrfGuard = neighbours?.ssrfGuard;
    const { machine } = options;
    this.commits = new CommitGate({
      ...storage,
      machine,
      push: (input) => this.#loop.push(input),
      beforeCommits: () => storage.skips.beforeCommits(),
    });
    const reader = this;
    this.polling = {
      broadcast: options.broadcast({
        bootstrapPeers: options.sources,
        neighbours: () => neighbours?.urls ?? [],
        isTrusted: storage.isTrusted,
        random: new Prng(Math.floor(Math.random() * 2 ** 32)),
        // One more than may be faulty, so that at least one of them responds.
        followedMax: storage.network.faults.f + 1,
      }),
      followerName: neighbours?.followerName,
      get isReady() {
        return reader.#upstream !== undefined;
      },
      onWithheld: () => neighbours?.renew(),
    };
  }

  /** Sources that this reader follows. The first one sends new commits; the others only announce them. */
  get followed(): readonly string[] {
    return this.polling.broadcast.followed;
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
    if (silentMs < silenceMsMax) return this.#problem;
    return {
      code: "no-source",
      evidence:
        this.#problem?.evidence ?? `no source has responded for ${Math.round(silentMs / 1000)} s`,
    };
  }

  get isHalted(): boolean {
    return this.#halted !== undefined || this.#isFinished;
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
    const size = record.changes.bytes * quotaWeightOf(this.state) + 1;
    void this.#prefetchQueue.run(record.publisher, size, () =>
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
    if (this.#isFinished) return;
    if (this.#isOver) this.#advance();
  }

  get #isOver(): boolean {
    return this.#storage.heads.isOver(this.state);
  }

  #finish(): void {
    this.#isFinished = true;
    this.commits.stop();
  }

  #advance(): void {
    this.#finish();
    this.#advanceEpoch();
  }

  start(): void {
    this.#storage.decryptor.resume(this.state);
    this.#loop.push({ type: "start" });
  }

  async stop(): Promise<void> {
    this.#finish();
    await this.#loop.stop();
  }

  #perform(effect: DelegatedEffect<FollowerEffect>): void {
    switch (effect.type) {
      case "batches-needed":
        return this.#readBack(effect);
      case "commits-processed":
        return this.commits.onProcessed(effect);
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

  onContact(source: string, contact: Contact): void {
    switch (contact.kind) {
      case "verified":
        return this.#onVerified(source);
      case "nothing-new":
        return this.#onUpToDate(source);
      case "invalid":
        return this.#onInvalidResponse(source, contact.fault);
      case "failed":
        this.#opinions.recordNoResponse(source, contact.error);
        if (this.#opinions.hasNoHealthySource && this.followed.every((other) => other === source))
          this.#problem ??= {
            code: "no-source",
            evidence: `no source responds (${causeOf(contact.error)})`,
          };
    }
  }

  onSplits(groups: readonly SplitGroup[]): void {
    const { writers } = this.#storage.newest;
    for (const { group, members, wire } of groups) {
      rememberSplit(this.#storage, wire);
      const names = members.map((author) => writers[author]?.name);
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
        if (isOutdated && !this.#isFinished) this.#serveOlderCheckpoint();
      })
      .catch(terminate);
  }

  #onVerified(source: string): void {
    const isFirst = this.#upstream === undefined;
    this.#upstream = source;
    this.#contactMs = performance.now();
    this.#opinions.record(source, "ok", "its responses verify");
    this.#problem = undefined;
    if (isFirst) this.#serveOlderCheckpoint();
  }

  /** Advances if this epoch has no more batches: to the next epoch, or to a group that split off. */
  #endIfReached(): void {
    if (!this.#machine.isAtEnd || this.#isFinished) return;
    const isSplit = !this.#isOver && this.#storage.newest.group !== this.#storage.network.group;
    if (!isSplit) return this.#advance();
    this.#finish();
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
    countInvalid(this.#storage.metrics, source, fault);
    this.#opinions.record(source, "suspected", `its response does not verify: ${fault.detail}`);
    // Anybody can become a neighbour, and the operator can do nothing about one.
    if (!this.#sources.includes(source)) return;
    this.#problem = {
      code: "source-invalid",
      evidence: `${source} sent a response that does not verify: ${fault.detail}`,
    };
  }
}

/** The system's error or the HTTP status. The message may name a source that strangers need not know. */
function causeOf(error: unknown): string {
  return error instanceof ServerError ? `HTTP ${error.status}` : codeOf(error) || "no response";
}
