import { posix } from "node:path";
import type { Difference } from "../../../core/mirror/index.ts";
import type { Warn } from "./compared.ts";

/** Warns if new links lead out of the tree. `advice` is appended to it. */
export function noteOutsideLinks(
  differences: Iterable<Difference>,
  advice: string,
  warn: Warn,
): void {
  let first = "";
  let count = 0;
  for (const { path, after } of differences) {
    if (after?.kind !== "link" || !leavesTree(path, after.target)) continue;
    if (count++ === 0) first = `${JSON.stringify(path)} -> ${JSON.stringify(after.target)}`;
  }
  const more = count > 1 ? ` and ${count - 1} more` : "";
  if (count > 0)
    warn(
      `note: links lead out of the tree, so downloads lack their content: ${first}${more}${advice}`,
    );
}

function leavesTree(path: string, target: string): boolean {
  return target.startsWith("/") || /^\.\.(\/|$)/.test(posix.join(posix.dirname(path), target));
}
