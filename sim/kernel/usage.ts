import { setTimeout } from "node:timers/promises";
import { getHeapStatistics, setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { snapshotPieceEndpoint } from "../../src/app/shared/api/index.ts";
import { assert, defined } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import type { Fail } from "./checks.ts";
import type { HttpReply, HttpRequest, SimHttp } from "./http.ts";
import type { Scheduler } from "./scheduler.ts";

/** Smaller frames and responses are only counted. */
const largeBytes = 2048;
const windowMs = 5000;
/** Signatures that a host may check in a window: some for its clients and its restarts, and a few per input. */
const checks = { free: 5000, perFrame: 8, bytesPerCheck: 64 };
/** HTTP requests that a host may send in a window, and that it may add for each executed batch and new large response. */
const requests = { free: 150, perItem: 20 };
/** How often honest sources may have to send one large response to a host, in one epoch and process. */
const repeatsMax = 16;
/** Copies of all payload that a writer may send to each other host: one that it pushes, and one that it serves. */
const copiesMax = 2;
/** Old inputs that a host may still have, for example as the last one of a peer. */
const releasedLateMax = 8;
/** What bounds on bytes allow besides payload. */
const overheadBytes = 500_000;

/** What a host may keep at the end, and what it may add for each writer of its committee. */
const heapBytes = { free: 1_000_000, perWriter: 750_000 };
/** What a collection may free besides, such as compiled code. */
const noiseBytes = 4_000_000;

/** The largest share of each bound that an honest host has used. More than 1 fails the seed. */
export type UsagePeaks = Record<
  "retained" | "released" | "heap" | "checks" | "sent" | "requests" | "repeats",
  number
>;

export type UsageCheck = `U-${keyof UsagePeaks}`;

/** What the simulator itself knows about a host. */
interface MeteredHost {
  readonly id: string;
  readonly isHonest: boolean;
  readonly incarnation: number;
  /** Names its process and its epoch. Without it, the incarnation does. */
  readonly processAndEpoch?: string;
  readonly signatureChecks: number;
  readonly machine: { readonly state: { readonly commit: { readonly index: number } } } | undefined;
  crash(cause: "kill"): void;
}

interface MeteredWorld {
  readonly scheduler: Scheduler;
  readonly http: SimHttp;
  hosts(): readonly MeteredHost[];
  /** The other writers of a committee. */
  readonly peers: number;
  /** The large messages that clients submit, bytes. */
  payloadBytes(): number;
  /** What the algorithm may keep of its inputs, bytes. */
  retainedBytesMax(): number;
  readonly fail: Fail<UsageCheck>;
}

interface TrackedInput {
  readonly memory: WeakRef<ArrayBufferLike>;
  readonly bytes: number;
  /** Whether its sender is. */
  readonly isHonest: boolean;
}

interface HostInputs {
  readonly host: MeteredHost;
  readonly inputs: readonly TrackedInput[];
}

/** The counters of one host. */
class Meter {
  readonly host: MeteredHost;
  /** The large inputs that may still be in memory. */
  inputs: TrackedInput[] = [];
  inputBytes = 0;
  /** The value of `inputBytes` at which to look again. */
  collectAtBytes = 0;
  sentBytes = 0;
  /** Its links that have come up. A new link to a peer may repeat what the old one lost. */
  links = 0;
  /** Process, epoch and digest of a large response or a piece → how often honest sources have sent it. */
  readonly responses = new Map<string, number>();
  window = { incarnation: 0, checks: 0, frames: 0, bytes: 0, requests: 0, items: 0 };

  constructor(host: MeteredHost) {
    this.host = host;
  }

  /** Counts an input. Returns a copy that only the host refers to. */
  track(input: Uint8Array, isHonest: boolean): Uint8Array {
    if (isHonest) this.window.bytes += input.length;
    if (input.length < largeBytes) return input;
    const memory = new Uint8Array(input).buffer;
    this.inputs.push({ memory: new WeakRef(memory), bytes: input.length, isHonest });
    this.inputBytes += input.length;
    return Buffer.from(memory);
  }
}

let collect: (() => void) | undefined;

function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  collect ??= runInNewContext("gc") as () => void;
  collect();
}

