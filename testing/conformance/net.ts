import {
  createSignatures,
  Lines,
  nonceOf,
  Scheduler,
  SimBlobStore,
  SimDisk,
  SimHttp,
  SimStateStore,
  SimSync,
} from "../../sim/index.ts";
import { type DelegatedEffect, HostLoop, type LoopClock } from "../../src/app/host/loop/index.ts";
import { type HostStore, openHostStore } from "../../src/app/host/store/index.ts";
import { type Author, Prng } from "../../src/core/base/index.ts";
import type { RelayMode } from "../../src/core/broadcast/index.ts";
import { type Network, networkOf } from "../../src/core/committee/index.ts";
import { type AcceptedBatch, type Algorithm, segmentOf } from "../../src/core/consensus/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  type FollowerInput,
  type HostInput,
  WriterHost,
} from "../../src/core/replica/index.ts";
import { createGuard } from "../../src/io/files/index.ts";
import type { BlobStore } from "../../src/io/ports/index.ts";

const home = "/data";
const startMs = 1_700_000_000_000;

/** An algorithm to test, and the committee that runs it. */
export interface Candidate {
  readonly algorithm: Algorithm;
  readonly parameters: unknown;
  /** Protocol version of the network. Default: 1. */
  readonly protocol?: number;
  readonly faults: {
    readonly n: number;
    readonly f: number;
    readonly c: number;
    readonly k: number;
  };
}

const networks = new WeakMap<ConformanceNet, SimHttp>();

/** Returns the HTTP over which the writers of a network catch up. `isLost` does not affect it. */
function httpOf(net: ConformanceNet): SimHttp {
  const { scheduler } = net;
  const paths = { delayMs: () => 20, isCut: () => false };
  const http = networks.get(net) ?? new SimHttp({ scheduler, lines: new Lines(scheduler), paths });
  networks.set(net, http);
  return http;
}

/** Base class of writers and readers: a simulated disk with the real store on it. */
class ConformanceHost {
  readonly net: ConformanceNet;
  readonly disk: SimDisk;
  readonly state: SimStateStore;
  readonly blobs = new SimBlobStore();
  /** Batches accepted since the last start, by index. */
  readonly accepted: AcceptedBatch[] = [];
  store: HostStore | undefined;
  /** Incarnation number, which increases at every start and crash. Timers and effects of an earlier one are ignored. */
  life = 0;

  constructor(net: ConformanceNet) {
    this.net = net;
    this.disk = new SimDisk(() => net.scheduler.sleep(1 + net.random.below(5)));
    this.state = new SimStateStore((work) => void net.scheduler.after(100, work));
  }

  protected open(): ReturnType<typeof openHostStore> {
    return openHostStore(home, {
      files: this.disk,
      openState: async () => this.state,
      openBlobs: async () => this.blobs as unknown as BlobStore,
      setAside: async (path) => {
        if (path === `${home}/state`) this.state.clear();
        this.disk.remove(path);
      },
    });
  }

  protected get clock(): LoopClock {
    const { life: incarnation } = this;
    const { scheduler } = this.net;
    return {
      nowMs: () => Math.floor(startMs + scheduler.nowMs),
      elapsedMs: () => scheduler.nowMs,
      after: (ms, callback) => scheduler.after(ms, () => incarnation === this.life && callback()),
      arrived: () => Promise.resolve(),
    };
  }

  protected readonly view = {
    get: (key: string): Uint8Array | undefined => this.state.get(key),
    changes: (): undefined => undefined,
  };
}

/** A writer: the real host, loop and store. */
export class ConformanceWriter extends ConformanceHost {
  readonly author: Author;
  #host: WriterHost | undefined;
  /** The time that each slice of a long execution takes, milliseconds. */
  sliceMs = 0;
  #loop: HostLoop | undefined;
  #sync: SimSync | undefined;

  constructor(net: ConformanceNet, author: Author) {
    super(net);
    this.author = author;
  }

  get host(): WriterHost | undefined {
    return this.#host;
  }

