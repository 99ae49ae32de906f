/** A budget that several owners share, with one limit for each owner (`own`) and one for their total (`all`). */
export class Quota<Owner> {
  readonly #max: { readonly own: number; readonly all: number };
  /** Bound: the owners that hold a part; an entry is removed with its last one. */
  readonly #reserved = new Map<Owner, number>();
  #total = 0;

  constructor(max: { readonly own: number; readonly all: number }) {
    this.#max = max;
  }

  /** Reserves a part of the budget, which the caller must release later. Returns false if that would exceed a limit. */
  reserve(owner: Owner, amount: number): boolean {
    const reserved = (this.#reserved.get(owner) ?? 0) + amount;
    if (reserved > this.#max.own || this.#total + amount > this.#max.all) return false;
    this.#reserved.set(owner, reserved);
    this.#total += amount;
    return true;
  }

  release(owner: Owner, amount: number): void {
    const remaining = (this.#reserved.get(owner) ?? 0) - amount;
    if (remaining > 0) this.#reserved.set(owner, remaining);
    else this.#reserved.delete(owner);
    this.#total -= amount;
  }
}
