import { setImmediate } from "node:timers/promises";

const sliceMs = 20;
let dueMs = 0;

/** Lets the event loop run, unless it has done so recently. For long loops in a process that also serves clients. */
export async function yieldIfDue(): Promise<void> {
  if (performance.now() < dueMs) return;
  await setImmediate();
  dueMs = performance.now() + sliceMs;
}