  async boot(): Promise<void> {
    const { network, signatures, random } = this.net;
    const incarnation = ++this.life;
    await this.disk.mkdir(home);
    if (this.life === 1) await createGuard(`${home}/guard`, this.disk);
    const { store, isGuardIntact } = await this.open();
    const recovery = await store.recover(network, {
      isGuardIntact,
      self: this.author,
      genesisFile: "genesis.json",
    });
    if (incarnation !== this.life) return;
    this.store = store;
    this.accepted.length = 0;
    this.#host = new WriterHost({
      network,
      author: this.author,
      blockSigner: signatures.signer(`w${this.author} block`),
      cosignSigner: signatures.signer(`w${this.author} cosign`),
      hostSigner: signatures.signer(`w${this.author} node`),
      verifier: signatures.verifier,
      view: this.view,
      spreading: { mode: this.net.relayMode },
      pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
      recovery,
      seed: random.next(),
      nonce: nonceOf(`${this.author} ${incarnation}`),
    });
    this.#loop = new HostLoop({
      host: this.#host,
      store,
      clock: this.clock,
      perform: (effect) => incarnation === this.life && this.#perform(effect),
      onFatal: async (error) => {
        if (incarnation === this.life) this.net.failed.push(error);
      },
    });
    this.#loop.push({ type: "start" });
    this.net.connect(this);
    this.#startSync(store, this.#host);
  }

  #startSync(store: HostStore, machine: WriterHost): void {
    const { network, signatures, failed } = this.net;
    const id = `w${this.author}`;
    const fail = (error: unknown): void => void failed.push(error);
    this.#sync = new SimSync({
      id,
      nodeKey: signatures.signer(`${id} node`).publicKey,
      http: httpOf(this.net),
      clock: this.clock,
      verifier: signatures.verifier,
      seed: this.author,
      head: () => undefined,
      onUnreadable: fail,
      fatal: fail,
    });
    this.#sync.enter({
      network,
      store,
      machine,
      push: (input) => this.push(input),
      isWriter: true,
    });
  }

  /** Ends the process. A power cut also loses what was not synced. */
  crash(cause: "kill" | "power"): void {
    this.life++;
    this.#sync?.stop();
    void this.#loop?.stop();
    this.#loop = undefined;
    this.#host = undefined;
    this.net.disconnect(this);
    if (cause === "kill") return this.disk.kill();
    this.disk.powerCut(this.net.random);
    this.state.powerCut(this.net.random);
  }

  get isUp(): boolean {
    return this.#loop !== undefined;
  }

  push(input: HostInput): void {
    this.#loop?.push(input);
  }

  submit(ticket: number, text: string): void {
    const segment = segmentOf(messageKinds.application, [Buffer.from(text)]);
    this.push({ type: "submit", ticket, segment });
  }

  #perform(effect: DelegatedEffect): void {
    switch (effect.type) {
      case "send":
        return this.net.carry(this.author, effect.link.peer, effect.frame);
      case "broadcast":
        for (const { peer } of effect.links) this.net.carry(this.author, peer, effect.frame);
        return;
      case "serve-records":
      case "serve-range":
        return void this.store
          ?.answer(effect, (name) => this.#host?.recent(name))
          .then((frame) => this.net.carry(this.author, effect.link.peer, frame));
      case "batches-needed":
        return void this.store?.batches
          .batches(effect.after, effect.until)
          .then((batches) => this.push({ type: "batches", batches }));
      case "accepted":
        return void this.accepted.push(effect.batch);
      case "certificate":
        return this.store?.batches.addCertificate(effect.certificate);
      case "execution-paused":
        if (this.sliceMs === 0) return this.push({ type: "changes-stored" });
        return void this.clock.after(this.sliceMs, () => this.push({ type: "changes-stored" }));
      case "evidence":
        return void this.net.accused.push(effect.verdict.detail);
      default:
        return this.#sync?.onEffect(effect);
    }
  }
}

/** A reader: verifies and executes the ranges that a test passes to it. */
export class ConformanceReader extends ConformanceHost {
  #loop: HostLoop<FollowerInput, FollowerEffect> | undefined;
  host: FollowerHost | undefined;
  /** For each range, the fault for which its source was blamed, if any. */
  readonly faults: (string | undefined)[] = [];

