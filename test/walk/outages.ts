import assert from "node:assert/strict";
import { join } from "node:path";
import type { HealthFinding } from "../../src/app/shared/health/index.ts";
import { eventually } from "./settled.ts";
import type { World } from "./world.ts";

/** Kills honest writers one by one. `smalti check` names each, and reports the halt exactly when the quorum is lost. */
export async function assertOutagesNamed(world: World): Promise<void> {
  const { writers, quorum } = await world.newestNetwork();
  const honest = world.model.writers.filter((name) => !world.model.liars.has(name));
  const args = [
    "check",
    "-o",
    "json",
    "--sample",
    "0",
    "--genesis",
    world.net.genesisFile,
    "--from",
    ...world.writers,
  ];
  const down: string[] = [];
  // One honest writer must remain to prove the epoch.
  for (const name of honest.slice(1, 2 + writers.length - quorum)) {
    world.typed.push(`kill ${name}; smalti check`);
    await world.host(name).kill();
    down.push(name);
    await eventually(async () => {
      const { code, stdout, stderr } = await world.ground.run(args, {
        home: join(world.directory, "nobody"),
      });
      assert.notEqual(stdout, "", stderr);
      const { problems, silent } = JSON.parse(stdout) as {
        problems: HealthFinding[];
        silent: string[];
      };
      const isHalted = problems.some((one) => one.code === "publishing-halted");
      assert.deepEqual(
        new Set(silent.filter((one) => honest.includes(one))),
        new Set(down),
        stdout,
      );
      if (honest.length - down.length >= quorum) assert.ok(!isHalted, stdout);
      if (writers.length - down.length < quorum) assert.ok(isHalted && code !== 0, stdout);
    });
  }
}
