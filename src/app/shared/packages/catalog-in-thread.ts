import { once } from "node:events";
import { Worker } from "node:worker_threads";
import type { Catalog, CatalogSource } from "./catalog.ts";

/** Any publisher can write a file where an index belongs. */
const budget = { ms: 30_000, heapMb: 768 };

/** Reads indices in a thread of their own. One that is invalid gives `undefined`; all do if they exceed the budget. */
export async function catalogInThread(
  sources: readonly CatalogSource[],
): Promise<readonly (Catalog | undefined)[]> {
  const worker = new Worker(new URL("./catalog-thread.js", import.meta.url), {
    workerData: sources,
    execArgv: [],
    resourceLimits: { maxOldGenerationSizeMb: budget.heapMb },
  });
  worker.unref();
  try {
    return (await once(worker, "message", { signal: AbortSignal.timeout(budget.ms) }))[0];
  } catch {
    return sources.map(() => undefined);
  } finally {
    void worker.on("error", () => undefined).terminate();
  }
}
