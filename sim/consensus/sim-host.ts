import type { DelegatedEffect, LoopClock } from "../../src/app/host/loop/index.ts";
import {
  Archive,
  type CertifiedHead,
  type HostStore,
  openHostStore,
} from "../../src/app/host/store/index.ts";
import { type Digest, Prng, runToEnd } from "../../src/core/base/index.ts";
import type { AcceptedBatch } from "../../src/core/consensus/index.ts";
import type { Verifier } from "../../src/core/crypto/index.ts";
import {
  blobsOf,
  DirectoryStore,
  EncodedChanges,
  leavesOf,
  lookup,
  type MirrorEvent,
  type MirrorState,
  readUpdate,
  type SignedUpdate,
  stateKeys,
} from "../../src/core/mirror/index.ts";
import type { OpinionView } from "../../src/core/replica/index.ts";
import { SimBlobStore } from "../kernel/blob-store.ts";
import { type DiskPlan, SimDisk } from "../kernel/disk.ts";
import type { HttpServer } from "../kernel/http.ts";
import { SimStateStore } from "../kernel/stores.ts";
import { type SimEpoch, SimSync } from "../sync/sim-sync.ts";
import type { ProvenOffence, WorldContext } from "./world-context.ts";

export const home = "/data";

/** Common part of simulated writers and readers: a disk, the stores on it, and restarts. */
export abstract class SimHost {
  readonly id: string;
  readonly world: WorldContext;
  readonly disk: SimDisk;
  readonly state: SimStateStore;
  readonly blobs = new SimBlobStore();
  readonly random: Prng;
  /**
   * Whether its actions are checked. That ends when it starts from an old copy of its disk: it may then sign a slot
   * twice.
   */
  isHonest: boolean;
  isUp = false;
  /** Permanently down: {@link boot} does nothing. */
  isRetired = false;
  /** Stopped by a signal. Events that happen meanwhile reach it when it resumes. */
  isPaused = false;
  readonly #deferred: (() => void)[] = [];
  /** Disk fault of its first incarnation. */
  firstFault: DiskPlan | undefined;
  /** Error with which its last incarnation halted. */
  halted: string | undefined;
  /** The newest checkpoint that it knows to be certified. */
  head: CertifiedHead | undefined;
  store: HostStore | undefined;
  /** Increases at every start and every crash. Callbacks of an earlier incarnation are ignored. */
  incarnation = 0;
  readonly #changes = new Map<Digest, EncodedChanges>();
  readonly #accepted = new Map<number, AcceptedBatch>();
  /** Error of its clock, milliseconds, and the growth of that error per millisecond. */
  skewMs = 0;
  drift = 0;
  /** Alters its responses to hosts that catch up. Adversaries replace it. */
  wrapServer: (honest: HttpServer) => HttpServer = (honest) => honest;
  #sync: SimSync | undefined;
  /** Signatures that it has checked. */
  signatureChecks = 0;
  protected readonly verifier: Verifier = {
    verify: (...args) => {
      this.signatureChecks++;
      return this.world.signatures.verifier.verify(...args);
    },
  };

  constructor(world: WorldContext, id: string, isHonest: boolean) {
    this.world = world;
    this.id = id;
    this.isHonest = isHonest;
    this.random = new Prng(world.random.next());
    this.disk = new SimDisk(async () => {
      await world.scheduler.sleep(this.world.syncMs(this.random));
      await new Promise<void>((resolve) => this.whenAwake(resolve));
    });
    this.disk.onCrash = () => this.crash("power");
    this.disk.onOutside = (path) => world.check.fail("I19", `${id} accessed ${path}`);
    this.state = new SimStateStore((work) => void world.scheduler.after(200, work));
  }

  abstract readonly machine: { readonly state: MirrorState } | undefined;
  protected abstract start(incarnation: number): Promise<void>;
  protected abstract stopRunning(): void;

  /** Starts the host from its disk. */
  async boot(): Promise<void> {
    if (this.isUp || this.isRetired) return;
    this.isUp = true;
    this.world.note("up", this.id, "starts");
    this.halted = undefined;
    const incarnation = ++this.incarnation;
    if (this.firstFault !== undefined) this.disk.plan(this.firstFault);
    this.firstFault = undefined;
    try {
      await this.start(incarnation);
    } catch (error) {
      if (incarnation === this.incarnation) this.fatal(error);
    }
  }

  /** Replaces its disk with an empty one. */
  wipeDisk(): void {
    this.disk.remove(home);
    this.state.clear();
    this.blobs.clear();
  }

