import type { FaultBudget } from "../../core/consensus/index.ts";
import { note } from "../lib/output.ts";

/** Warns if nobody is protected from a writer that lies, because the committee has too few writers. */
export function warnIfWeak({ n, f, c }: FaultBudget): void {
  if (f > 0 || n === 1) return;
  const crashes = c === 0 ? "no crash" : c === 1 ? "one crash" : `${c} crashes`;
  note(
    `warning: ${n} writers tolerate ${crashes}, and nobody is protected from a writer that lies; with four, one may lie or crash (smalti member add)`,
  );
}
