import { loadConfig } from "../../app/host/config/index.ts";
import {
  clearLastFailure,
  recordLastFailure,
  recordStart,
} from "../../app/host/inspection/index.ts";
import type { HostPorts, RunningNode } from "../../app/host/node/index.ts";
import { exitCodeOf, printStderr, surviveOutputErrors } from "../lib/output.ts";
import { surviveHangup } from "./hangup.ts";
import { tuneHeapGrowth } from "./heap-growth.ts";

/** How long the process of a stopped host has to end by itself, milliseconds. */
const exitDelayMs = 1000;

type Task = (node: RunningNode) => Promise<void>;

/**
 * Runs a host until SIGTERM or SIGINT, reports any failure, and makes sure that the process ends. `task` starts once the
 * host listens; if it rejects, the host stops.
 */
export async function runHost(home: string, task: Task): Promise<void> {
  surviveHangup();
  surviveOutputErrors();
  // Before the first wait: `smalti serve` ignores these signals otherwise.
  const stop = new Promise<undefined>((done) => {
    process.once("SIGTERM", () => done(undefined));
    process.once("SIGINT", () => done(undefined));
  });
  try {
    await runUntil(stop, home, task);
    await clearLastFailure(home);
  } catch (error) {
    await recordLastFailure(home, error);
    const { reportFailure } = await import("../lib/failure.ts");
    await whenLogIdle();
    process.exitCode = await reportFailure(error);
  }
  // Work for clients that have gone, such as queued requests to writers, could keep the process alive for hours.
  setTimeout(() => void whenLogIdle().then(() => process.exit()), exitDelayMs).unref();
  await whenLogIdle();
}

/** Runs a host, and nothing else. */
export const startHost = (home: string): Promise<void> =>
  runHost(home, async () => {
    for (const { why, next } of await recordStart(home)) printStderr(`warning: ${why}; ${next}`);
  });

/** Ends the process at once if the host fails before `stop`. Rejects if its start, its stop or the task fails. */
async function runUntil(stop: Promise<undefined>, home: string, task: Task): Promise<void> {
  // Imported lazily: without the host's code, the other commands start in half the time.
  const { defaultPorts, SplitReachedError, startNodeWithPorts } = await import(
    "../../app/host/node/index.ts"
  );
  let failure: Error | undefined;
  let running: Promise<undefined> | undefined;
  tuneHeapGrowth();
  do {
    const node = await startNodeWithPorts(home, (await faultyPorts(home)) ?? defaultPorts);
    await clearLastFailure(home);
    running ??= task(node).then(() => stop);
    failure = await Promise.race([stop, node.failed, running]).catch(async (error: unknown) => {
      await node.stop();
      throw error;
    });
    if (failure === undefined) {
      await node.stop();
      // The host may have failed while it stopped.
      const late = await Promise.race([node.failed, undefined]);
      if (late === undefined || late instanceof SplitReachedError) return;
      throw late;
    }
    await whenLogIdle();
    printStderr(`smalti: ${failure.message}`);
    if (failure instanceof SplitReachedError) await node.stop();
  } while (failure instanceof SplitReachedError);
  await recordLastFailure(home, failure);
  process.exit(exitCodeOf(failure));
}

/** Waits for the log's write in flight, which a message or an exit would overtake. */
async function whenLogIdle(): Promise<void> {
  const { whenStderrIdle } = await import("../../app/host/telemetry/index.ts");
  await whenStderrIdle();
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
