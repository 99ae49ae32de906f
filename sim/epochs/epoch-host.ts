import { hopPusher, SnapshotService } from "../../src/app/host/committee/index.ts";
import { type DelegatedEffect, HostLoop, type LoopClock } from "../../src/app/host/loop/index.ts";
import {
  Archive,
  type ContestedRefounding,
  type EpochPosition,
  type HostStore,
  installSnapshot,
  isContestDecided,
  isEpochFinished,
  type LogRequest,
  openHostStore,
  readContest,
  readGroupEpoch,
  rebuildState,
  reopenHostStore,
  resolveEpochPosition,
  rewind,
  storeContest,
  unfinishedTransfer,
} from "../../src/app/host/store/index.ts";
import { PeerRequestQueue } from "../../src/app/host/sync/index.ts";
import { Supervisor } from "../../src/app/shared/async/index.ts";
import { defined, limits, ok, type Result } from "../../src/core/base/index.ts";
import { encode } from "../../src/core/codec/index.ts";
import type { Member, Network } from "../../src/core/committee/index.ts";
import { type AcceptedBatch, type Submission, segmentOf } from "../../src/core/consensus/index.ts";
import type { Verifier } from "../../src/core/crypto/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  type FollowerInput,
  type HostInput,
  type HostRecovery,
  WriterHost,
} from "../../src/core/replica/index.ts";
import { createGuard } from "../../src/io/files/index.ts";
import { SimBlobStore } from "../kernel/blob-store.ts";
import { describeError } from "../kernel/checks.ts";
import { nonceOf } from "../kernel/crypto.ts";
import { SimDisk } from "../kernel/disk.ts";
import type { HttpServer } from "../kernel/http.ts";
import { failOnSkip } from "../kernel/no-skips.ts";
import { SimStateStore } from "../kernel/stores.ts";
import { SimSync, silentLog } from "../sync/sim-sync.ts";
import { EpochServices } from "./epoch-services.ts";
import { type EpochNode, type EpochWorldContext, memberOf } from "./epoch-world-context.ts";

const home = "/data";

