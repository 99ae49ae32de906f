interface Waiting {
  readonly had: number;
  readonly go: () => void;
}

/**
 * Runs a limited number of tasks at a time. Whoever has received least is next, so a newcomer catches up with hundreds of
 * others instead of waiting behind each of them. The caller bounds the waiting tasks.
 */
export class LeastFirst {
  readonly #most: number;
  /** Bound: the streams of messages, which `httpWaitersMax` bounds. */
  readonly #waiting: Waiting[] = [];
  #running = 0;

  constructor(most: number) {
    this.#most = most;
  }

  /** `had`: how much the one who asks has received so far, in any unit. */
  async run<T>(had: number, work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#most) this.#running++;
    else
      await new Promise<void>((go) => {
        this.#waiting.push({ had, go });
      });
    try {
      return await work();
    } finally {
      this.#next();
    }
  }

  /** Hands the slot of a finished task to the next one. */
  #next(): void {
    let least = 0;
    for (const [i, { had }] of this.#waiting.entries())
      if (had < (this.#waiting[least]?.had ?? 0)) least = i;
    const [next] = this.#waiting.splice(least, 1);
    if (next === undefined) this.#running--;
    else next.go();
  }
}
