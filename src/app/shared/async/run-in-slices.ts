import { setImmediate } from "node:timers/promises";
import type { Steps } from "../../../core/base/index.ts";

/** Work in one time slice, in the units of {@link Steps}: about five milliseconds. */
const workPerSlice = 512;
/** Steps only estimate their work, and hostile input can make it a thousand times as much. Milliseconds. */
const sliceMsMax = 20;

/** Runs long work in time slices, so that the event loop does other work in between. */
export async function runInSlices<T>(steps: Steps<T>): Promise<T> {
  for (let [budget, endMs] = [workPerSlice, performance.now() + sliceMsMax]; ;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    budget -= step.value;
    if (budget > 0 && performance.now() < endMs) continue;
    await setImmediate();
    [budget, endMs] = [workPerSlice, performance.now() + sliceMsMax];
  }
}
