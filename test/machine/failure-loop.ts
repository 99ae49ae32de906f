// Fails the nth file operation of a sole writer, for every n and several errors. Once the cause is gone, the host must
// come back with every retained byte; at most it is started again. failure-loop.js SCENARIO [STRIDE] [FIRST]
import "./install.ts";
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { allCommands } from "../../src/cli/command-table.ts";
import { failFiles } from "./disk-faults.ts";
import { life } from "./events.ts";
import { type Scenario, scenarios } from "./failure-scenarios.ts";
import { simulated } from "./ground.ts";
import { SoleHost } from "./sole-host.ts";

const codes = ["EIO", "EACCES", "EMFILE", "ENOSPC", "ENOENT"] as const;
/** A failure lasts for one call, or for all until the operation has ended. */
const faults = [false, true].flatMap((isLasting) => codes.map((code) => ({ code, isLasting })));
const operationMs = 20_000;

const [name = "", stride = "1", first = "0"] = process.argv.slice(2);
const scenario: Scenario = scenarios[name as keyof typeof scenarios];

/** Runs the operation with a fault at the nth call. Returns that call; `undefined` if there are fewer. */
async function attempt(
  host: SoleHost,
  n: number,
  fault: (typeof faults)[number],
): Promise<{ failed: string | undefined; isDone: boolean }> {
  let [calls, failed]: [number, string | undefined] = [0, undefined];
  const end = failFiles(({ name: call, path }) => {
    if (life().name !== host.name || !path.startsWith(host.home)) return undefined;
    if (calls++ === n) failed = `${call} ${path.slice(host.home.length)}`;
    return calls - 1 === n || (fault.isLasting && calls > n) ? fault.code : undefined;
  });
  const running = scenario.run(host).then(
    () => true,
    () => false,
  );
  const isDone = await Promise.race([running, sleep(operationMs, false)]);
  end();
  if (!isDone) await host.interrupt(running);
  return { failed, isDone };
}

async function loop(): Promise<number> {
  const host = await SoleHost.found();
  try {
    await scenario.prepare?.(host);
    const restore = await host.save();
    let [runs, failures] = [0, 0];
    for (let i = Number(first); ; i += Number(stride), runs++) {
      const [n, fault] = [
        Math.floor(i / faults.length),
        faults[i % faults.length] ?? assert.fail(),
      ];
      await restore();
      if (scenario.isStart !== true) await host.start();
      const { failed, isDone } = await attempt(host, n, fault);
      if (failed === undefined) {
        assert.ok(isDone, "the operation succeeds without a fault");
        break;
      }
      await recover(host, isDone).catch((error: unknown) => {
        failures++;
        process.stderr.write(
          `${name} ${i}: ${JSON.stringify(fault)} at ${failed}: ${String(error).slice(0, 600)}\n`,
        );
      });
    }
    process.stdout.write(`${name}: ${runs} runs, ${failures} failures\n`);
    return runs > 0 ? failures : 1;
  } finally {
    await host.close();
  }
}

async function recover(host: SoleHost, isDone: boolean): Promise<void> {
  await host.assertServes(scenario.kept);
  if (!isDone && scenario.isStart !== true) await scenario.run(host);
  await scenario.verify?.(host);
  await host.restart();
  await host.assertServes(scenario.kept);
  await scenario.verify?.(host);
  await host.local("fsck");
  await host.publish(
    "later",
    new Map([
      ["small", "later"],
      ["large", "later".repeat(40_000)],
    ]),
  );
}

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/cli/lib/failure.ts"),
]);
process.exit((await simulated.play(1, loop)) === 0 ? 0 : 1);