  async boot(): Promise<void> {
    const { network, signatures } = this.net;
    const { store } = await this.open();
    const recovery = await store.recover(network, {
      isGuardIntact: true,
      self: undefined,
      genesisFile: "genesis.json",
    });
    this.store = store;
    this.host = new FollowerHost({
      network,
      verifier: signatures.verifier,
      view: this.view,
      recovery,
    });
    this.#loop = new HostLoop({
      host: this.host,
      store,
      clock: this.clock,
      perform: (effect) => this.#perform(effect),
      onFatal: async (error) => void this.net.failed.push(error),
    });
    this.#loop.push({ type: "start" });
  }

  take(range: object): void {
    this.#loop?.push({ type: "commits", source: "a test", range, note: undefined });
  }

  #perform(effect: DelegatedEffect<FollowerEffect>): void {
    if (effect.type === "accepted") this.accepted.push(effect.batch);
    if (effect.type === "certificate") this.store?.batches.addCertificate(effect.certificate);
    if (effect.type === "commits-processed") this.faults.push(effect.fault?.code);
  }
}

/** Writers in virtual time. Their links delay frames at random, and lose none while both ends are up. */
export class ConformanceNet {
  readonly scheduler = new Scheduler();
  readonly signatures = createSignatures(false);
  readonly random: Prng;
  readonly network: Network;
  readonly writers: readonly ConformanceWriter[];
  /** Errors that ended a host. */
  readonly failed: unknown[] = [];
  /** Misbehaviour that any writer was accused of. */
  readonly accused: string[] = [];
  /** Hash of all traffic: equal executions have equal traces. */
  trace = "";
  /** How writers that boot from now on broadcast large messages. */
  relayMode: RelayMode = "direct";
  /** Link → arrival time of its last frame, milliseconds: links keep frames in order. */
  readonly #lastMs = new Map<string, number>();
  #session = 0;

  constructor({ algorithm, parameters, faults, protocol }: Candidate, seed: number) {
    this.random = new Prng(seed);
    const key = (name: string) => this.signatures.signer(name).publicKey;
    const network = networkOf(
      {
        name: `conformance ${seed}`,
        timeMs: startMs,
        protocol,
        faults,
        consensus: { algorithm: algorithm.name, parameters },
        writers: Array.from({ length: faults.n }, (_, i) => ({
          name: `w${i}`,
          nodeKey: key(`w${i} node`),
          blockKey: key(`w${i} block`),
          cosignKey: key(`w${i} cosign`),
          address: `w${i}:1`,
          http: `http://w${i}`,
        })),
        administrators: [key("administrator")],
        publishers: [],
      },
      [algorithm],
    );
    if (!network.ok) throw new Error(network.error.detail);
    this.network = network.value;
    this.writers = network.value.writers.map(({ index }) => new ConformanceWriter(this, index));
  }

  async boot(): Promise<void> {
    for (const writer of this.writers) void writer.boot();
    await this.run(200);
  }

  run(ms: number): Promise<void> {
    return this.scheduler.run(this.scheduler.nowMs + ms, () => this.failed.length === 0);
  }

  /** Runs the simulation until `work` is done, since simulated disks need time. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    void work.then(() => {
      isDone = true;
    });
    for (let i = 0; i < 1000 && !isDone; i++) await this.run(10);
    return work;
  }

  connect(writer: ConformanceWriter): void {
    for (const other of this.writers) {
      if (other === writer || !other.isUp) continue;
      const session = ++this.#session;
      writer.push({ type: "peer-up", peer: other.author, session });
      other.push({ type: "peer-up", peer: writer.author, session });
    }
  }

  disconnect(writer: ConformanceWriter): void {
    for (const other of this.writers)
      if (other !== writer) other.push({ type: "peer-down", peer: writer.author });
  }

  /** Whether a frame gets lost. Tests replace it; by default none does. */
  isLost = (_from: Author, _to: Author, _frame: Uint8Array): boolean => false;

  carry(from: Author, to: Author, frame: Uint8Array): void {
    if (this.isLost(from, to, frame)) return;
    const [source, target] = [this.writers[from], this.writers[to]];
    const incarnations = `${source?.life} ${target?.life}`;
    const link = `${from} ${to}`;
    const earliestMs = this.scheduler.nowMs + 1 + this.random.below(40);
    const atMs = Math.max(earliestMs, (this.#lastMs.get(link) ?? 0) + 0.001);
    this.#lastMs.set(link, atMs);
    this.trace = sha256(Buffer.from(`${this.trace} ${link} ${atMs} ${frame.length}`));
    this.scheduler.after(atMs - this.scheduler.nowMs, () => {
      if (`${source?.life} ${target?.life}` !== incarnations) return;
      target?.push({ type: "message", peer: from, frame });
    });
  }
}
