import { limits } from "../../../core/base/index.ts";
import {
  hasSameOrLater,
  type InventoryEntry,
  type RegisterView,
  registerKeys,
} from "../../../core/register/index.ts";

/** A value that members of a committee offer under a key. Members that list exactly the same entry share one offer. */
export interface InventoryOffer extends InventoryEntry {
  readonly members: Set<number>;
  /** Whether this value or a later one is stored locally. */
  isStored: boolean;
  /** Set while a scan is fetching the value. Settles when the fetch ends. */
  inFlight: Promise<void> | undefined;
}

/**
 * Offers in one generation. Members are scanned in parallel, so their offers are remembered for one or two generations.
 * An offer that comes later counts as new.
 */
const offersPerGeneration = 4 * limits.registersListedMax;

/** The latest offers of one committee. */
export class Offers {
  readonly #store: RegisterView;
  readonly #f: number;
  /** Bound: `offersPerGeneration` (16 384) offers; then they become `#old`. */
  #young = new Map<string, InventoryOffer>();
  /** Bound: the previous generation of `#young`, which the next one replaces. */
  #old = new Map<string, InventoryOffer>();

  /** `f`: number of members that may be Byzantine. */
  constructor(store: RegisterView, f: number) {
    this.#store = store;
    this.#f = f;
  }

  add(member: number, entry: InventoryEntry): InventoryOffer {
    const id = offerKey(entry);
    const existing = this.#young.get(id) ?? this.#old.get(id);
    if (existing !== undefined) {
      const wasVouched = existing.members.size > this.#f;
      existing.members.add(member);
      // A proposal that was dropped for its key's lack of permission is now admitted.
      if (
        !wasVouched &&
        existing.members.size > this.#f &&
        entry.key.startsWith(registerKeys.start)
      )
        existing.isStored = hasSameOrLater(this.#store, entry);
      return existing;
    }
    if (this.#young.size >= offersPerGeneration) {
      this.#old = this.#young;
      this.#young = new Map();
    }
    const isStored = hasSameOrLater(this.#store, entry);
    const offer = { ...entry, members: new Set([member]), isStored, inFlight: undefined };
    this.#young.set(id, offer);
    return offer;
  }

  /** Whether more than f members have exactly this value, so that an honest one does. */
  isVouched(entry: InventoryEntry): boolean {
    const id = offerKey(entry);
    const offer = this.#young.get(id) ?? this.#old.get(id);
    return offer !== undefined && offer.members.size > this.#f;
  }
}

/** It has every field, so that no member's claim stands in for another's. */
const offerKey = ({ key, checksum, at }: InventoryEntry): string =>
  `${key} ${checksum} ${at.n} ${at.client}`;

/** Whether a key holds a past record. The member may have dropped it meanwhile, so no scan waits for it. */
export function isPastRecord({ key }: Pick<InventoryEntry, "key">): boolean {
  return key.startsWith(registerKeys.from("")) && key.includes("!o");
}
