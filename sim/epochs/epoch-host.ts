import { type DelegatedEffect, HostLoop, type LoopClock } from "../../src/app/host/loop/index.ts";
import {
  Archive,
  type ContestedRefounding,
  type EpochPosition,
  type HostStore,
  installSnapshot,
  isContestDecided,
  isEpochFinished,
  openHostStore,
  readContest,
  readGroupEpoch,
  rebuildState,
  reopenHostStore,
  resolveEpochPosition,
  rewind,
  scheduleInstall,
  storeContest,
  unfinishedTransfer,
} from "../../src/app/host/store/index.ts";
import { defined } from "../../src/core/base/index.ts";
import type { Member, Network } from "../../src/core/committee/index.ts";
import { type Submission, segmentOf } from "../../src/core/consensus/index.ts";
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
import { SimDisk } from "../kernel/disk.ts";
import { failOnSkip } from "../kernel/no-skips.ts";
import { SimStateStore } from "../kernel/stores.ts";
import { EpochDuties } from "./epoch-duties.ts";
import { type EpochNode, type EpochRealm, memberOf } from "./epoch-realm.ts";
import { copySnapshot, keepWay, snapshotFor, tellOf } from "./epoch-transfer.ts";

const home = "/data";

/** A host that lives through epochs: the unmodified machines, loop and store, on a disk that can fail. */
export class EpochHost implements EpochNode {
  readonly name: string;
  readonly world: EpochRealm;
  readonly disk: SimDisk;
  readonly state: SimStateStore;
  readonly blobs = new SimBlobStore();
  /** Names of the key pairs on its disk, which are synced when made, and the epochs in which it has signed. */
  readonly keys = new Set<string>();
  readonly entered = new Set<number>();
  stage: EpochPosition | undefined;
  store: HostStore | undefined;
  writer: WriterHost | undefined;
  follower: FollowerHost | undefined;
  head: EpochNode["head"];
  #writerLoop: HostLoop | undefined;
  #followerLoop: HostLoop<FollowerInput, FollowerEffect> | undefined;
  life = 0;
  isUp = false;
  isBurnt = false;
  isHoarder = false;
  #isMoving = false;
  readonly #duties = new EpochDuties(this);
  /** Name of the key pair in the genesis or in its request to join. */
  readonly #first: string;

  constructor(world: EpochRealm, name: string) {
    this.world = world;
    this.name = name;
    this.#first = `${name} 0`;
    this.keys.add(this.#first);
    this.disk = new SimDisk(() => world.scheduler.sleep(1 + world.random.below(4)));
    this.disk.onCrash = () => this.crash("power");
    this.state = new SimStateStore((work) => void world.scheduler.after(100, work));
  }

  get member(): Member {
    return memberOf(this.world, this.name, this.#first);
  }

  get network(): Network {
    return defined(this.stage, "it runs").network;
  }
  get epoch(): number {
    return this.stage?.network.epoch ?? -1;
  }
  get machine(): WriterHost | FollowerHost | undefined {
    return this.writer ?? this.follower;
  }
  async boot(): Promise<void> {
    if (this.isUp || this.isBurnt) return;
    this.isUp = true;
    await this.disk.mkdir(home);
    if (this.life === 0) await createGuard(`${home}/guard`, this.disk);
    await this.#begin(undefined, []);
  }

  crash(how: "kill" | "power"): void {
    if (!this.isUp) return;
    this.isUp = false;
    this.world.died(this);
    this.#isMoving = false;
    this.#stopRunning();
    if (how === "kill") return this.disk.kill();
    this.disk.powerCut(this.world.random);
    this.state.powerCut(this.world.random);
  }

  /** Destroys the host with its disk and its keys. */
  burn(): void {
    this.crash("kill");
    this.isBurnt = true;
  }

  #stopRunning(): void {
    this.life++;
    this.store = undefined;
    void this.#writerLoop?.stop();
    void this.#followerLoop?.stop();
    this.#writerLoop = undefined;
    this.#followerLoop = undefined;
    this.world.disconnect(this);
    this.writer = undefined;
    this.follower = undefined;
  }

  async #begin(before: HostStore | undefined, left: readonly Submission[]): Promise<void> {
    const life = ++this.life;
    const { world } = this;
    try {
      const { store, isGuardWhole, stage } = await this.#open(before);
      if (life !== this.life) return;
      const { network } = stage;
      const self = readContest(store.state) === undefined ? stage.self : undefined;
      const isNewHere = readGroupEpoch(store.state)?.epoch !== network.epoch;
      const hasSignedElsewhere =
        self !== undefined && network.epoch > 0 && isNewHere && this.entered.has(network.epoch);
      const recovery = await store.recover(network, {
        isGuardWhole,
        self,
        genesisFile: "genesis.json",
        hasSignedElsewhere,
        isAway: self !== stage.self,
      });
      if (life !== this.life) return;
      if (isEpochFinished(store.state, stage)) return await this.#begin(store, left);
      this.store = store;
      this.stage = stage;
      this.head = new Archive(store.state).certified();
      this.#duties.begin();
      // A host that left the committee orders nothing any more, and tells its clients so.
      if (self !== undefined) return this.#runWriter(recovery, left);
      world.died(this);
      if (network === stage.newest) this.#duties.eraseOld();
      this.#runFollower(recovery);
    } catch (error) {
      if (life === this.life && this.isUp) world.failed.push(error);
    }
  }

