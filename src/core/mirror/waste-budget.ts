import { type Author, hasRule } from "../base/index.ts";
import type { Executing, OrderedMessage } from "./execution.ts";
import type { Ledger } from "./ledger.ts";

/** The ignored messages of one writer in one batch, and how many a false blame counts for. */
const waste = { max: 256, perFalseBlame: 16 };

/**
 * Limits what a writer's useless messages about shares cost in one batch. Their proofs take milliseconds to verify.
 * An honest writer repeats such a message until it has had its effect, so dropping one loses nothing.
 */
export class WasteBudget {
  readonly #ledger: Ledger;
  /** Bound: one entry per writer. */
  readonly #wasted = new Map<Author, number>();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  /** Executes a message, unless its writer has used up its budget. */
  *run({ author }: OrderedMessage, execution: Executing<void>): Executing<void> {
    const ledger = this.#ledger;
    if (!hasRule("wasteBudget", ledger.state)) return yield* execution;
    const wasted = this.#wasted.get(author) ?? 0;
    if (wasted >= waste.max) return ledger.ignore("TOO_OFTEN", author);
    const eventsBefore = ledger.events.length;
    yield* execution;
    // The work that steps report depends on caches, so a rule cannot use it.
    const ignored = ledger.events.slice(eventsBefore).find((event) => event.type === "ignored");
    if (ignored === undefined) return;
    this.#wasted.set(author, wasted + (ignored.code === "NOT_PROVEN" ? waste.perFalseBlame : 1));
  }
}
