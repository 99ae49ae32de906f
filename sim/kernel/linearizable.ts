/** An operation of a client on one register, and its response. Only the order of the two timestamps matters. */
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

/** Returns what the register holds after the operation, or `undefined` if `current` contradicts the response. */
function applyOperation(
  { kind, value, isDone }: Operation,
  current: Value,
): { readonly value: Value } | undefined {
  switch (kind) {
    case "write":
      return isDone ? { value } : undefined;
    case "read":
      return current === value ? { value: current } : undefined;
    case "create": {
      // A `create` also succeeds if the register already holds the same value.
      const isFree = current === undefined || current === value;
      return isFree === isDone ? { value: isDone ? value : current } : undefined;
    }
  }
}

/** Longest history that is searched. */
const operationsMax = 400;

/**
 * Whether a history is linearizable (Herlihy and Wing 1990): one order of the operations explains all responses, and no
 * operation comes before one that ended before it began. The search is Wing and Gong's, with memoisation of dead ends.
 */
export function isLinearizable(history: readonly Operation[]): boolean {
  if (history.length > operationsMax) throw new Error(`${history.length} operations are too many`);
  return new Search(history.toSorted((a, b) => a.invoked - b.invoked)).from(undefined);
}

class Search {
  readonly #operations: readonly Operation[];
  readonly #linearized = new Set<Operation>();
  /** Dead ends: the operations that remain to be linearized, and the value of the register. */
  readonly #deadEnds = new Set<string>();

  constructor(operations: readonly Operation[]) {
    this.#operations = operations;
  }

  from(current: Value): boolean {
    const remaining = this.#operations.filter((operation) => !this.#linearized.has(operation));
    const firstEnd = Math.min(...remaining.map(({ responded }) => responded));
    if (firstEnd === Number.POSITIVE_INFINITY) return true;
    const stateKey = `${remaining.map(({ invoked }) => invoked).join()} ${current ?? "nothing"}`;
    if (this.#deadEnds.has(stateKey)) return false;
    this.#deadEnds.add(stateKey);
    return remaining.some((next) => next.invoked < firstEnd && this.#tryNext(next, current));
  }

  #tryNext(next: Operation, current: Value): boolean {
    const result = applyOperation(next, current);
    if (result === undefined) return false;
    this.#linearized.add(next);
    if (this.from(result.value)) return true;
    this.#linearized.delete(next);
    return false;
  }
}
