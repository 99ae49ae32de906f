import { setTimeout as sleep } from "node:timers/promises";

/** Sequence numbers that may be issued from the oldest unconfirmed one on. Hosts remember 64 of each client. */
const windowSize = 48;
/** Time for which a failed batch stops the window, so that its caller can repeat it, milliseconds. */
const repeatMs = 1000;

/** A sliding window of batches in flight. It keeps a delayed batch within the numbers that hosts still accept. */
export class SequenceWindow {
  /** One promise per batch, oldest first, that resolves once it and all before it have ended. Bound: `windowSize`. */
  readonly #ends: Promise<unknown>[] = [];
  /** Resolves when the newest batch may start. Batches start in order, so their numbers ascend. */
  #newestStart: Promise<unknown> = Promise.resolve();
  /** No new batch starts until these have resolved. Bound: the repetitions in progress, and the recent failures. */
  readonly #holds = new Set<Promise<unknown>>();

  /** Runs `send` once the window has room. It must take its sequence number before it first awaits. */
  run<T>(send: () => Promise<T>): Promise<T> {
    const room = this.#ends.length < windowSize ? undefined : this.#ends.shift();
    const start = Promise.all([this.#newestStart, room]).then(async () => {
      while (this.#holds.size > 0) await Promise.all(this.#holds);
    });
    this.#newestStart = start;
    const result = start.then(send);
    const end = result.catch(() => this.#hold(sleep(repeatMs)));
    this.#ends.push(Promise.all([this.#ends.at(-1), end]).then(() => undefined));
    return result;
  }

  /** Sends a failed batch again under its old number. It goes first, since new batches make hosts forget that number. */
  repeat<T>(send: () => Promise<T>): Promise<T> {
    const result = send();
    this.#hold(result.catch(() => sleep(repeatMs)));
    return result;
  }

  #hold(until: Promise<unknown>): void {
    this.#holds.add(until);
    void until.then(() => this.#holds.delete(until));
  }
}
