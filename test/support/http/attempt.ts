import type { Attempt } from "../../../src/app/shared/http/index.ts";
import { Progress } from "../../../src/app/shared/http/progress.ts";

/** An attempt that nobody watches or aborts. */
export function soleAttempt(): Attempt {
  return { signal: new AbortController().signal, progress: new Progress("sent") };
}
