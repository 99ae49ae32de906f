import { type Author, Backoff } from "../../../../core/base/index.ts";

const firstMs = 5_000;
const maxMs = 300_000;
/** A peer that behaves for this long after a ban starts again with the shortest ban, milliseconds. */
const resetAfterMs = 3_600_000;

/** Decides how long a misbehaving peer is refused: each ban is twice as long as the last, up to a bound. */
export class Bans {
  /** Bound: one per writer. */
  readonly #last = new Map<Author, { readonly backoff: Backoff; readonly endMs: number }>();

  /** Records a ban. Returns its length, milliseconds. */
  next(peer: Author, nowMs: number): number {
    const last = this.#last.get(peer);
    const isReset = last === undefined || nowMs >= last.endMs + resetAfterMs;
    const backoff = isReset ? new Backoff({ firstMs, maxMs }) : last.backoff;
    const forMs = backoff.next();
    this.#last.set(peer, { backoff, endMs: nowMs + forMs });
    return forMs;
  }
}
