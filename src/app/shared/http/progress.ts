/** A rate is measured for `ms` milliseconds, after a `warmUpMs` in which TCP speeds up and buffers fill. */
const measurement = { warmUpMs: 1000, ms: 2000 };

/** At least this part of the time counts against a party. Two that are both held back locally then compare by their bytes. */
const waitedShareMin = 1 / 4;

/** A moment of an attempt: the time, the time that it had waited by then, and the bytes that it had moved. */
interface Point {
  readonly atMs: number;
  readonly ms: number;
  readonly bytes: number;
}

/**
 * Measures one attempt at one party, over all its requests. Its clock counts only the time for which the party is to
 * blame: it stops during local work, unless a request is waiting too.
 */
export class Progress {
  /** The direction of the bytes that count. A long response to an upload is no progress. */
  readonly counts: "sent" | "received";
  readonly #now: () => number;
  #readMs: number;
  #waitedMs = 0;
  #waits = 0;
  #pauses = 0;
  readonly #start: Point;
  #last: Point;
  #longestGapMs = 0;
  /** The bytes at which the attempt ends, if that is known. */
  #endBytes: number | undefined;
  /** When the first bytes of the current phase moved. */
  #firstMs: number | undefined;
  /** The rate is the average since this point. */
  #mark: Point;

  constructor(counts: Progress["counts"], now: () => number = () => performance.now()) {
    this.counts = counts;
    this.#now = now;
    this.#readMs = now();
    this.#start = { atMs: this.#readMs, ms: 0, bytes: 0 };
    [this.#last, this.#mark] = [this.#start, this.#start];
  }

  get waitedMs(): number {
    const nowMs = this.#now();
    if (this.#waits > 0 || this.#pauses === 0) this.#waitedMs += nowMs - this.#readMs;
    this.#readMs = nowMs;
    return this.#waitedMs;
  }

  get bytes(): number {
    return this.#last.bytes;
  }

  /** Whether nothing has moved for `ms` milliseconds. On a slow link bytes move in bursts, so a usual gap is no stall. */
  isStalled(ms: number): boolean {
    return this.waitedMs - this.#last.ms >= Math.max(ms, 2 * this.#longestGapMs);
  }

  /** Whether {@link bytesPerMs} covers enough time for a comparison. */
  get isMeasured(): boolean {
    const sinceMs = this.#firstMs ?? Number.POSITIVE_INFINITY;
    return this.#now() - sinceMs >= measurement.warmUpMs + measurement.ms;
  }

  get bytesPerMs(): number {
    const { atMs, ms, bytes } = this.isMeasured ? this.#mark : this.#start;
    const countedMs = Math.max(1, this.waitedMs - ms, waitedShareMin * (this.#now() - atMs));
    return (this.bytes - bytes) / countedMs;
  }

  /** The time until the end at the current rate. Without {@link expect}, that is the time for one byte. */
  get finishMs(): number {
    return Math.max(1, (this.#endBytes ?? 0) - this.bytes) / this.bytesPerMs;
  }

  /** Begins a phase that has its own rate, and states how many bytes the attempt has yet to move. */
  expect(bytes: number): void {
    this.#endBytes = this.bytes + bytes;
    this.#firstMs = undefined;
  }

  add(bytes: number): void {
    if (bytes <= 0) return;
    const ms = this.waitedMs;
    if (this.bytes > 0) this.#longestGapMs = Math.max(this.#longestGapMs, ms - this.#last.ms);
    const atMs = this.#readMs;
    this.#last = { atMs, ms, bytes: this.bytes + bytes };
    this.#firstMs ??= atMs;
    if (atMs < this.#firstMs + measurement.warmUpMs) this.#mark = this.#last;
  }

  /** Leaves the bytes so far out of the rate, so that a party cannot live on a fast start. */
  restartRate(): void {
    this.#mark = { atMs: this.#now(), ms: this.waitedMs, bytes: this.bytes };
  }

  /** Counts the time of `work` against the party. */
  waitFor<T>(work: Promise<T>): Promise<T> {
    this.#change(1, 0);
    return work.finally(() => this.#change(-1, 0));
  }

  /** Runs work in which only {@link waitFor} and {@link track} count. */
  async locally<T>(work: () => Promise<T>): Promise<T> {
    this.#change(0, 1);
    try {
      return await work();
    } finally {
      this.#change(0, -1);
    }
  }

  /** Passes the body of a response on. The time in which the consumer works does not count, nor do the bytes of an error. */
  async *track<Piece extends Uint8Array>(
    body: AsyncIterable<Piece>,
    isError: boolean,
  ): AsyncGenerator<Piece, undefined> {
    this.#change(1, 1);
    try {
      for await (const piece of body) {
        if (this.counts === "received" && !isError) this.add(piece.length);
        this.#change(-1, 0);
        try {
          yield piece;
        } finally {
          this.#change(1, 0);
        }
      }
    } finally {
      this.#change(-1, -1);
    }
  }

  #change(waits: number, pauses: number): void {
    void this.waitedMs;
    this.#waits += waits;
    this.#pauses += pauses;
  }
}