  /**
   * Stops the host as SIGSTOP does: it does nothing, and its peers notice nothing. Everything missed runs when it
   * resumes.
   */
  pause(forMs: number): void {
    if (!this.isUp || this.isPaused) return;
    this.isPaused = true;
    this.world.scheduler.after(forMs, () => this.#resume());
  }

  #resume(): void {
    this.isPaused = false;
    for (const run of this.#deferred.splice(0)) run();
  }

  /** Runs now, or when the paused host resumes. */
  protected whenAwake(run: () => void): void {
    if (this.isPaused) this.#deferred.push(run);
    else run();
  }

  /** Clock for the loop of this incarnation. */
  protected get clock(): LoopClock {
    return {
      nowMs: () => this.wallMs(),
      elapsedMs: () => this.world.scheduler.nowMs,
      after: (ms, callback) => this.later(ms, callback),
      arrived: () => Promise.resolve(),
    };
  }

  /** Runs after `ms` milliseconds unless this incarnation has ended. Returns a function that cancels it. */
  protected later(ms: number, run: () => void): () => void {
    const { incarnation } = this;
    return this.world.scheduler.after(ms, () =>
      this.whenAwake(() => {
        if (incarnation === this.incarnation) run();
      }),
    );
  }

  wallMs(): number {
    const { nowMs } = this.world.scheduler;
    return Math.floor(this.world.epochMs + nowMs * (1 + this.drift) + this.skewMs);
  }

  protected async open(): Promise<{ readonly store: HostStore; readonly isGuardIntact: boolean }> {
    const { disk, state, blobs } = this;
    await disk.mkdir("/keys");
    const opened = await openHostStore(home, {
      files: disk,
      keysDirectory: "/keys",
      openState: async () => state,
      // Large content does not occur in this world.
      openBlobs: async () => blobs,
      setAside: async (path) => {
        if (path === `${home}/state`) state.clear();
        disk.remove(path);
      },
    });
    this.head = new Archive(state).certified();
    return opened;
  }

  /** Starts to catch up, and to serve the hosts that do. */
  protected startSync(epoch: Pick<SimEpoch, "store" | "machine" | "push" | "isWriter">): void {
    const { world, id, incarnation } = this;
    this.#sync = new SimSync({
      id,
      nodeKey: world.signatures.signer(`${id.replace("'", "")} node`).publicKey,
      http: world.http,
      clock: this.clock,
      verifier: this.verifier,
      seed: this.random.next(),
      head: () => this.head,
      wrapServer: this.wrapServer,
      whenAwake: () => new Promise((resolve) => this.whenAwake(resolve)),
      ignoresHints: world.plan.stress?.ignoresHints === true,
      onContact: (contact) => {
        if (contact.kind === "invalid") world.sometimes(`a source refused: ${contact.fault.code}`);
      },
      onUnreadable: (error) => this.onUnreadable(error),
      fatal: (error) => incarnation === this.incarnation && this.fatal(error),
    });
    this.#sync.enter({
      ...epoch,
      network: world.network,
      neighbours: () => world.neighboursOf(this),
    });
  }

  /** Ends the process by a kill or a power cut. A power cut also loses data that was not synced. */
  crash(cause: "kill" | "power"): void {
    if (this.isUp) {
      this.isUp = false;
      this.world.note("down", this.id, cause);
      this.incarnation++;
      this.#sync?.stop();
      this.#sync = undefined;
      this.stopRunning();
    }
    this.isPaused = false;
    this.#deferred.length = 0;
    this.#accepted.clear();
    this.#changes.clear();
    if (cause === "power") {
      this.disk.powerCut(this.random);
      this.state.powerCut(this.random);
    } else this.disk.kill();
  }

  protected fatal(error: unknown): void {
    const reason = error instanceof Error ? error.message : String(error);
    this.halted = reason;
    this.world.check.halted(this, error);
    this.crash("kill");
  }

  protected readonly view = {
    get: (key: string): Uint8Array | undefined => this.state.get(key),
    changes: (digest: Digest): EncodedChanges | undefined => this.#changes.get(digest),
  };

  /** Performs an effect that writers and readers share. */
  protected performShared(effect: DelegatedEffect): void {
    this.#performShared(effect);
    this.#sync?.onEffect(effect);
  }

  #performShared(effect: DelegatedEffect): void {
    const { check } = this.world;
    switch (effect.type) {
      case "accepted":
        check.accepted(this, effect.batch);
        this.world.note("commit", this.id, `commit ${effect.batch.index}`);
        this.#accepted.set(effect.batch.index, effect.batch);
        return;
      case "executed": {
        const batch = this.#accepted.get(effect.commit);
        this.#accepted.delete(effect.commit);
        if (batch !== undefined) check.executed(this, batch, effect);
        return;
      }
      case "certified":
        check.certified(this, effect.due, effect.note);
        this.head = effect;
        new Archive(this.state).storeCheckpoint(effect.due.size, effect.note);
        return;
      case "certificate":
        check.certificate(this, effect.certificate);
        this.store?.batches.addCertificate(effect.certificate);
        return;
      case "evidence":
        this.world.check.found(this, effect.verdict);
        this.#noteEvidence(effect.verdict);
        return;
      case "opinion":
        this.#onOpinion(effect.view);
        return;
      case "dropped":
        this.world.reportDropped(this, effect.code);
        return;
      default:
        return;
    }
  }

  /** Tells the checks and waiting clients how an update ended at this host. */
  protected reportFinished(event: Extract<MirrorEvent, { type: "finished" }>): void {
    this.world.check.finished(this, event);
    this.world.onFinished(this, event);
  }

  #onOpinion({ about, opinion }: OpinionView): void {
    this.world.sometimes(`opinion: ${opinion}`);
    this.world.note("opinion", this.id, `w${about} ${opinion}`);
  }

  /** Records that ordered evidence convicted a host. */
  protected reportConviction(evidence: ProvenOffence): void {
    this.world.check.convicted(this, evidence);
    this.#noteEvidence(evidence);
  }

  #noteEvidence(evidence: ProvenOffence): void {
    this.#noteOnce(`proof of ${evidence.offence.split(" ")[0]} by w${evidence.author}`);
  }

  readonly #noted = new Set<string>();

  #noteOnce(text: string): void {
    if (!this.#noted.has(text)) this.world.note("evidence", this.id, text);
    this.#noted.add(text);
  }

  /** Fetches a change list and all blobs that it references. Returns false if this incarnation ended meanwhile. */
  protected async fetchChanges(ref: { readonly digest: Digest }): Promise<boolean> {
    const { incarnation } = this;
    if (!(await this.#fetchBlob(ref.digest))) return false;
    const encoded = new EncodedChanges(await this.blobs.read(ref.digest));
    const list = runToEnd(encoded.read());
    if (list.ok)
      for (const digest of blobsOf(list.value).keys())
        if (!(await this.#fetchBlob(digest))) return false;
    if (incarnation !== this.incarnation) return false;
    this.#changes.set(ref.digest, encoded);
    return true;
  }

  async #fetchBlob(digest: Digest): Promise<boolean> {
    const { incarnation } = this;
    const isAlive = (): boolean => incarnation === this.incarnation && this.isUp;
    while (isAlive() && !this.blobs.has(digest)) {
      const bytes = await this.world.fetchContent(this, digest);
      if (isAlive() && bytes !== undefined) await this.#storeBlob(digest, bytes);
      if (!this.blobs.has(digest)) await this.world.scheduler.sleep(200 + this.random.below(500));
    }
    return isAlive();
  }

  async #storeBlob(digest: Digest, bytes: Uint8Array): Promise<void> {
    try {
      await this.blobs.putSmall([{ digest, bytes }]);
    } catch {
      this.world.sometimes("wrong content refused");
    }
  }

  /** Returns a pending update as its publisher signed it. */
  protected pendingUpdate(id: Digest): SignedUpdate | undefined {
    const pending = this.machine?.state.pending.get(id);
    if (pending === undefined) return undefined;
    const { signatures } = this.world;
    const update = readUpdate(pending.wire, undefined, signatures.verifier);
    return update.ok ? update.value : undefined;
  }

  get #directories(): DirectoryStore {
    const read = (root: Digest): Uint8Array | undefined => this.state.get(stateKeys.node(root));
    return new DirectoryStore(read, () => undefined);
  }

  /** Returns the digest of a file in the newest state, or undefined if there is none. */
  contentAt(tree: string, path: string): Digest | undefined {
    const names = [tree, ...path.split("/")];
    const entry = lookup(this.#directories, this.machine?.state.trees, names);
    return entry?.kind === "file" ? entry.digest : undefined;
  }

  /** Lists all files of the newest state. */
  *files(): Generator<{ readonly path: string; readonly digest: Digest }> {
    for (const { path, leaf } of leavesOf(this.#directories, this.machine?.state.trees))
      if (leaf.kind === "file") yield { path, digest: leaf.digest };
  }

  /**
   * Handles a record that cannot be read. The host does not serve it and continues, since other hosts have it. Without
   * a disk fault this fails the run.
   */
  protected onUnreadable(error: unknown): undefined {
    if (this.world.hadDiskFault(this)) this.world.sometimes("a damaged record was not served");
    else this.world.check.halted(this, error);
  }

  /** Reads batches back from the write-ahead log for execution. Undefined if this incarnation ended meanwhile. */
  protected async readBack(range: {
    readonly after: number;
    readonly until: number;
  }): Promise<readonly AcceptedBatch[] | undefined> {
    const { incarnation, store } = this;
    this.world.sometimes("batches were read back from the log");
    const batches = await store?.batches
      .batches(range.after, range.until)
      .catch((error) => this.onUnreadable(error));
    return incarnation === this.incarnation ? (batches ?? []) : undefined;
  }
}
