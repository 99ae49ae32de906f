import { createHash } from "node:crypto";
import { type Author, defined, limits } from "../../src/core/base/index.ts";
import type { Flow, Lines } from "../kernel/lines.ts";
import type { Usage } from "../kernel/usage.ts";
import type { EpochHost } from "./epoch-host.ts";
import type { EpochReplayer } from "./epoch-replayer.ts";
import type { EpochNode, EpochWorldContext } from "./epoch-world-context.ts";

/** The world as its links see it. */
interface LinkedWorld extends Pick<EpochWorldContext, "scheduler" | "random" | "later"> {
  readonly lines: Lines;
  readonly usage: Usage;
  readonly hosts: readonly EpochHost[];
  readonly writers: readonly EpochHost[];
  readonly replayer: EpochReplayer | undefined;
  host(name: string): EpochHost;
  isSameNetwork(a: EpochNode, b: EpochNode): boolean;
  checkSent(from: EpochNode, frame: Uint8Array): void;
  checkBan(host: EpochNode, banned: EpochNode, code: string): void;
}

const pairOf = (a: string, b: string): string => [a, b].sort().join(" ");

/** The links between the writers of each epoch, and the partitions between all hosts. */
export class EpochLinks {
  /** Frames that writers sent to one another. */
  frames = 0;
  /** Host → the bytes that honest writers have sent to it. */
  readonly honestBytes = new Map<EpochHost, number>();
  readonly #world: LinkedWorld;
  /** Pairs of hosts that cannot reach each other. */
  readonly #partitioned = new Set<string>();
  readonly #lastMs = new Map<string, number>();
  readonly #flows = new Map<string, Flow>();
  /** Pair of linked hosts → session. */
  readonly #links = new Map<string, number>();
  #session = 0;
  readonly #trace = createHash("sha256");

  constructor(world: LinkedWorld) {
    this.#world = world;
  }

  /** Equal for equal executions. Can be called once, at the end. */
  trace(): string {
    return this.#trace.digest("hex").slice(0, 16);
  }

  cut(a: EpochHost, b: EpochHost): void {
    this.#partitioned.add(pairOf(a.name, b.name));
    this.#unlink(a, b);
  }

  heal(): void {
    this.#partitioned.clear();
    for (const host of this.#world.writers) this.connect(host);
  }

  isCut(a: EpochNode, b: EpochNode): boolean {
    return this.#partitioned.has(pairOf(a.name, b.name));
  }

  /** Returns a host by its name, if it is up and `from` can reach it. */
  findReachable(from: EpochNode, name: string): EpochNode | undefined {
    const host = this.#world.host(name);
    return host.isUp && !this.isCut(from, host) ? host : undefined;
  }

  connect(host: EpochNode): void {
    for (const other of this.#world.writers) {
      const pair = pairOf(host.name, other.name);
      if (other.epoch > host.epoch && !this.isCut(host, other)) host.hint();
      if (other.epoch < host.epoch && !this.isCut(host, other)) other.hint();
      const isRedundant = other === host || other.epoch !== host.epoch || this.#links.has(pair);
      const isOtherNetwork = !this.#world.isSameNetwork(host, other);
      if (isRedundant || isOtherNetwork || this.isCut(host, other)) continue;
      const session = ++this.#session;
      this.#links.set(pair, session);
      this.#world.usage.onLink(host.name);
      this.#world.usage.onLink(other.name);
      const author = (node: EpochNode): Author => defined(node.stage?.self, "a writer");
      host.push({ type: "peer-up", peer: author(other), session });
      other.push({ type: "peer-up", peer: author(host), session });
    }
  }

  /** Breaks the link to a peer that violated the protocol. It is restored after a while, as with real hosts. */
  ban(host: EpochNode, peer: Author, code?: string): void {
    const banned = this.#world.writers.find(
      ({ stage, epoch }) => stage?.self === peer && epoch === host.epoch,
    );
    if (code !== undefined && banned !== undefined) this.#world.checkBan(host, banned, code);
    if (banned !== undefined) this.#unlink(host, banned);
    this.#world.later(host, 5000, () => this.connect(host));
  }

  disconnect(host: EpochNode): void {
    for (const other of this.#world.hosts) this.#unlink(host, other);
  }

  #unlink(a: EpochNode, b: EpochNode): void {
    if (!this.#links.delete(pairOf(a.name, b.name))) return;
    for (const [host, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const peer = other.stage?.self;
      this.#flows.get(`${host.name} ${other.name}`)?.close();
      if (peer !== undefined) host.push({ type: "peer-down", peer });
    }
  }

  /** Returns the connection on which the frame is queued, if it is sent. */
  send(from: EpochNode, to: Author, frame: Uint8Array): Flow | undefined {
    this.frames++;
    this.#world.checkSent(from, frame);
    const target = this.#world.writers.find(
      ({ stage, epoch }) => stage?.self === to && epoch === from.epoch,
    );
    const source = from.stage?.self;
    if (target === undefined || source === undefined) return undefined;
    const pair = pairOf(from.name, target.name);
    const session = this.#links.get(pair);
    const sent = this.#world.host(from.name).outgoing(frame, target);
    if (session === undefined || sent === undefined) return undefined;
    const link = `${from.name} ${target.name}`;
    const flow = this.#flows.get(link) ?? this.#world.lines.open(from.name, target.name);
    this.#flows.set(link, flow);
    if (flow.queuedBytes > limits.peerQueueBytesMax) return void this.ban(from, to);
    const old = this.#world.replayer?.replayAfter(from, frame);
    const deliver = (): void => {
      if (this.#links.get(pair) !== session) return;
      const arrived = this.#world.usage.onFrame(from.name, target.name, sent);
      target.push({ type: "message", peer: source, frame: arrived });
      if (old !== undefined) target.push({ type: "message", peer: source, frame: old });
    };
    if (this.#world.host(from.name).isHonest)
      this.honestBytes.set(target, (this.honestBytes.get(target) ?? 0) + sent.length);
    this.#world.usage.onSent(from.name, target.name, sent);
    flow.send(sent.length, (inMs, isLast) => {
      if (isLast)
        this.#world.scheduler.after(this.#arrivalInMs(link, inMs + this.#delayMs()), deliver);
    });
    return flow;
  }

  /** The same paths for HTTP. */
  readonly paths = {
    delayMs: (): number => this.#delayMs(),
    isCut: (from: string, to: string): boolean => this.#partitioned.has(pairOf(from, to)),
  };

  #delayMs(): number {
    return 1 + this.#world.random.below(30);
  }

  /** Links deliver in order. */
  #arrivalInMs(link: string, inMs: number): number {
    const { nowMs } = this.#world.scheduler;
    const atMs = Math.max(nowMs + inMs, (this.#lastMs.get(link) ?? 0) + 0.001);
    this.#lastMs.set(link, atMs);
    this.#trace.update(`${link} ${atMs};`);
    return atMs - nowMs;
  }
}