/** A host that runs through several epochs: the unmodified state machines, loop, store and catching up, on a disk that can fail. */
export class EpochHost implements EpochNode {
  readonly name: string;
  readonly world: EpochWorldContext;
  readonly disk: SimDisk;
  readonly state: SimStateStore;
  readonly blobs = new SimBlobStore();
  /** Names of the key pairs on its disk, which are synced on creation, and the epochs in which it has signed. */
  readonly keys = new Set<string>();
  readonly signedEpochs = new Set<number>();
  stage: EpochPosition | undefined;
  store: HostStore | undefined;
  writer: WriterHost | undefined;
  follower: FollowerHost | undefined;
  head: EpochNode["head"];
  #writerLoop: HostLoop | undefined;
  #peerRequests: PeerRequestQueue | undefined;
  #followerLoop: HostLoop<FollowerInput, FollowerEffect> | undefined;
  incarnation = 0;
  isUp = false;
  isDestroyed = false;
  keepsOldKeys = false;
  /** Set if the host is faulty forever. */
  fate: string | undefined;
  /** Returns what it sends instead of a frame; `undefined` to send nothing. Adversaries replace it. */
  outgoing: (frame: Uint8Array, to: EpochHost) => Uint8Array | undefined = (frame) => frame;
  /** Its settings: `role`, `[sync] replay_max`, `[retain] history` and `[sync] from`. */
  role: "writer" | "reader" = "writer";
  replayMax = 30;
  history: "all" | "epoch" = "all";
  configured: readonly string[] = [];
  /** The hosts that it knows from gossip. */
  neighbours: readonly string[] = [];
  signatureChecks = 0;
  readonly #verifier: Verifier = {
    verify: (...args) => {
      this.signatureChecks++;
      return this.world.verifier.verify(...args);
    },
  };
  #wrapServer: (honest: HttpServer) => HttpServer = (honest) => honest;
  #sync: SimSync | undefined;
  #supervisor: Supervisor | undefined;
  /** Counts its processes. Unlike `incarnation`, it stays when the host opens another epoch. */
  #process = 0;
  #isReopening = false;
  /**
   * Accepted batches by index. They count only once they are executed: those beyond the end of an epoch are void.
   * Bound: the executor's queue (`queueMax`); cleared when the host crashes or reopens its store.
   */
  readonly #unexecuted = new Map<number, AcceptedBatch>();
  readonly #services = new EpochServices(this);
  /** Name of the key pair in the genesis or in its request to join. */
  readonly #firstPair: string;

  constructor(world: EpochWorldContext, name: string) {
    this.world = world;
    this.name = name;
    this.#firstPair = `${name} 0`;
    this.keys.add(this.#firstPair);
    this.disk = new SimDisk(() => world.scheduler.sleep(1 + world.random.below(4)));
    this.disk.onCrash = () => this.crash("power");
    this.disk.onOutside = (path) => world.fail("I19", `${name} accessed ${path}`);
    this.state = new SimStateStore((work) => void world.scheduler.after(100, work));
  }

  get id(): string {
    return this.name;
  }

  get isHonest(): boolean {
    return this.fate === undefined;
  }

  get member(): Member {
    return memberOf(this.world, this.name, this.#firstPair);
  }

  get network(): Network {
    return defined(this.stage, "the host is running").network;
  }
  get epoch(): number {
    return this.stage?.network.epoch ?? -1;
  }
  get machine(): WriterHost | FollowerHost | undefined {
    return this.writer ?? this.follower;
  }
  async boot(): Promise<void> {
    if (this.isUp || this.isDestroyed) return;
    this.isUp = true;
    if (this.incarnation === 0 && this.role === "writer" && this.configured.length === 0)
      this.configured = this.world.addressesForJoining(this);
    this.#startProcess();
    const process = this.#process;
    await this.disk.mkdir(home);
    if (this.incarnation === 0) await createGuard(`${home}/guard`, this.disk);
    if (process === this.#process) await this.#begin(undefined, []);
  }

  crash(cause: "kill" | "power"): void {
    if (!this.isUp) return;
    this.isUp = false;
    this.world.voidSubmissions(this);
    this.#isReopening = false;
    this.#process++;
    this.#sync?.stop();
    void this.#stopRunning();
    [this.#sync, this.#supervisor] = [undefined, undefined];
    if (cause === "kill") return this.disk.kill();
    this.disk.powerCut(this.world.random);
    this.state.powerCut(this.world.random);
  }

  #halt(error: unknown): void {
    this.world.fail("I21", `${this.name} stopped: ${describeError(error)}`);
  }

  /** Destroys the host with its disk and its keys. */
  destroy(): void {
    this.crash("kill");
    this.isDestroyed = true;
  }

  /** Resolves once no service uses the store any more. */
  async #stopRunning(): Promise<void> {
    this.incarnation++;
    this.store = undefined;
    this.#unexecuted.clear();
    void this.#writerLoop?.stop();
    void this.#followerLoop?.stop();
    this.#writerLoop = undefined;
    this.#followerLoop = undefined;
    this.world.links.disconnect(this);
    this.writer = undefined;
    this.follower = undefined;
    await Promise.all([this.#sync?.leave(), this.#supervisor?.stop()]);
  }

  async #begin(previous: HostStore | undefined, carriedOver: readonly Submission[]): Promise<void> {
    const incarnation = ++this.incarnation;
    try {
      const { store, isGuardIntact, stage } = await this.#open(previous);
      if (incarnation !== this.incarnation) return;
      const { network } = stage;
      const self = readContest(store.state) === undefined ? stage.self : undefined;
      const isNewEpoch = readGroupEpoch(store.state)?.epoch !== network.epoch;
      const hasSignedElsewhere =
        self !== undefined &&
        network.epoch > 0 &&
        isNewEpoch &&
        this.signedEpochs.has(network.epoch);
      const recovery = await store.recover(network, {
        isGuardIntact,
        self,
        genesisFile: "genesis.json",
        hasSignedElsewhere,
        isAway: self !== stage.self,
      });
      if (incarnation !== this.incarnation) return;
      if (isEpochFinished(store.state, stage)) return await this.#begin(store, carriedOver);
      this.store = store;
      this.stage = stage;
      this.head = new Archive(store.state).certified();
      this.#services.begin();
      if (self === undefined) this.#runFollower(recovery);
      else this.#runWriter(recovery, carriedOver);
      this.#startServices();
    } catch (error) {
      if (incarnation === this.incarnation && this.isUp) this.#halt(error);
    }
  }

  async #open(
    previous: HostStore | undefined,
  ): Promise<{ store: HostStore; isGuardIntact: boolean; stage: EpochPosition }> {
    let stage: EpochPosition | undefined;
    const { verifier, genesis: chosen } = this.world;
    const { nodeKey } = this.member;
    const guardName = (state: HostStore["state"]): string => {
      stage = resolveEpochPosition({ chosen, state, verifier, role: this.role, nodeKey });
      return stage.network.epoch === 0 ? "guard" : `guard-${stage.network.epoch}`;
    };
    const opened =
      previous === undefined
        ? await openHostStore(
            home,
            {
              files: this.disk,
              openState: async () => this.state,
              openBlobs: async () => this.blobs,
              setAside: async (path) => {
                if (path === `${home}/state`) this.state.clear();
                this.disk.remove(path);
              },
            },
            guardName,
          )
        : await reopenHostStore(previous, guardName);
    const { store } = opened;
    const epoch = Math.max(0, ...this.signedEpochs);
    const signed = epoch > 0 ? { epoch, writers: chosen.writers.length } : undefined;
    const rebuilder = { network: chosen, verifier, directory: home, signed };
    if ((await rebuildState(store, rebuilder))?.ok) return this.#open(store);
    const position = defined<EpochPosition>(stage, "the epoch is resolved while the store opens");
    const { newest } = position;
    const snapshot = unfinishedTransfer(store.state);
    if (snapshot !== undefined) await installSnapshot(store, { snapshot, newest });
    else if (!(await rewind(store, { newest, verifier }))) return { ...opened, stage: position };
    return this.#open(store);
  }

  readonly #view = {
    get: (key: string): Uint8Array | undefined => this.state.get(key),
    changes: (): undefined => undefined,
  };

  get #clock(): LoopClock {
    const { incarnation, world } = this;
    return {
      nowMs: () => world.nowMs,
      elapsedMs: () => world.scheduler.nowMs,
      after: (ms, callback) =>
        world.scheduler.after(ms, () => incarnation === this.incarnation && callback()),
      arrived: () => Promise.resolve(),
    };
  }

  // ── a writer ──

  /** Returns the name of the key pair that `network` lists for this host. */
  keyPairIn(network: Network): string | undefined {
    const entry = network.writers.find(({ nodeKey }) => nodeKey === this.member.nodeKey);
    return [...this.keys].find(
      (pair) => this.world.signer(`${pair} block`).publicKey === entry?.blockKey,
    );
  }

  #runWriter(recovery: HostRecovery, carriedOver: readonly Submission[]): void {
    const { incarnation, network, world } = this;
    const pair = defined(this.keyPairIn(network), "a writer has the keys of its epoch");
    const author = defined(this.stage?.self, "a writer has an index");
    this.signedEpochs.add(network.epoch);
    const signer = (role: string) => world.signer(`${pair} ${role}`);
    this.writer = new WriterHost({
      network,
      author,
      recovery,
      verifier: this.#verifier,
      view: this.#view,
      blockSigner: signer("block"),
      cosignSigner: signer("cosign"),
      hostSigner: world.signer(`${this.name} node`),
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      seed: world.random.next(),
      nonce: nonceOf(`${this.id} ${this.incarnation}`),
    });
    this.#writerLoop = new HostLoop({
      host: this.writer,
      store: defined(this.store, "the store is open"),
      clock: this.#clock,
      perform: (effect) => incarnation === this.incarnation && this.#perform(effect),
      onFatal: async (error) => void (incarnation === this.incarnation && this.#halt(error)),
    });
    this.#peerRequests = new PeerRequestQueue(
      (request) => this.#serve(request, incarnation),
      () => world.scheduler.nowMs,
    );
    this.push({ type: "start" });
    for (const submission of carriedOver) this.push({ type: "submit", ...submission });
    world.startWriter(this);
    this.#services.scheduleTimeUp();
    this.#reconcile();
  }

  /** Returns how long a large response waited for the link, as a real writer does. */
  async #serve(request: LogRequest, incarnation: number): Promise<number> {
    const { world } = this;
    if (incarnation !== this.incarnation) return 0;
    const frame = await this.store?.answer(request, (name) => this.writer?.recent(name));
    if (frame === undefined || incarnation !== this.incarnation) return 0;
    const flow = world.links.send(this, request.link.peer, frame);
    const sentMs = world.scheduler.nowMs;
    if (flow === undefined || frame.length < limits.payloadBytesMax / 2) return 0;
    while (flow.queuedBytes > 0) await world.scheduler.sleep(50);
    return world.scheduler.nowMs - sentMs;
  }

  push(input: HostInput): void {
    this.#writerLoop?.push(input);
  }

  /** Submits an application message. Returns false if this host orders nothing now. */
  submit(ticket: number, text: string): boolean {
    if (this.writer === undefined || !this.writer.vitals.isSigning) return false;
    const segment = segmentOf(messageKinds.application, [Buffer.from(text)]);
    this.push({ type: "submit", ticket, segment });
    return true;
  }

  submitControl(kind: number, wire: Uint8Array): void {
    this.push({ type: "submit", ticket: 0, segment: segmentOf(kind, [wire]) });
  }

  #perform(effect: DelegatedEffect): void {
    this.#performOwn(effect);
    this.#sync?.onEffect(effect);
  }

  #performOwn(effect: DelegatedEffect): void {
    const { world } = this;
    switch (effect.type) {
      case "send":
        return void world.links.send(this, effect.link.peer, effect.frame);
      case "broadcast":
        for (const { peer } of effect.links) world.links.send(this, peer, effect.frame);
        return;
      case "serve-records":
      case "serve-range":
        return void this.#peerRequests?.enqueue(effect);
      case "disconnect":
        return world.links.ban(this, effect.peer, effect.code);
      case "batches-needed":
        return void this.store?.batches.batches(effect.after, effect.until).then((batches) => {
          this.push({ type: "batches", batches });
          this.#followerLoop?.push({ type: "batches", batches });
        });
      case "accepted":
        return void this.#unexecuted.set(effect.batch.index, effect.batch);
      case "executed": {
        const batch = defined(
          this.#unexecuted.get(effect.commit),
          "an executed batch was accepted",
        );
        this.#unexecuted.delete(effect.commit);
        return world.executed(this, batch);
      }
      case "certificate":
        world.certificate(this, effect.certificate);
        return this.store?.batches.addCertificate(effect.certificate);
      case "certified":
        this.head = effect;
        new Archive(this.state).storeCheckpoint(effect.due.size, effect.note);
        world.certified(this, effect.due, effect.note);
        return queueMicrotask(() => this.#reconcile());
      case "evidence":
        return world.accused(this, effect.verdict);
      case "execution-paused":
        this.push({ type: "changes-stored" });
        return this.#followerLoop?.push({ type: "changes-stored" });
      case "mirror":
        failOnSkip(effect.event);
        if (effect.event.type === "convicted") world.accused(this, effect.event.conviction);
        if (effect.event.type === "epoch-ended") world.ended(this, effect.event.next);
        if (effect.event.type === "membership") queueMicrotask(() => this.#reconcile());
        return;
      default:
        return;
    }
  }

  /** Called when the executed membership changes, and after every certified checkpoint. */
  #reconcile(): void {
    const state = this.machine?.state;
    if (state === undefined) return;
    const isOver = state.membership.next !== undefined && this.head?.due.size === state.log.size;
    if (isOver || this.follower?.isAtEnd === true) return this.#reopen();
    if (this.writer !== undefined) this.#services.reconcile(state.membership);
  }

  #reopen(): void {
    if (this.#isReopening || !this.isUp) return;
    const { store, writer } = this;
    // The store is still opening.
    if (store === undefined) return void this.world.scheduler.after(10, () => this.#reopen());
    this.#isReopening = true;
    const [writerLoop, followerLoop] = [this.#writerLoop, this.#followerLoop];
    // A host that leaves before the end of its epoch cannot tell which of its submissions were ordered.
    const sawEnd = writer?.state.membership.next !== undefined;
    if (!sawEnd) this.world.voidSubmissions(this);
    const stopped = this.#stopRunning();
    const { incarnation } = this;
    void (async () => {
      await Promise.all([stopped, (writerLoop ?? followerLoop)?.stop()]);
      if (incarnation !== this.incarnation || !this.isUp) return;
      const unprocessed = (writerLoop?.takeUnprocessed() ?? []).filter(
        (input) => input.type === "submit",
      );
      const submissions = (sawEnd ? [...(writer?.outstanding ?? []), ...unprocessed] : []).filter(
        ({ segment }) => segment.kind < messageKinds.freshKeys,
      );
      this.#isReopening = false;
      await this.#begin(store, submissions);
    })();
  }

  // ── a follower ──

  #runFollower(recovery: HostRecovery): void {
    const { incarnation, network, world } = this;
    const until = this.stage?.until;
    // A host that left the committee no longer orders anything, so its clients' pending requests fail.
    world.voidSubmissions(this);
    if (network === this.stage?.newest) this.#services.eraseOld();
    this.follower = new FollowerHost({
      network,
      recovery,
      verifier: this.#verifier,
      view: this.#view,
      ...(until === undefined ? {} : { until }),
    });
    this.#followerLoop = new HostLoop<FollowerInput, FollowerEffect>({
      host: this.follower,
      store: defined(this.store, "the store is open"),
      clock: this.#clock,
      perform: (effect) => incarnation === this.incarnation && this.#perform(effect),
      onFatal: async (error) => void (incarnation === this.incarnation && this.#halt(error)),
    });
    this.#followerLoop.push({ type: "start" });
  }

  contest(refounding: ContestedRefounding): void {
    if (!this.isUp || isContestDecided(this.state, refounding.document)) return;
    if (readContest(this.state) === undefined) storeContest(this.state, refounding);
    else if (this.writer === undefined) return;
    this.#reopen();
  }

  /** Takes a refounding of the current epoch. The administrators post it again and again, since a crash can lose it. */
  async post(document: Uint8Array): Promise<void> {
    const { epoch, world } = this;
    while (this.epoch === epoch && !this.isDestroyed) {
      void this.#sync?.hops?.take(encode([document]));
      await world.scheduler.sleep(5000);
    }
  }

  get processAndEpoch(): string {
    return `${this.#process} ${this.epoch}`;
  }

  get isCurrent(): boolean {
    return this.#sync?.catchUp.isCurrent === true;
  }

  hint(): void {
    this.#sync?.hint();
  }

  /** Makes the host a dishonest source from now on. */
  lie(wrap: (honest: HttpServer) => HttpServer): void {
    this.#wrapServer = wrap;
  }

  /** Starts the shipped services of the open epoch: snapshots, the push of hops, and catching up. */
  #startServices(): void {
    const { world, network, writer, history, incarnation } = this;
    const [store, stage] = [defined(this.store, "an open store"), defined(this.stage, "an epoch")];
    const sync = defined(this.#sync, "a running process");
    const host = this;
    const order = (kind: number, wire: Uint8Array): Result<void> =>
      ok(writer?.vitals.isSigning === true ? this.submitControl(kind, wire) : undefined);
    this.#supervisor = new Supervisor();
    this.#supervisor.add(
      new SnapshotService({
        ...{ network, store, history, nodeKey: this.member.nodeKey, log: silentLog },
        newest: stage.newest,
        verifier: sync.verifier,
        archive: new Archive(store.state, network),
        heads: {
          get newest() {
            return host.head;
          },
        },
        writer: writer && {
          get state() {
            return writer.state;
          },
          order,
        },
        hasEverything: () => true,
        clock: { ...sync.ports.clock, arrived: () => world.scheduler.sleep(1) },
        onMissing: () => undefined,
        fatal: (error) => void (incarnation === this.incarnation && this.#halt(error)),
      }),
    );
    this.#supervisor.add(this.#services.copier(store));
    const { self } = stage;
    if (writer !== undefined && self !== undefined && world.pushesHopsIn(network))
      this.#supervisor.add(hopPusher({ network, self, writer, store, ports: sync.ports }));
    void this.#supervisor.start();
    sync.enter({
      network,
      newest: stage.newest,
      store,
      isWriter: this.role === "writer",
      replayMax: this.replayMax,
      neighbours: () => this.neighbours,
      machine: defined(this.machine, "a running machine"),
      push: (input) => (this.#writerLoop ?? this.#followerLoop)?.push(input),
      configured: this.configured,
      isHalted: readContest(store.state) !== undefined,
      keepsHistory: history === "all",
      advanceEpoch: () => world.later(this, 0, () => this.#reopen()),
    });
  }

  #startProcess(): void {
    const { world, name } = this;
    const process = ++this.#process;
    const isRunning = (): boolean => process === this.#process;
    const fail = (error: unknown): void => void (isRunning() && this.#halt(error));
    this.#sync = new SimSync({
      id: name,
      nodeKey: this.member.nodeKey,
      http: world.http,
      clock: {
        ...this.#clock,
        after: (ms, run) => world.scheduler.after(ms, () => isRunning() && run()),
      },
      verifier: this.#verifier,
      seed: world.random.next(),
      head: () => this.head,
      wrapServer: (honest) => (request) => this.#wrapServer(honest)(request),
      ignoresHints: world.ignoresHints,
      // A read may overlap with dropping the history. The request fails, and the host goes on.
      onUnreadable: (error) => void (this.history === "all" && fail(error)),
      fatal: fail,
    });
  }
}