/** The engine itself can hold an object for a moment, for example while it compiles a closure. A leak lasts. */
async function areCollected(objects: readonly WeakRef<object>[]): Promise<boolean> {
  for (let pauseMs = 10; pauseMs < 5000; pauseMs *= 2) {
    collectGarbage();
    if (objects.every((object) => object.deref() === undefined)) return true;
    await setTimeout(pauseMs);
  }
  return false;
}

/** The memory that this thread uses. Buffers are freed one collection later. */
function liveBytes(): number {
  collectGarbage();
  collectGarbage();
  const { used_heap_size, external_memory } = getHeapStatistics();
  return used_heap_size + external_memory;
}

/**
 * Measures the memory, the signature checks and the traffic of each honest host, without asking it. During a run, memory
 * is the large inputs that survive a garbage collection. At its end, it is all that stopping the hosts sets free.
 */
export class Usage {
  readonly peaks: UsagePeaks = {
    retained: 0,
    released: 0,
    heap: 0,
    checks: 0,
    sent: 0,
    requests: 0,
    repeats: 0,
  };
  readonly #world: MeteredWorld;
  readonly #meters = new Map<string, Meter>();
  /** Large frames of Byzantine writers, bytes. Honest ones may have to pass them on. */
  #byzantineBytes = 0;
  #windowEndMs = windowMs;

  constructor(world: MeteredWorld) {
    this.#world = world;
    world.http.observer = {
      onRequest: (from) => void this.#meter(from).window.requests++,
      onReply: (from, request, reply) => this.#onReply(from, request, reply),
      onBody: (from, to, body) => this.#meter(to).track(body, this.#isHonest(from)),
    };
  }

