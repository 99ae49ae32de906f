import { limits } from "../../../../core/base/index.ts";
import { Limiter } from "../../../shared/async/index.ts";
import { originOf } from "./waiters.ts";

/**
 * Large answers in progress. Up to `far` of them, one read is as long as is fastest, beyond that one chunk. Above
 * `near`, nothing is read ahead of the client.
 */
const regimes = { far: 32, near: 128 };
const readsAtOnce = 8;
/** An answer whose client took nothing for so long is cut when its place is needed, milliseconds. */
const stalledMs = 30_000;

/** The place of a large answer, and how much it may hold in memory. */
export interface Flow {
  /** Bytes of one read. 0 leaves the choice to the store. */
  readonly stretchBytes: number;
  /** Whether the next piece is read while one is sent. */
  readonly isAhead: boolean;
  /** Records that the client has taken a piece. */
  moved(): void;
  leave(): void;
}

interface Answer {
  readonly places: number;
  readonly cut: () => void;
  movedMs: number;
}

/**
 * Bounds the memory of large answers in progress, because clients may read them slowly or not at all. When all places
 * are taken, a new answer gets the place of a stalled one, first from the origin with the most answers.
 */
export class Outflow {
  /**
   * Bound: `httpFlowsMax` places; for one more answer, one that stalled for 30 s is cut, otherwise the request gets
   * 503.
   */
  readonly #byOrigin = new Map<string, Set<Answer>>();
  readonly #most: number;
  readonly #now: () => number;
  #count = 0;
  /** Any number may wait, because an answer that has begun must not be refused. */
  readonly #reads = new Limiter(readsAtOnce, Number.POSITIVE_INFINITY);

  constructor(most: number = limits.httpFlowsMax, now: () => number = () => performance.now()) {
    this.#most = most;
    this.#now = now;
  }

  /**
   * Takes a place for an answer. Returns `undefined` if none is free and no answer has stalled. `cut` is called to end
   * the answer. An answer that holds `bytes` in memory throughout takes one place for each chunk of them.
   */
  enter(ip: string, cut: () => void, bytes = 0): Flow | undefined {
    const places = Math.max(1, Math.ceil(bytes / limits.blobChunkBytes));
    while (this.#count + places > this.#most) if (!this.#cutStalled()) return undefined;
    const origin = originOf(ip);
    const answers = this.#byOrigin.get(origin) ?? new Set();
    this.#byOrigin.set(origin, answers);
    const answer: Answer = { places, cut, movedMs: this.#now() };
    answers.add(answer);
    this.#count += places;
    return {
      stretchBytes: this.#count <= regimes.far ? 0 : limits.blobChunkBytes,
      isAhead: this.#count <= regimes.near,
      moved: () => {
        answer.movedMs = this.#now();
      },
      leave: () => this.#leave(origin, answer),
    };
  }

  /** Runs a disk read in its turn. Only few run at once, so that small answers do not wait behind all large ones. */
  reading<T>(read: () => Promise<T>): Promise<T> {
    return this.#reads.run(read);
  }

  #leave(origin: string, answer: Answer): void {
    const answers = this.#byOrigin.get(origin);
    if (answers?.delete(answer) !== true) return;
    this.#count -= answer.places;
    if (answers.size === 0) this.#byOrigin.delete(origin);
  }

  #cutStalled(): boolean {
    const before = this.#now() - stalledMs;
    const fullest = [...this.#byOrigin].sort(([, a], [, b]) => b.size - a.size);
    for (const [origin, answers] of fullest) {
      const stalled = [...answers].find(({ movedMs }) => movedMs <= before);
      if (stalled === undefined) continue;
      this.#leave(origin, stalled);
      stalled.cut();
      return true;
    }
    return false;
  }
}

/** All large answers of this process. */
export const outflow: Outflow = new Outflow();
