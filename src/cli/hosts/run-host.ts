import { loadConfig } from "../../app/host/config/index.ts";
import type { HostPorts, RunningNode } from "../../app/host/node/index.ts";
import { deferOptimisationInReader } from "../cold-code.ts";
import { exitCodeOf, printStderr } from "../lib/output.ts";
import { surviveHangup } from "./hangup.ts";
import { tuneHeapGrowth } from "./heap-growth.ts";

/** How long the process of a stopped host has to end by itself, milliseconds. */
const exitDelayMs = 1000;

/**
 * Runs a host until SIGTERM or SIGINT, and ends the process if the host fails. `task` starts once the host listens; if
 * it rejects, the host stops, and so this rejects.
 */
export async function runHost(
  home: string,
  task: (node: RunningNode) => Promise<void> = async () => undefined,
): Promise<void> {
  surviveHangup();
  // Before the first wait: `smalti serve` ignores these signals otherwise.
  const stop = new Promise<undefined>((done) => {
    process.once("SIGTERM", () => done(undefined));
    process.once("SIGINT", () => done(undefined));
  });
  // Imported lazily: without the host's code, the other commands start in half the time.
  const { defaultPorts, SplitReachedError, startNodeWithPorts } = await import(
    "../../app/host/node/index.ts"
  );
  let failure: Error | undefined;
  let running: Promise<undefined> | undefined;
  const config = await loadConfig(home);
  deferOptimisationInReader(config);
  tuneHeapGrowth();
  do {
    const node = await startNodeWithPorts(home, (await faultyPorts(home)) ?? defaultPorts);
    running ??= task(node).then(() => stop);
    failure = await Promise.race([stop, node.failed, running]).catch(async (error: unknown) => {
      await node.stop();
      throw error;
    });
    if (failure === undefined) return stopAndExit(node);
    printStderr(`smalti: ${failure.message}`);
    if (failure instanceof SplitReachedError) await node.stop();
  } while (failure instanceof SplitReachedError);
  process.exit(exitCodeOf(failure));
}

/** Stops a host. Work for clients that have gone, such as queued requests to writers, then cannot keep the process alive. */
async function stopAndExit(node: RunningNode): Promise<void> {
  await node.stop();
  setTimeout(() => process.exit(), exitDelayMs).unref();
}

/**
 * Returns the gateway and links of a host that misbehaves on purpose (`[unsafe] lie`), else `undefined`. Throws
 * CONFIG_*.
 */
async function faultyPorts(home: string): Promise<HostPorts | undefined> {
  const { lie } = (await loadConfig(home)).unsafe;
  if (lie === "no") return undefined;
  const { byzantinePorts: lyingOutside } = await import("../../../testing/faults/index.ts");
  return lyingOutside(lie, home);
}
