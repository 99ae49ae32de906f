import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { TestWitness } from "../../support/http/log-witness.ts";
import { isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { publishFile } from "../publishing.ts";
import { eventually } from "../settled.ts";
import type { World } from "../world.ts";
import { reconfigure } from "./accidents.ts";

/** Two writers push to the same two witnesses, of which one is faulty. */
async function readWitnessed(world: World, random: Prng): Promise<void> {
  await world.type("key", "sign", "joint", "--log", ...world.signing());
  let logKey = "";
  await eventually(async () => {
    logKey = await world.type("key", "show", "joint", "--as", "log");
  });
  const [first, second] = await world.ground.ports(2);
  const honest = await new TestWitness(logKey).listen(first);
  const faulty = await new TestWitness(logKey).listen(second);
  faulty.behaviour = (["hangs", "forges", "claims more"] as const)[random.below(3)] ?? "fails";
  const policy = join(world.directory, "witnesses.policy");
  const needing = (count: number): Promise<void> =>
    writeFile(
      policy,
      `witness a ${honest.key} ${honest.url}\nwitness b ${faulty.key} ${faulty.url}\ngroup g ${count} a b\nquorum g\n`,
    );
  const pushers = world.model.writers.slice(0, 2).map((name) => world.host(name));
  try {
    await needing(1);
    for (const { name } of pushers)
      await reconfigure(world, name, (home) => editConfig(home, { log_witnesses: { policy } }));
    const tree = world.pool.tree("log witness");
    const cat = ["cat", `${tree}/f`, "--log-witnesses", policy];
    for (const size of ["small", "medium"] as const) {
      const text = world.pool.text(tree, size);
      await publishFile(world, { tree, text });
      for (const { url } of pushers)
        await eventually(async () =>
          assert.equal(
            await world.run(cat, ["--genesis", world.net.genesisFile, "--from", url]),
            text,
          ),
        );
    }
    await needing(2);
    await assert.rejects(world.type(...cat), /LOG_NOT_COSIGNED/);
  } finally {
    honest.close();
    faulty.close();
  }
}

/** Afterwards, the writers continue with two dead witnesses. */
export const logWitnesses = {
  "outside witnesses cosign the log": {
    weight: 2,
    isSteady: true,
    when: (model) =>
      isCalm(model) && model.holdsKey && model.threshold === 1 && model.protocol >= 4,
    run: readWitnessed,
  },
} as const satisfies Record<string, Operation>;
