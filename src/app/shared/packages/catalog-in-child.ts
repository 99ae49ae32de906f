import { fork } from "node:child_process";
import { once } from "node:events";
import type { Catalog, CatalogSource } from "./catalog.ts";

/** Any publisher can write a file where an index belongs. */
const budget = { ms: 30_000, heapMb: 768 };

/**
 * Reads indices in a child process, since a thread that exceeds its heap can abort the host. One that is invalid gives
 * `undefined`; all do if they exceed the budget.
 */
export async function catalogInChild(
  sources: readonly CatalogSource[],
): Promise<readonly (Catalog | undefined)[]> {
  const child = fork(new URL("./catalog-process.js", import.meta.url), {
    execArgv: [`--max-old-space-size=${budget.heapMb}`],
    env: {},
    serialization: "advanced",
    stdio: "ignore",
    timeout: budget.ms,
    killSignal: "SIGKILL",
  });
  const none = sources.map(() => undefined);
  try {
    const reply = Promise.race([once(child, "message"), once(child, "exit").then(() => [none])]);
    child.send?.(sources, () => undefined);
    return (await reply)[0];
  } finally {
    child.on("error", () => undefined).kill("SIGKILL");
  }
}
