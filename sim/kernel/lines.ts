import type { Scheduler } from "./scheduler.ts";

/** The rates of a host's line, in bytes per millisecond (kB/s). */
export interface LineRates {
  readonly up: number;
  readonly down: number;
}

/** The bytes that a connection sends before the others on its lines get a turn. */
const segmentBytes = 8192;

const unlimited: LineRates = { up: Number.POSITIVE_INFINITY, down: Number.POSITIVE_INFINITY };

interface Line {
  readonly id: string;
  rates: LineRates;
  /** When all that has entered the line will have passed it. */
  upFreeMs: number;
  downFreeMs: number;
  /** Sender → the bytes that this line has received from it. */
  readonly received: Map<string, number>;
  sentBytes: number;
}

/** Something to send. `onSent` gets the time until a segment has passed both lines, and whether it is the last. */
interface Queued {
  leftBytes: number;
  readonly onSent: (inMs: number, isLast: boolean) => void;
}

/**
 * Each host has one line, which its links and its HTTP connections share. What does not fit waits in a queue, and
 * connections take turns, as those of TCP do.
 */
export class Lines {
  readonly #scheduler: Scheduler;
  readonly #lines = new Map<string, Line>();

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  #line(id: string): Line {
    const idle = { id, rates: unlimited, upFreeMs: 0, downFreeMs: 0, sentBytes: 0 };
    const line = this.#lines.get(id) ?? { ...idle, received: new Map() };
    this.#lines.set(id, line);
    return line;
  }

  /** Limits a host's line. A direction that is not given has no limit. */
  setRates(id: string, rates: Partial<LineRates>): void {
    this.#line(id).rates = { ...unlimited, ...rates };
  }

  sentBytes(id: string): number {
    return this.#line(id).sentBytes;
  }

  /** The bytes that a host has received, from all hosts or from those that pass a test. */
  receivedBytes(id: string, counts: (sender: string) => boolean = () => true): number {
    const received = [...this.#line(id).received].filter(([sender]) => counts(sender));
    return received.reduce((sum, [, bytes]) => sum + bytes, 0);
  }

  /** Opens one direction of a connection. */
  open(from: string, to: string): Flow {
    return new Flow(this.#scheduler, this.#line(from), this.#line(to));
  }
}

/** One direction of a connection. It sends in order. */
export class Flow {
  readonly #scheduler: Scheduler;
  readonly #from: Line;
  readonly #to: Line;
  #queue: Queued[] = [];
  #freeMs = 0;
  #isWaiting = false;
  /** Bytes that have not entered the line yet. */
  queuedBytes = 0;

  constructor(scheduler: Scheduler, from: Line, to: Line) {
    this.#scheduler = scheduler;
    this.#from = from;
    this.#to = to;
  }

  send(bytes: number, onSent: Queued["onSent"]): void {
    this.#queue.push({ leftBytes: bytes, onSent });
    this.queuedBytes += bytes;
    this.#pump();
  }

  /** Drops what has not entered the line. */
  close(): void {
    this.#queue = [];
    this.queuedBytes = 0;
  }

  #pump(): void {
    const { nowMs } = this.#scheduler;
    for (let [next] = this.#queue; next !== undefined && !this.#isWaiting; [next] = this.#queue) {
      if (this.#freeMs > nowMs) return this.#waitForLine();
      const isUnlimited = Math.min(this.#from.rates.up, this.#to.rates.down) === Infinity;
      const bytes = isUnlimited ? next.leftBytes : Math.min(next.leftBytes, segmentBytes);
      this.#freeMs = this.#reserve(bytes, nowMs);
      this.queuedBytes -= bytes;
      next.leftBytes -= bytes;
      if (next.leftBytes === 0) this.#queue.shift();
      next.onSent(this.#freeMs - nowMs, next.leftBytes === 0);
    }
  }

  #waitForLine(): void {
    this.#isWaiting = true;
    this.#scheduler.after(this.#freeMs - this.#scheduler.nowMs, () => {
      this.#isWaiting = false;
      this.#freeMs = 0;
      this.#pump();
    });
  }

  /** Returns when a segment that enters now will have passed both lines. */
  #reserve(bytes: number, nowMs: number): number {
    const [from, to] = [this.#from, this.#to];
    from.sentBytes += bytes;
    to.received.set(from.id, (to.received.get(from.id) ?? 0) + bytes);
    from.upFreeMs = Math.max(from.upFreeMs, nowMs) + bytes / from.rates.up;
    to.downFreeMs = Math.max(to.downFreeMs, nowMs) + bytes / to.rates.down;
    return Math.max(from.upFreeMs, to.downFreeMs);
  }
}
