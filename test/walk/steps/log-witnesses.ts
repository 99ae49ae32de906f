import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { TestWitness } from "../../support/http/log-witness.ts";
import type { Operation } from "../operation.ts";
import { eventually } from "../settled.ts";
import { isCalm, type World } from "../world.ts";
import { signsAgain, start, stop } from "./accidents.ts";
import { publishFile } from "./retention.ts";
import { ensureSecondKey } from "./second-key.ts";

/** Two writers push to the same two witnesses, of which one is faulty. */
async function readWitnessed(world: World, random: Prng): Promise<void> {
  await ensureSecondKey(world);
  await world.type("key", "sign", "second", "--log", ...world.signing());
  let logKey = "";
  await eventually(async () => {
    logKey = await world.type("key", "show", "second", "--as", "log");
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
    for (const { name, home } of pushers) {
      await stop(world, name);
      await editConfig(home, { log_witnesses: { policy } });
      await start(world, name);
      await signsAgain(world, name);
    }
    const cat = ["cat", "witnessed/f", "--log-witnesses", policy];
    for (const text of [`${random.next()}`, `${random.next()}`]) {
      await publishFile(world, { tree: "witnessed", text });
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
