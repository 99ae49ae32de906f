import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { limits } from "../../src/core/base/index.ts";
import type { SimWriter } from "./sim-writer.ts";
import type { World } from "./world.ts";

/** Smaller frames are not followed: their number is bounded elsewhere (`liveness.ts`). */
const largeBytes = 2048;
/** Signatures that a writer may check in a window: some for its clients and its restarts, and a few per input. */
const checks = { windowMs: 5000, free: 5000, perFrame: 8, bytesPerCheck: 64 };
/** Copies of all payload that a writer may send to each other host: one that it pushes, and one that it serves. */
const copiesMax = 2;
/** What bounds on bytes allow besides payload. */
const overheadBytes = 500_000;

/** The largest share of each bound that an honest writer has used. More than 1 fails the seed. */
export type UsagePeaks = Record<"retained" | "checks" | "sent", number>;

/** What is known about one writer. */
class Meter {
  /** The large frames that it has received and that may still be in memory. */
  frames: { readonly memory: WeakRef<ArrayBufferLike>; readonly bytes: number }[] = [];
  frameBytes = 0;
  /** The value of `frameBytes` at which to look again. */
  collectAtBytes = 0;
  sentBytes = 0;
  /** Its links that have come up. A new link to a peer may repeat what the old one lost. */
  links = 0;
  window = { incarnation: 0, checks: 0, frames: 0, bytes: 0 };
}

let collect: (() => void) | undefined;

function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  collect ??= runInNewContext("gc") as () => void;
  collect();
}

/**
 * Measures the memory, the signature checks and the traffic of each honest writer, without asking it. Memory is the
 * received frames that survive a garbage collection.
 */
export class Usage {
  readonly peaks: UsagePeaks = { retained: 0, checks: 0, sent: 0 };
  readonly #world: World;
  readonly #meters = new Map<SimWriter, Meter>();
  /** Large frames of Byzantine writers, bytes. Honest ones may have to pass them on. */
  #byzantineBytes = 0;
  #windowEndMs = checks.windowMs;

  constructor(world: World) {
    this.#world = world;
    for (const writer of world.honestWriters) this.#watch(writer);
  }

  #watch(writer: SimWriter): void {
    const meter = new Meter();
    this.#meters.set(writer, meter);
    const { outgoing } = writer;
    writer.outgoing = (frame, peer) => {
      if (frame.length >= largeBytes && !this.#world.isByzantine(peer))
        meter.sentBytes += frame.length;
      return outgoing(frame, peer);
    };
    writer.incoming = (input) => {
      if (input.type === "peer-up") meter.links++;
      if (input.type !== "message") return input;
      meter.window.frames++;
      const bytes = input.frame.length;
      if (bytes < largeBytes) return input;
      if (this.#world.isByzantine(input.peer)) this.#byzantineBytes += bytes;
      const memory = new Uint8Array(input.frame).buffer;
      meter.frames.push({ memory: new WeakRef(memory), bytes });
      meter.frameBytes += bytes;
      return { ...input, frame: Buffer.from(memory) };
    };
  }

  /** Called after every event. */
  check(): void {
    const isWindowOver = this.#world.scheduler.nowMs >= this.#windowEndMs;
    if (isWindowOver) this.#windowEndMs = this.#world.scheduler.nowMs + checks.windowMs;
    for (const [writer, meter] of this.#meters) {
      if (!writer.isHonest) continue;
      if (meter.frameBytes > meter.collectAtBytes) this.#checkMemory(writer, meter);
      if (isWindowOver) this.#endWindow(writer, meter);
    }
  }

  get #payloadBytes(): number {
    return this.#world.plan.stress?.bulkBytes ?? 0;
  }

  /** Each Byzantine writer may fill two messages in every round that hosts keep, and each writer its quota of suspended ones. */
  get #retainedBytesMax(): number {
    const { n, corrupt } = this.#world.plan;
    const rounds = limits.gcRounds + limits.roundsAheadMax;
    const byzantine = corrupt.size * 2 * rounds * limits.payloadBytesMax;
    return byzantine + n * (limits.suspendedBytesMax + this.#payloadBytes) + overheadBytes;
  }

  #checkMemory(writer: SimWriter, meter: Meter): void {
    const most = this.#retainedBytesMax;
    if (meter.frameBytes > most) {
      collectGarbage();
      meter.frames = meter.frames.filter(({ memory }) => memory.deref() !== undefined);
      meter.frameBytes = meter.frames.reduce((sum, { bytes }) => sum + bytes, 0);
      this.#judge(
        "retained",
        meter.frameBytes / most,
        `${writer.id} retains ${meter.frameBytes} bytes`,
      );
    }
    meter.collectAtBytes = Math.max(most, meter.frameBytes + most / 4);
  }

  #endWindow(writer: SimWriter, meter: Meter): void {
    const { links, hosts, plan } = this.#world;
    const { id, incarnation, signatureChecks } = writer;
    const bytes = links.lines.receivedBytes(id, (from) =>
      hosts.some((host) => host.id === from && host.isHonest),
    );
    const { window } = meter;
    const done = signatureChecks - window.checks;
    const inputs =
      checks.perFrame * window.frames +
      Math.min(1_000_000, bytes - window.bytes) / checks.bytesPerCheck;
    // A restart checks the whole log again.
    if (incarnation === window.incarnation)
      this.#judge(
        "checks",
        done / (checks.free + inputs),
        `${id} checked ${done} signatures for ${window.frames} frames`,
      );
    meter.window = { incarnation, checks: signatureChecks, frames: 0, bytes };
    const copies = copiesMax * (plan.n - 1) + Math.max(0, meter.links - (plan.n - 1));
    const most = copies * (this.#payloadBytes + this.#byzantineBytes) + overheadBytes;
    this.#judge("sent", meter.sentBytes / most, `${id} sent ${meter.sentBytes} bytes`);
  }

  #judge(kind: keyof UsagePeaks, share: number, detail: string): void {
    this.peaks[kind] = Math.max(this.peaks[kind], share);
    if (share > 1)
      this.#world.check.fail(`U-${kind}`, `${detail}, ${share.toFixed(1)} times its bound`);
  }
}
