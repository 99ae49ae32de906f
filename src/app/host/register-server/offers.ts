import { type Digest, limits } from "../../../core/base/index.ts";
import { hasAsLate, type InventoryEntry, registerKeys } from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";

/** A value that members of a committee offer under a key. Members with exactly the same value share one offer. */
export interface Offer extends InventoryEntry {
  readonly by: Set<number>;
  /** Whether this value or a later one is stored here. */
  isHere: boolean;
  /** Set while a walk is fetching the value. Resolves when that is done, or takes too long. */
  coming: Promise<void> | undefined;
}

/**
 * Offers in one generation. Members are asked in parallel, so their offers are remembered for one or two generations.
 * An offer that comes later counts as new.
 */
const remembered = 4 * limits.registersListedMax;

/** The latest offers of one committee. */
export class Offers {
  readonly #store: StateStore;
  readonly #f: number;
  /** Bound: `remembered` (16 384) offers; then they become `#old`. */
  #young = new Map<string, Offer>();
  /** Bound: the previous generation of `#young`, which the next one replaces. */
  #old = new Map<string, Offer>();

  /** `f`: number of members that may lie. */
  constructor(store: StateStore, f: number) {
    this.#store = store;
    this.#f = f;
  }

  take(member: number, stock: InventoryEntry): Offer {
    const name = nameOf(stock);
    const known = this.#young.get(name) ?? this.#old.get(name);
    if (known !== undefined) {
      known.by.add(member);
      return known;
    }
    if (this.#young.size >= remembered) {
      this.#old = this.#young;
      this.#young = new Map();
    }
    const isHere = hasAsLate(this.#store, stock);
    const offer = { ...stock, by: new Set([member]), isHere, coming: undefined };
    this.#young.set(name, offer);
    return offer;
  }

  /** Whether more members than may lie have exactly this value. */
  isVouched(key: string, sum: Digest): boolean {
    const name = nameOf({ key, sum });
    const offer = this.#young.get(name) ?? this.#old.get(name);
    return offer !== undefined && offer.by.size > this.#f;
  }
}

const nameOf = ({ key, sum }: Pick<InventoryEntry, "key" | "sum">): string => `${key} ${sum}`;

/** Whether a key holds a past record. Its owner may have dropped that meanwhile, so nobody waits for it. */
export function isHistory({ key }: Pick<InventoryEntry, "key">): boolean {
  return key.startsWith(registerKeys.from("")) && key.includes("!o");
}
