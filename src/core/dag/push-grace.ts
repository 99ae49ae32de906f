import type { Author } from "../base/index.ts";
import type { Ref } from "./block.ts";

/** Slowest link on which a block is still expected to arrive by itself (1 Mbit/s). */
const bytesPerMsMin = 125;
/** A shorter block, in bytes, is requested at once: a second copy costs less than the wait. */
const blockBytesMin = 16_384;
/** Limit on the wait for a block, milliseconds. */
const graceMsMax = 4000;
/** Rounds for which an author gets no grace after another writer had to supply its block. */
const penaltyRounds = 64;

interface Pushes {
  /** Round of the newest pushed block. */
  round: number;
  /** Size of the author's recent blocks: the largest one, halved for each block since. */
  bytes: number;
  /** Blocks up to this round get no grace. */
  penaltyEndRound: number;
  /** Highest round that was given a grace. */
  gracedRound: number;
}

/**
 * Decides how long a missing block may still be in transit from its author (`dag.md` §10). On a full link, a large
 * block often arrives after another writer's block that references it, and requesting it would transfer it twice.
 */
export class PushGrace {
  /** Bound: one per linked writer. */
  readonly #authors = new Map<Author, Pushes>();

  /** Records a valid block of `bytes` that its author pushed. */
  onPushed({ author, round }: Ref, bytes: number): void {
    const known = this.#authors.get(author) ?? {
      round,
      bytes,
      penaltyEndRound: 0,
      gracedRound: 0,
    };
    known.round = Math.max(known.round, round);
    known.bytes = Math.max(bytes, Math.floor(known.bytes / 2));
    this.#authors.set(author, known);
  }

  /** Records a missing block that a request supplied. If it had a grace, the author may be withholding blocks. */
  onFetched({ author, round }: Ref): void {
    const known = this.#authors.get(author);
    if (known !== undefined && round > known.round && round <= known.gracedRound)
      known.penaltyEndRound = Math.max(known.penaltyEndRound, round + penaltyRounds);
  }

  /** Forgets an author whose link is down: nothing is in transit from it. */
  forget(author: Author): void {
    this.#authors.delete(author);
  }

  /** Returns the time until a missing block is first requested, milliseconds. */
  grant({ author, round }: Ref): number {
    const known = this.#authors.get(author);
    if (known === undefined || known.bytes < blockBytesMin) return 0;
    // A link keeps the order of blocks, so an earlier one will not come.
    if (round <= known.round || round <= known.penaltyEndRound) return 0;
    known.gracedRound = Math.max(known.gracedRound, round);
    return Math.min(graceMsMax, Math.ceil(known.bytes / bytesPerMsMin));
  }
}
