import { type Author, assert, limits } from "../base/index.ts";
import type { Opinion, Statement } from "./opinion.ts";

/** Every writer's ordered opinion of every other one. Hosts at the same position in the total order agree on it. */
export type OpinionMatrix = ReadonlyMap<string, Statement>;

/** Key of the opinion of `by` about `about`. */
export function matrixKey(by: Author, about: Author): string {
  return `${by}/${about}`;
}

/** Builds a matrix from the newest statement of each writer about each other one. */
export function matrixOf(statements: readonly Statement[]): OpinionMatrix {
  return new Map(
    statements.map((statement) => [matrixKey(statement.by, statement.about), statement]),
  );
}

/** Adds a statement. Returns the same matrix if it has an equally new or newer one of that pair. */
export function withStatement(matrix: OpinionMatrix, statement: Statement): OpinionMatrix {
  assert(matrix.size <= limits.committeeWritersMax ** 2, "a pair of writers has one opinion");
  const key = matrixKey(statement.by, statement.about);
  const known = matrix.get(key);
  if (known !== undefined && known.serial >= statement.serial) return matrix;
  return new Map([...matrix, [key, statement]]);
}

/** One writer's opinion about another; `ok` if it never stated one. */
export function opinionIn(matrix: OpinionMatrix, by: Author, about: Author): Opinion {
  return matrix.get(matrixKey(by, about))?.opinion ?? "ok";
}