  async #open(
    before: HostStore | undefined,
  ): Promise<{ store: HostStore; isGuardWhole: boolean; stage: EpochPosition }> {
    let stage: EpochPosition | undefined;
    const { verifier, genesis: chosen } = this.world;
    const { nodeKey } = this.member;
    const guardName = (state: HostStore["state"]): string => {
      stage = resolveEpochPosition({ chosen, state, verifier, role: "writer", nodeKey });
      return stage.network.epoch === 0 ? "guard" : `guard-${stage.network.epoch}`;
    };
    const opened =
      before === undefined
        ? await openHostStore(
            home,
            {
              files: this.disk,
              openState: async () => this.state,
              openBlobs: async () => this.blobs,
              removeAll: async (path) => {
                if (path === `${home}/state`) this.state.clear();
                this.disk.remove(path);
              },
            },
            guardName,
          )
        : await reopenHostStore(before, guardName);
    const { store } = opened;
    const epoch = Math.max(0, ...this.entered);
    const signed = epoch > 0 ? { epoch, writers: chosen.writers.length } : undefined;
    const rebuilder = { network: chosen, verifier, directory: home, signed };
    if ((await rebuildState(store, rebuilder))?.ok) return this.#open(store);
    const chosenStage = defined<EpochPosition>(stage, "chosen while it opens");
    const { newest } = chosenStage;
    const snapshot = unfinishedTransfer(store.state);
    if (snapshot !== undefined) await installSnapshot(store, { snapshot, newest });
    else if (!(await rewind(store, { newest, verifier }))) return { ...opened, stage: chosenStage };
    return this.#open(store);
  }

  /** Starts over from another host's snapshot, if this host is far behind it. */
  async #takeSnapshot(other: EpochHost): Promise<boolean> {
    const { life, store } = this;
    const named = snapshotFor(other, this);
    if (store === undefined || other.store === undefined || named === undefined) return false;
    const isWhole = await copySnapshot(named, other.store, store);
    if (life !== this.life || !isWhole) return !isWhole;
    await scheduleInstall(store, named);
    this.#moveOn({ isWhole: false });
    return true;
  }

  readonly #view = {
    get: (key: string): Uint8Array | undefined => this.state.get(key),
    changes: (): undefined => undefined,
  };

  get #clock(): LoopClock {
    const { life, world } = this;
    return {
      nowMs: () => world.nowMs,
      elapsedMs: () => world.scheduler.nowMs,
      after: (ms, then) => world.scheduler.after(ms, () => life === this.life && then()),
      arrived: () => Promise.resolve(),
    };
  }

  // ── a writer ──

  /** Returns the name of the key pair that `network` lists for this host. */
  pair(network: Network): string | undefined {
    const entry = network.writers.find(({ nodeKey }) => nodeKey === this.member.nodeKey);
    return [...this.keys].find(
      (pair) => this.world.signer(`${pair} block`).publicKey === entry?.blockKey,
    );
  }

  #runWriter(recovery: HostRecovery, left: readonly Submission[]): void {
    const { life, network, world } = this;
    const pair = defined(this.pair(network), "it has the keys of its epoch");
    const author = defined(this.stage?.self, "a writer has its place");
    this.entered.add(network.epoch);
    const signer = (role: string) => world.signer(`${pair} ${role}`);
    this.writer = new WriterHost({
      network,
      author,
      recovery,
      verifier: world.verifier,
      view: this.#view,
      blockSigner: signer("block"),
      cosignSigner: signer("cosign"),
      hostSigner: world.signer(`${this.name} node`),
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      seed: world.random.next(),
    });
    this.#writerLoop = new HostLoop({
      host: this.writer,
      store: defined(this.store, "it is open"),
      clock: this.#clock,
      perform: (effect) => life === this.life && this.#perform(effect),
      onFatal: async (error) => void (life === this.life && world.failed.push(error)),
    });
    this.push({ type: "start" });
    for (const submission of left) this.push({ type: "submit", ...submission });
    world.connect(this);
    this.#duties.endByTime();
    this.#look();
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

  order(kind: number, wire: Uint8Array): void {
    this.push({ type: "submit", ticket: 0, segment: segmentOf(kind, [wire]) });
  }

  #perform(effect: DelegatedEffect | DelegatedEffect<FollowerEffect>): void {
    const { world } = this;
    switch (effect.type) {
      case "send":
        return world.carry(this, effect.link.peer, effect.frame);
      case "broadcast":
        for (const { peer } of effect.links) world.carry(this, peer, effect.frame);
        return;
      case "serve-records":
      case "serve-range":
        return void this.store
          ?.answer(effect, (name) => this.writer?.recent(name))
          .then((frame) => world.carry(this, effect.link.peer, frame));
      case "disconnect":
        return world.ban(this, effect.peer);
      case "batches-needed":
        return void this.store?.batches.batches(effect.after, effect.until).then((batches) => {
          this.push({ type: "batches", batches });
          this.#followerLoop?.push({ type: "batches", batches });
        });
      case "accepted":
        return world.accepted(this, effect.batch);
      case "certificate":
        return this.store?.batches.addCertificate(effect.certificate);
      case "certified":
        this.head = effect;
        new Archive(this.state).storeCheckpoint(effect.due.size, effect.note);
        world.certified(this, effect.due, effect.note);
        return queueMicrotask(() => this.#look());
      case "execution-paused":
        this.push({ type: "changes-here" });
        return this.#followerLoop?.push({ type: "changes-here" });
      case "mirror":
        failOnSkip(effect.event);
        if (effect.event.type === "epoch-ended") world.ended(this, effect.event.next);
        if (effect.event.type === "membership") queueMicrotask(() => this.#look());
        return;
      default:
        return;
    }
  }

  /** Called when the membership changes in the order, and after every certified checkpoint. */
  #look(): void {
    const state = this.machine?.state;
    if (state === undefined) return;
    const isOver = state.membership.next !== undefined && this.head?.due.size === state.log.size;
    if (isOver || this.follower?.isAtEnd === true) return this.#moveOn();
    if (this.writer !== undefined) this.#duties.look(state.membership);
  }

  #moveOn(left = { isWhole: true }): void {
    if (this.#isMoving || !this.isUp) return;
    const { store, writer } = this;
    // The store is still opening.
    if (store === undefined) return void this.world.scheduler.after(10, () => this.#moveOn(left));
    this.#isMoving = true;
    const [writerLoop, followerLoop] = [this.#writerLoop, this.#followerLoop];
    this.#stopRunning();
    const { life } = this;
    void (async () => {
      await (writerLoop ?? followerLoop)?.stop();
      if (life !== this.life || !this.isUp) return;
      const unstepped = (writerLoop?.takeUnprocessed() ?? []).filter(
        (input) => input.type === "submit",
      );
      const submissions = (
        left.isWhole ? [...(writer?.outstanding ?? []), ...unstepped] : []
      ).filter(({ segment }) => segment.kind < messageKinds.freshKeys);
      this.#isMoving = false;
      await this.#begin(store, submissions);
    })();
  }

  // ── a follower ──

  #runFollower(recovery: HostRecovery): void {
    const { life, network, world } = this;
    const until = this.stage?.until;
    this.follower = new FollowerHost({
      network,
      recovery,
      verifier: world.verifier,
      view: this.#view,
      ...(until === undefined ? {} : { until }),
    });
    this.#followerLoop = new HostLoop<FollowerInput, FollowerEffect>({
      host: this.follower,
      store: defined(this.store, "it is open"),
      clock: this.#clock,
      perform: (effect) => life === this.life && this.#perform(effect),
      onFatal: async (error) => void (life === this.life && world.failed.push(error)),
    });
    this.#followerLoop.push({ type: "start" });
  }

  /** Asks another host for news. A writer only wants to know whether there is a later epoch. */
  async ask(other: EpochHost): Promise<void> {
    const { life, stage } = this;
    if (stage === undefined || !this.isUp || readContest(this.state) !== undefined) return;
    const { network, newest } = stage;
    const commit = this.follower?.lastCommit.index ?? Number.MAX_SAFE_INTEGER;
    const told = await tellOf(other, {
      group: network.group,
      epoch: network.epoch,
      known: newest.epoch,
      commit,
    });
    if (life !== this.life) return;
    if (told.kind === "hops") return this.learn(told.hops);
    if (this.follower !== undefined && (await this.#takeSnapshot(other))) return;
    if (told.kind === "news") {
      const { range, note } = told;
      this.#followerLoop?.push({ type: "news", source: other.name, range, note });
    }
    this.#duties.sayReady();
    this.#duties.lookForTheLost();
  }

  contest(about: ContestedRefounding): void {
    if (!this.isUp || isContestDecided(this.state, about.document)) return;
    if (readContest(this.state) === undefined) storeContest(this.state, about);
    else if (this.writer === undefined) return;
    this.#moveOn({ isWhole: false });
  }

  learn(hops: readonly Uint8Array[]): void {
    const { newest } = defined(this.stage, "it runs");
    const isFurther = keepWay(this, hops).epoch > newest.epoch;
    // The host leaves before the end of its epoch, so it cannot tell which of its submissions were ordered.
    this.world.died(this);
    if (isFurther) this.#moveOn({ isWhole: false });
  }
}
