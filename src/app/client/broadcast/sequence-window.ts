/** Sequence numbers that may be issued from the oldest unconfirmed one on. Hosts remember 64 of each client. */
const windowSize = 48;

/** A sliding window of batches in flight. It keeps a delayed batch within the numbers that hosts still accept. */
export class SequenceWindow {
  /** One promise per batch, oldest first, that resolves once it and all before it have ended. Bound: `windowSize`. */
  readonly #ends: Promise<unknown>[] = [];

  /** Runs `send` once the window has room. It must take its sequence number before it first awaits. */
  run<T>(send: () => Promise<T>): Promise<T> {
    const room = this.#ends.length < windowSize ? undefined : this.#ends.shift();
    const result = Promise.resolve(room).then(send);
    this.#ends.push(Promise.allSettled([this.#ends.at(-1), result]).then(() => undefined));
    return result;
  }
}
