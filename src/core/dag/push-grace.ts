import type { Author } from "../base/index.ts";
import type { Ref } from "./block.ts";

/** A shorter block, in bytes, is requested at once: a second copy costs less than the wait. */
const blockBytesMin = 16_384;
/** Limit on the wait for a block, and on the waiting time that is saved up, milliseconds. */
const graceMsMax = 4000;
/** The share of time for which a host waits at most. It bounds how much faulty writers can slow the order. */
const waitingShare = 1 / 2;

interface Pushes {
  /** Round of the newest pushed block. */
  round: number;
  /** Size of the author's recent blocks: the largest one, halved for each block since. */
  bytes: number;
  /** The highest round that is awaited from this author, and the end of the last wait. */
  awaited: { readonly round: number; readonly untilMs: number } | undefined;
}

/**
 * Decides how long a missing block may still be in transit from its author (`dag.md` §10). On a full link, a large
 * block often arrives after another writer's block that references it, and requesting it would transfer it twice.
 *
 * A faulty author could delay each of its blocks by that wait. So there is none unless most writers send large blocks,
 * and all waits draw on one budget.
 */
export class PushGrace {
  /** Bound: one per writer. */
  readonly #authors = new Map<Author, Pushes>();
  #budgetMs = graceMsMax;
  #nowMs: number | undefined;

  /** Lets time pass, and charges the part of it in which any block was awaited. */
  advance(nowMs: number): void {
    const lastMs = this.#nowMs ?? nowMs;
    const ends = [...this.#authors.values()].map(({ awaited }) => awaited?.untilMs ?? lastMs);
    const waitedMs = Math.min(nowMs, Math.max(lastMs, ...ends)) - lastMs;
    const budgetMs = this.#budgetMs + waitingShare * (nowMs - lastMs) - waitedMs;
    [this.#budgetMs, this.#nowMs] = [Math.min(graceMsMax, budgetMs), nowMs];
  }

  /** Records a valid block of `bytes` that its author pushed. */
  onPushed({ author, round }: Ref, bytes: number): void {
    const known = this.#authors.get(author) ?? { round, bytes, awaited: undefined };
    known.round = Math.max(known.round, round);
    known.bytes = Math.max(bytes, Math.floor(known.bytes / 2));
    if (round >= (known.awaited?.round ?? 0)) known.awaited = undefined;
    this.#authors.set(author, known);
  }

  /** Records that an author's link is down: nothing is in transit from it. A running wait is still charged. */
  forget(author: Author): void {
    const known = this.#authors.get(author);
    if (known !== undefined) known.bytes = 0;
  }

  /** Whether the link from a block's author may still bring it. */
  mayArrive({ author, round }: Ref): boolean {
    const known = this.#authors.get(author);
    return known !== undefined && known.bytes > 0 && round > known.round;
  }

  /** Returns the time until a missing block is first requested, milliseconds. */
  grant({ author, round }: Ref): number {
    const known = this.#authors.get(author);
    // A link keeps the order of blocks, so an earlier one will not come.
    if (known === undefined || known.bytes < blockBytesMin || round <= known.round) return 0;
    const large = [...this.#authors.values()].filter(({ bytes }) => bytes >= blockBytesMin);
    if (large.length < 2 || 2 * large.length <= this.#authors.size || this.#budgetMs < 1) return 0;
    const graceMs = Math.floor(this.#budgetMs);
    known.awaited = {
      round: Math.max(round, known.awaited?.round ?? 0),
      untilMs: Math.max((this.#nowMs ?? 0) + graceMs, known.awaited?.untilMs ?? 0),
    };
    return graceMs;
  }
}
