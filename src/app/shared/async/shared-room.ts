/** A budget that causes share: one limit for each of them (`own`), and one for all together. */
export class SharedRoom<Cause> {
  readonly #max: { readonly own: number; readonly all: number };
  /** Bound: publishers whose lists are being received; removed when that ends. */
  readonly #taken = new Map<Cause, number>();
  #all = 0;

  constructor(max: { readonly own: number; readonly all: number }) {
    this.#max = max;
  }

  /** Takes a part of the budget; the caller gives it back later. Returns false if that would exceed a limit. */
  take(cause: Cause, amount: number): boolean {
    const own = (this.#taken.get(cause) ?? 0) + amount;
    if (own > this.#max.own || this.#all + amount > this.#max.all) return false;
    this.#taken.set(cause, own);
    this.#all += amount;
    return true;
  }

  give(cause: Cause, amount: number): void {
    const left = (this.#taken.get(cause) ?? 0) - amount;
    if (left > 0) this.#taken.set(cause, left);
    else this.#taken.delete(cause);
    this.#all -= amount;
  }
}
