import { assert, type Prng } from "../base/index.ts";

/** Askers whose offers are remembered. The one that asked longest ago is forgotten, and gets new offers. */
const askersMax = 1024;
/** Origins whose offers are counted. The one that asked longest ago is forgotten. */
const originsMax = 64;

/**
 * Rations the pieces that a host offers while many others want all of them. It offers each piece to few askers, and
 * different pieces to each. They get the rest from one another, so the host's upload does not grow with their number.
 */
export class Ration {
  readonly #copies: number;
  readonly #moreMs: number;
  readonly #sizes: readonly number[];
  readonly #bytesAtOnce: number;
  readonly #random: Prng;
  /** Piece → number of askers it was offered to. */
  readonly #given: Uint8Array;
  /**
   * Asker → pieces offered to it. Bound: `askersMax` (1024), each with the pieces of one update; the least recent asker
   * is dropped.
   */
  readonly #offers = new Map<string, Set<number>>();
  /**
   * Origin → piece → number of askers there that it was offered to. Bound: `originsMax` (64); the least recent asker is
   * dropped.
   */
  readonly #origins = new Map<string, Uint8Array>();
  #sinceMs: number | undefined;

  /**
   * Offers each piece, of these `sizes` in bytes, to `copies` askers at first. One more may have it after `moreMs`
   * milliseconds, another one after twice as long, and so on, since the first ones may not share it.
   */
  constructor(
    sizes: readonly number[],
    by: {
      readonly copies: number;
      readonly moreMs: number;
      /** An offer ends with the piece that reaches so many new bytes. */
      readonly bytesAtOnce: number;
      readonly random: Prng;
    },
  ) {
    const { copies, moreMs, bytesAtOnce, random } = by;
    assert(copies > 0 && moreMs > 0, "every piece is offered, and later to more");
    this.#sizes = sizes;
    this.#bytesAtOnce = bytesAtOnce;
    this.#copies = copies;
    this.#moreMs = moreMs;
    this.#random = random;
    this.#given = new Uint8Array(sizes.length);
  }

  /**
   * Returns the pieces offered to `asker`: earlier offers, and new ones for which `isHere` (stored here and wanted)
   * holds.
   */
  offer(
    { asker, origin }: { readonly asker: string; readonly origin: string },
    isHere: (piece: number) => boolean,
    nowMs: number,
  ): ReadonlySet<number> {
    const offered = this.#offeredTo(asker);
    this.#sinceMs ??= nowMs;
    // Wall clocks go backwards.
    const ageMs = Math.max(0, nowMs - this.#sinceMs);
    const most = Math.min(255, this.#copies + Math.floor(Math.log2(1 + ageMs / this.#moreMs)));
    const count = this.#given.length;
    const there = this.#takenAt(origin);
    let left = this.#bytesAtOnce;
    const from = this.#random.below(count);
    for (let i = 0; i < count && left > 0; i++) {
      const piece = (from + i) % count;
      const [given, taken] = [this.#given[piece] ?? 0, there[piece] ?? 0];
      assert(taken <= given, "an origin has no more copies than were given");
      // One origin gets at most half of the copies, however many names it uses.
      const isLeft = given < most && taken < Math.ceil(most / 2);
      if (!isLeft || offered.has(piece) || !isHere(piece)) continue;
      there[piece] = taken + 1;
      this.#given[piece] = given + 1;
      offered.add(piece);
      left -= this.#sizes[piece] ?? 0;
    }
    assert(offered.size <= count, "only existing pieces are offered");
    assert(this.#offers.size <= askersMax, "the remembered askers are bounded");
    assert(this.#origins.size <= originsMax, "the remembered origins are bounded");
    return offered;
  }

  /** Returns the offers to an asker, as the one that asked last. */
  #offeredTo(asker: string): Set<number> {
    const offered = this.#offers.get(asker) ?? new Set<number>();
    this.#offers.delete(asker);
    this.#offers.set(asker, offered);
    for (const oldest of this.#offers.keys())
      if (this.#offers.size > askersMax) this.#offers.delete(oldest);
    return offered;
  }

  /** Returns the counts of an origin, as the one that asked last. */
  #takenAt(origin: string): Uint8Array {
    const taken = this.#origins.get(origin) ?? new Uint8Array(this.#given.length);
    this.#origins.delete(origin);
    this.#origins.set(origin, taken);
    for (const oldest of this.#origins.keys())
      if (this.#origins.size > originsMax) this.#origins.delete(oldest);
    return taken;
  }
}
