import { assert, BoundedMap, type Prng } from "../base/index.ts";

/** Requesters whose offers are remembered. The least recent one is evicted, and then gets new offers. */
const requestersMax = 1024;
/** Origins whose offers are counted. The least recent one is evicted. */
const originsMax = 64;

/**
 * Super-seeding: limits the pieces that a host offers while many others want all of them. It offers each piece to few
 * requesters, and different pieces to each. They get the rest from one another, so the host's upload does not grow with
 * their number.
 */
export class SuperSeeder {
  readonly #copies: number;
  readonly #moreMs: number;
  readonly #sizes: readonly number[];
  readonly #bytesAtOnce: number;
  readonly #random: Prng;
  /** Piece → number of requesters it was offered to. */
  readonly #offerCounts: Uint8Array;
  /** Requester → pieces offered to it. */
  readonly #offers = new BoundedMap<string, Set<number>>(requestersMax, "least-recent");
  /** Origin → piece → number of requesters at that origin it was offered to. */
  readonly #origins = new BoundedMap<string, Uint8Array>(originsMax, "least-recent");
  #sinceMs: number | undefined;

  /**
   * `sizes` are those of the pieces, in bytes. Each piece is offered to `copies` requesters at first. One more may have
   * it after `moreMs` milliseconds, another one after twice as long, and so on, since the first ones may not share it.
   */
  constructor(
    sizes: readonly number[],
    options: {
      readonly copies: number;
      readonly moreMs: number;
      /** An offer ends with the piece that reaches so many new bytes. */
      readonly bytesAtOnce: number;
      readonly random: Prng;
    },
  ) {
    const { copies, moreMs, bytesAtOnce, random } = options;
    assert(copies > 0 && moreMs > 0, "every piece is offered, and later to more");
    this.#sizes = sizes;
    this.#bytesAtOnce = bytesAtOnce;
    this.#copies = copies;
    this.#moreMs = moreMs;
    this.#random = random;
    this.#offerCounts = new Uint8Array(sizes.length);
  }

  /**
   * Returns the pieces offered to `requester`: earlier offers, and new ones for which `isAvailable` holds (the piece is
   * stored locally, and the requester wants it).
   */
  offer(
    { requester, origin }: { readonly requester: string; readonly origin: string },
    isAvailable: (piece: number) => boolean,
    nowMs: number,
  ): ReadonlySet<number> {
    const offered = this.#offeredTo(requester);
    this.#sinceMs ??= nowMs;
    // Wall clocks go backwards.
    const ageMs = Math.max(0, nowMs - this.#sinceMs);
    const copiesMax = Math.min(255, this.#copies + Math.floor(Math.log2(1 + ageMs / this.#moreMs)));
    const count = this.#offerCounts.length;
    const originCounts = this.#countsAt(origin);
    let bytesLeft = this.#bytesAtOnce;
    const start = this.#random.below(count);
    for (let i = 0; i < count && bytesLeft > 0; i++) {
      const piece = (start + i) % count;
      const total = this.#offerCounts[piece] ?? 0;
      const atOrigin = originCounts[piece] ?? 0;
      assert(atOrigin <= total, "an origin has no more copies than were given");
      // One origin gets at most half of the copies, however many identities it uses.
      const isWithinLimit = total < copiesMax && atOrigin < Math.ceil(copiesMax / 2);
      if (!isWithinLimit || offered.has(piece) || !isAvailable(piece)) continue;
      originCounts[piece] = atOrigin + 1;
      this.#offerCounts[piece] = total + 1;
      offered.add(piece);
      bytesLeft -= this.#sizes[piece] ?? 0;
    }
    assert(offered.size <= count, "only existing pieces are offered");
    return offered;
  }

  /** Returns the offers to a requester, and marks it as the most recent one. */
  #offeredTo(requester: string): Set<number> {
    const offered = this.#offers.get(requester) ?? new Set<number>();
    this.#offers.set(requester, offered);
    return offered;
  }

  /** Returns the counts of an origin, and marks it as the most recent one. */
  #countsAt(origin: string): Uint8Array {
    const counts = this.#origins.get(origin) ?? new Uint8Array(this.#offerCounts.length);
    this.#origins.set(origin, counts);
    return counts;
  }
}
