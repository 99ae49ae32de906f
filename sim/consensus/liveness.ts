import type { World } from "./world.ts";

/**
 * While Byzantine writers are the only fault, a request at an honest writer is ordered within this time, milliseconds.
 */
const orderedWithinMs = 8000;
/** Time that hosts need to connect at the start, milliseconds. */
const startupMs = 3000;
/** Limit on what an honest writer sends per peer in a simulated second, whatever the peers do. */
const perPeerMax = { frames: 1500, bytes: 40_000_000 };

/** Limit on the frames of the whole network in a simulated second. With more, the simulation would take too long. */
const framesMax = 2_000_000;

/**
 * Checks liveness during the fault phase too. If Byzantine writers are the only fault, every request that an honest
 * writer accepted is ordered in bounded time. In any world, no honest writer sends without bound.
 */
export class Liveness {
  readonly #world: World;
  readonly #sent = new Map<string, { frames: number; bytes: number }>();
  #second = 0;
  #frames = 0;
  #checkedCount = 0;
  #isTimed: boolean;
  slowestMs = 0;
  /** Number of ordered requests, and the sum of their waiting times. */
  readonly ordered = { count: 0, sumMs: 0 };
  readonly busiest = { frames: 0, bytes: 0 };

  constructor(world: World) {
    this.#world = world;
    this.#isTimed = world.plan.isByzantineOnly;
    const previous = world.links.onFrame;
    const honest = new Set(world.honestWriters.map(({ id }) => id));
    world.links.onFrame = (event) => {
      if (++this.#frames === framesMax)
        world.check.fail("W", `${framesMax} frames in second ${this.#second}`);
      if (honest.has(event.from)) this.#count(event.from, event.frame.length);
      previous(event);
    };
  }

  #count(id: string, bytes: number): void {
    const sent = this.#sent.get(id) ?? { frames: 0, bytes: 0 };
    sent.frames++;
    sent.bytes += bytes;
    this.#sent.set(id, sent);
  }

  /** Whether no request is left whose time is bounded. */
  get isSettled(): boolean {
    return !this.#isTimed || this.#world.submittedMs.size === 0;
  }

  /** Ends the bound on time, because honest writers may be shut down from now on. */
  end(): void {
    this.#isTimed = false;
  }

  /** Called after every event. */
  check(): void {
    const { nowMs } = this.#world.scheduler;
    if (Math.floor(nowMs / 1000) > this.#second) this.#endSecond(Math.floor(nowMs / 1000));
    this.#checkProgress(nowMs);
  }

  #endSecond(second: number): void {
    const { check, plan } = this.#world;
    const peers = Math.max(1, plan.n - 1);
    for (const [id, { frames, bytes }] of this.#sent) {
      this.busiest.frames = Math.max(this.busiest.frames, frames / peers);
      this.busiest.bytes = Math.max(this.busiest.bytes, bytes / peers);
      if (frames > peers * perPeerMax.frames || bytes > peers * perPeerMax.bytes)
        check.fail("W", `${id} sent ${frames} frames of ${bytes} bytes in second ${this.#second}`);
    }
    this.#sent.clear();
    this.#frames = 0;
    this.#second = second;
  }

  #checkProgress(nowMs: number): void {
    const { check, plan, submittedMs } = this.#world;
    for (; this.#checkedCount < check.messages.length; this.#checkedCount++)
      this.#onOrdered(check.messages[this.#checkedCount] ?? "", nowMs);
    if (!this.#isTimed) return;
    for (const [text, atMs] of submittedMs) {
      const sinceMs = Math.max(atMs, startupMs);
      if (nowMs <= sinceMs + orderedWithinMs + (plan.stress?.transferMs ?? 0)) return;
      submittedMs.delete(text);
      return check.fail(
        "L",
        `"${text.trimEnd()}" is not ordered after ${Math.round(nowMs - sinceMs)} ms`,
      );
    }
  }

  #onOrdered(text: string, nowMs: number): void {
    const atMs = this.#world.submittedMs.get(text);
    if (atMs === undefined) return;
    const waitedMs = nowMs - Math.max(atMs, startupMs);
    this.slowestMs = Math.max(this.slowestMs, waitedMs);
    this.ordered.count++;
    this.ordered.sumMs += waitedMs;
    this.#world.submittedMs.delete(text);
  }
}
