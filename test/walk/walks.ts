import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { endsWithUs } from "../support/children.ts";

const main = fileURLToPath(new URL("../machine/main.js", import.meta.url));

/** The outcome of a walk. `report` is missing if all its steps held. */
export interface Outcome {
  readonly says: string;
  /** The command that takes this walk again. */
  readonly repeat: string;
  readonly report?: string | undefined;
  /** The walk failed, and another outcome with fewer steps follows. That takes many minutes. */
  readonly isShortening?: boolean;
  /** The pairs of features that met on a tree. */
  readonly pairs?: readonly string[];
  readonly simulatedMs: number;
  readonly events: number;
}

/** Takes walks in simulated time, each list of arguments in a process of its own. Yields the outcomes as they come. */
export async function* walks(all: readonly (readonly string[])[]): AsyncGenerator<Outcome> {
  const waiting: Outcome[] = [];
  let wake: () => void = () => undefined;
  let running = all.length;
  for (const args of all) {
    const child = endsWithUs(
      spawn(process.execPath, [main, ...args], {
        stdio: ["ignore", "pipe", "inherit"],
      }),
    );
    child.ref();
    createInterface({ input: child.stdout }).on("line", (line) => {
      waiting.push(JSON.parse(line) as Outcome);
      wake();
    });
    void once(child, "close").then(([code]) => {
      running--;
      if (code !== 0)
        waiting.push({
          says: "a process of walks",
          repeat: ["node", main, ...args].join(" "),
          report: `ended with ${code}`,
          simulatedMs: 0,
          events: 0,
        });
      wake();
    });
  }
  while (running > 0 || waiting.length > 0) {
    const next = waiting.shift();
    if (next !== undefined) yield next;
    else
      await new Promise<void>((done) => {
        wake = done;
      });
  }
}