  #meter(id: string): Meter {
    const find = (): MeteredHost | undefined => this.#world.hosts().find((host) => host.id === id);
    const meter = this.#meters.get(id) ?? new Meter(defined(find(), "a host of the world"));
    this.#meters.set(id, meter);
    return meter;
  }

  #isHonest(id: string): boolean {
    return this.#meter(id).host.isHonest;
  }

  onLink(id: string): void {
    this.#meter(id).links++;
  }

  onSent(from: string, to: string, { length }: Uint8Array): void {
    if (length >= largeBytes && this.#isHonest(to)) this.#meter(from).sentBytes += length;
  }

  /** Returns what to give to the recipient in place of the frame. */
  onFrame(from: string, to: string, frame: Uint8Array): Uint8Array {
    if (frame.length >= largeBytes && !this.#isHonest(from)) this.#byzantineBytes += frame.length;
    this.#meter(to).window.frames++;
    return this.#meter(to).track(frame, this.#isHonest(from));
  }

  #onReply(from: string, { from: to, route }: HttpRequest, reply: HttpReply): void {
    if (reply === "silence" || !("body" in reply) || !this.#isHonest(to)) return;
    // With small limits, a snapshot has hundreds of small pieces.
    if (reply.body.length < largeBytes && route !== snapshotPieceEndpoint.route) return;
    const { host, responses } = this.#meter(to);
    const key = `${host.processAndEpoch ?? host.incarnation} ${sha256(reply.body)}`;
    const count = (responses.get(key) ?? 0) + Number(this.#isHonest(from));
    responses.set(key, count);
    const detail = `${to} requested the same ${reply.body.length} bytes ${count} times`;
    this.#judge("repeats", count / repeatsMax, detail);
  }

  /** Called after every event. */
  check(): void {
    const { nowMs } = this.#world.scheduler;
    const isWindowOver = nowMs >= this.#windowEndMs;
    if (isWindowOver) this.#windowEndMs = nowMs + windowMs;
    for (const meter of this.#meters.values()) {
      if (!meter.host.isHonest) continue;
      if (meter.inputBytes > meter.collectAtBytes) this.#checkMemory(meter);
      if (isWindowOver) this.#endWindow(meter);
    }
  }

  /** Returns the large inputs that honest hosts have sent so far, for each honest host that could keep too many. */
  honestInputs(): readonly HostInputs[] {
    return [...this.#meters.values()]
      .map(({ host, inputs }) => ({ host, inputs: inputs.filter(({ isHonest }) => isHonest) }))
      .filter(({ host, inputs }) => host.isHonest && inputs.length > releasedLateMax);
  }

  /**
   * Requires that the hosts have let go of these inputs, which nobody needs any more. Unlike a bound on bytes, this finds a
   * leak however little a seed sends.
   */
  checkReleased(old: readonly HostInputs[]): void {
    if (old.length > 0) collectGarbage();
    for (const { host, inputs } of old) {
      const kept = inputs.filter(({ memory }) => memory.deref() !== undefined).length;
      const detail = `${host.id} keeps ${kept} of ${inputs.length} old inputs`;
      this.#judge("released", kept / releasedLateMax, detail);
    }
  }

  /** Ends the world. Disks stay, so only what the honest hosts had in memory is freed, in whatever form. */
  async checkHeap(): Promise<void> {
    const { scheduler, hosts, peers } = this.#world;
    const running = hosts().filter(({ isHonest, machine }) => isHonest && machine !== undefined);
    if (running.length === 0) return;
    const machines = running.map(({ machine }) => new WeakRef(defined(machine, "a running host")));
    await scheduler.clear();
    const before = liveBytes();
    for (const host of running) host.crash("kill");
    await scheduler.clear();
    if (!(await areCollected(machines)))
      return this.#world.fail("U-heap", "a stopped host stays in memory");
    const mean = (before - liveBytes() - noiseBytes) / running.length;
    const byzantineBytes = Math.min(this.#byzantineBytes, this.#world.retainedBytesMax());
    const most = heapBytes.free + heapBytes.perWriter * (peers + 1) + 2 * byzantineBytes;
    this.#judge("heap", mean / most, `the honest hosts keep ${Math.round(mean)} bytes each`);
  }

  #checkMemory(meter: Meter): void {
    const most = this.#world.retainedBytesMax() + overheadBytes;
    if (meter.inputBytes > most) {
      collectGarbage();
      meter.inputs = meter.inputs.filter(({ memory }) => memory.deref() !== undefined);
      meter.inputBytes = meter.inputs.reduce((sum, { bytes }) => sum + bytes, 0);
      const detail = `${meter.host.id} retains ${meter.inputBytes} bytes`;
      this.#judge("retained", meter.inputBytes / most, detail);
    }
    meter.collectAtBytes = Math.max(most, meter.inputBytes + most / 4);
  }

  #endWindow(meter: Meter): void {
    const { id, incarnation, signatureChecks, machine } = meter.host;
    const items = (machine?.state.commit.index ?? 0) + meter.responses.size;
    const next = { incarnation, checks: signatureChecks, frames: 0, bytes: 0, requests: 0, items };
    // A restart checks the whole log again.
    if (incarnation === meter.window.incarnation) this.#checkWork(meter, next);
    meter.window = next;
    const { peers, payloadBytes } = this.#world;
    const copies = copiesMax * peers + Math.max(0, meter.links - peers);
    const most = copies * (payloadBytes() + this.#byzantineBytes) + overheadBytes;
    this.#judge("sent", meter.sentBytes / most, `${id} sent ${meter.sentBytes} bytes`);
  }

  #checkWork({ host: { id }, window }: Meter, next: Meter["window"]): void {
    const done = next.checks - window.checks;
    const inputs =
      checks.perFrame * window.frames + Math.min(1_000_000, window.bytes) / checks.bytesPerCheck;
    const detail = `${id} checked ${done} signatures for ${window.frames} frames`;
    this.#judge("checks", done / (checks.free + inputs), detail);
    const most = requests.free + requests.perItem * Math.max(0, next.items - window.items);
    this.#judge("requests", window.requests / most, `${id} sent ${window.requests} requests`);
  }

  #judge(kind: keyof UsagePeaks, share: number, detail: string): void {
    assert(kind === "heap" || share >= 0, "a figure and its bound are not negative");
    this.peaks[kind] = Math.max(this.peaks[kind], share);
    if (share > 1) this.#world.fail(`U-${kind}`, `${detail}, ${share.toFixed(1)} times its bound`);
  }
}
