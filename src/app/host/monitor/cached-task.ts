/** Runs a task on demand. Callers share a run, and its result for a while after it has ended. */
export class CachedTask<T> {
  readonly #validMs: number;
  readonly #task: () => Promise<T>;
  #result: Promise<T> | undefined;
  #untilMs = 0;

  constructor(validMs: number, task: () => Promise<T>) {
    this.#validMs = validMs;
    this.#task = task;
  }

  get(): Promise<T> {
    if (this.#result !== undefined && performance.now() < this.#untilMs) return this.#result;
    this.#untilMs = Number.POSITIVE_INFINITY;
    this.#result = this.#task().finally(() => {
      this.#untilMs = performance.now() + this.#validMs;
    });
    return this.#result;
  }
}
