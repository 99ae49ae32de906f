import { assert } from "../base/index.ts";
import {
  choose,
  type Members,
  membersNeeded,
  type QuorumKind,
  type QuorumSystem,
  sharedNeeded,
} from "./system.ts";

interface SystemOptions {
  readonly kind: QuorumKind;
  readonly n: number;
  readonly f: number;
}

/** How many whole rows and columns of a square make a quorum. */
interface GridShape {
  readonly rows: number;
  readonly columns: number;
}

/**
 * Arranges the members in a square. A quorum is one column and as many rows as two quorums must share members (Malkhi
 * and Reiter 1997, §5.2). There is no `opaque` grid.
 */
export function gridSystem(options: SystemOptions): QuorumSystem {
  return squareSystem("grid", options, gridShape(options));
}

/**
 * M-Grid: a quorum has as many rows as columns, so that any two cross often (Malkhi, Reiter and Wool 2000). Its load is
 * within a small factor of the optimum.
 */
export function mGridSystem(options: SystemOptions): QuorumSystem {
  return squareSystem("m-grid", options, mGridShape(options));
}

/** Every row of one quorum crosses the column of the other. */
function gridShape({ kind, f }: SystemOptions): GridShape {
  return { rows: sharedNeeded(kind, f), columns: 1 };
}

/** Rows of each quorum cross the columns of the other. */
function mGridShape({ kind, f }: SystemOptions): GridShape {
  const count = Math.ceil(Math.sqrt(sharedNeeded(kind, f) / 2));
  return { rows: count, columns: count };
}

/** Whether the members form a square that still contains a quorum when `f` of them are down. */
function isSquare({ kind, n, f }: SystemOptions, { rows, columns }: GridShape): boolean {
  const side = Math.round(Math.sqrt(n));
  return side * side === n && kind !== "opaque" && Math.max(rows, columns) + f <= side;
}

/** Whether a quorum system with these parameters exists. */
export function quorumSystemExists(
  name: "threshold" | "grid" | "m-grid",
  options: SystemOptions,
): boolean {
  if (name === "threshold") return options.n >= membersNeeded(options.kind, options.f);
  return isSquare(options, name === "grid" ? gridShape(options) : mGridShape(options));
}

function squareSystem(
  name: string,
  { kind, n, f }: SystemOptions,
  { rows, columns }: GridShape,
): QuorumSystem {
  const side = Math.round(Math.sqrt(n));
  assert(
    isSquare({ kind, n, f }, { rows, columns }),
    "the members form a square with a quorum to spare",
  );
  assert(2 * rows * columns >= sharedNeeded(kind, f), "two quorums cross often enough");
  const lines = gridLines(side);
  const isQuorum = (members: Members): boolean =>
    completeLines(lines.rows, members).length >= rows &&
    completeLines(lines.columns, members).length >= columns;
  const size = (rows + columns) * side - rows * columns;
  assert(size <= n - f, "a quorum is left when all Byzantine members are silent");
  return {
    name,
    kind,
    n,
    f,
    size,
    load: size / n,
    isQuorum,
    choose: ({ order, avoid, prefer }) => {
      const isUsable = (line: readonly number[]): boolean =>
        !line.some((member) => avoid.has(member));
      const rank = new Map(order.map((member, position) => [member, position]));
      const cost = (line: readonly number[]): number =>
        line.reduce(
          (sum, member) => sum + (prefer.has(member) ? 0 : n) + (rank.get(member) ?? 0) / n,
          0,
        );
      const cheapest = (candidates: readonly (readonly number[])[], count: number) =>
        candidates
          .filter(isUsable)
          .sort((a, b) => cost(a) - cost(b))
          .slice(0, count);
      const chosenRows = cheapest(lines.rows, rows);
      const chosenColumns = cheapest(lines.columns, columns);
      if (chosenRows.length < rows || chosenColumns.length < columns) return undefined;
      const chosen = [...new Set([...chosenRows, ...chosenColumns].flat())];
      assert(chosen.length === size, "every quorum has the same size");
      return chosen;
    },
    availability: (p) => completeLinesProbability({ rows, columns }, side, 1 - p),
  };
}

function gridLines(
  side: number,
): Readonly<Record<"rows" | "columns", readonly (readonly number[])[]>> {
  const indexes = Array.from({ length: side }, (_, i) => i);
  return {
    rows: indexes.map((row) => indexes.map((column) => row * side + column)),
    columns: indexes.map((column) => indexes.map((row) => row * side + column)),
  };
}

function completeLines(
  lines: readonly (readonly number[])[],
  members: Members,
): readonly (readonly number[])[] {
  return lines.filter((line) => line.every((member) => members.has(member)));
}

/**
 * Probability that at least `rows` rows and `columns` columns are completely up, if each member is up with probability
 * `up` (Jordan's formula).
 */
function completeLinesProbability({ rows, columns }: GridShape, side: number, up: number): number {
  assert(up >= 0 && up <= 1, "a probability lies between 0 and 1");
  let sum = 0;
  for (let a = rows; a <= side; a++)
    for (let b = columns; b <= side; b++) {
      const sign = (a - rows + b - columns) % 2 === 0 ? 1 : -1;
      const combinations =
        choose(a - 1, rows - 1) * choose(b - 1, columns - 1) * choose(side, a) * choose(side, b);
      sum += sign * combinations * up ** (a * side + b * side - a * b);
    }
  return Math.min(1, Math.max(0, sum));
}
