/** An operation of a client on one register, and its response. Of the instants only the order matters. */
export interface Operation {
  readonly kind: "write" | "create" | "read";
  /** The value that was written or read; `undefined` if a read found none. */
  readonly value: string | undefined;
  readonly invoked: number;
  /** Infinity without a response. Then it may have taken effect at any time, or never. */
  readonly responded: number;
  /** False if it was refused: for `create`, because the register held another value. */
  readonly isDone: boolean;
}

type Value = string | undefined;

/** Returns what the register holds after the operation, or `undefined` if `held` contradicts the response. */
function after(
  { kind, value, isDone }: Operation,
  held: Value,
): { readonly value: Value } | undefined {
  switch (kind) {
    case "write":
      return isDone ? { value } : undefined;
    case "read":
      return held === value ? { value: held } : undefined;
    case "create": {
      // A `create` also succeeds if the register already holds the same value.
      const isFree = held === undefined || held === value;
      return isFree === isDone ? { value: isDone ? value : held } : undefined;
    }
  }
}

/** Longest history that is searched. */
const operationsMax = 400;

/**
 * Whether a history is linearizable (Herlihy and Wing 1990): one order of the operations explains all responses, and no
 * operation comes before one that ended before it began. The search is Wing and Gong's, with memory of dead ends.
 */
export function isLinearizable(history: readonly Operation[]): boolean {
  if (history.length > operationsMax) throw new Error(`${history.length} operations are too many`);
  return new Search(history.toSorted((a, b) => a.invoked - b.invoked)).from(undefined);
}

class Search {
  readonly #operations: readonly Operation[];
  readonly #placed = new Set<Operation>();
  /** Dead ends: the operations still to be placed, and the value of the register. */
  readonly #tried = new Set<string>();

  constructor(operations: readonly Operation[]) {
    this.#operations = operations;
  }

  from(held: Value): boolean {
    const open = this.#operations.filter((operation) => !this.#placed.has(operation));
    const firstEnd = Math.min(...open.map(({ responded }) => responded));
    if (firstEnd === Number.POSITIVE_INFINITY) return true;
    const place = `${open.map(({ invoked }) => invoked).join()} ${held ?? "nothing"}`;
    if (this.#tried.has(place)) return false;
    this.#tried.add(place);
    return open.some((next) => next.invoked < firstEnd && this.#leads(next, held));
  }

  #leads(next: Operation, held: Value): boolean {
    const reached = after(next, held);
    if (reached === undefined) return false;
    this.#placed.add(next);
    if (this.from(reached.value)) return true;
    this.#placed.delete(next);
    return false;
  }
}
