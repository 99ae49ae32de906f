import assert from "node:assert/strict";
import { registersOf } from "../../../src/app/client/registers/index.ts";
import { until } from "../../support/until.ts";
import type { Operation } from "../operation.ts";
import type { World } from "../world.ts";

/** Reads a register as a new client. An error says nothing about its value, but every answer must be right. */
export async function readRegister({ model, servers, net }: World, name: string): Promise<unknown> {
  let found: string | undefined;
  try {
    const { record } = await registersOf(net.trust, { servers }).read(name);
    found = record?.value && Buffer.from(record.value).toString();
  } catch (error) {
    return error;
  }
  if (model.unsure.delete(name) && found === undefined) model.registers.set(name, undefined);
  assert.equal(found, model.registers.get(name), `register ${name}`);
  return undefined;
}

/** Compares all registers with the model. Each must be readable within `waitMs`. */
export async function compareRegisters(world: World, waitMs: number): Promise<void> {
  for (const name of world.model.registers.keys()) {
    let why: unknown;
    const isRead = async (): Promise<boolean> => {
      why = await readRegister(world, name);
      return why === undefined;
    };
    await until(isRead, waitMs, () => `register ${name} can be read (${String(why)})`);
  }
}

export const registers = {
  "set a register": {
    weight: 6,
    run: async (world, random) => {
      const [name, value] = [`n${random.below(3)}`, `${random.next()}`];
      await world.type("ref", "set", name, value, "--key", world.net.publisherKey);
      world.model.registers.set(name, value);
    },
  },
  "remove a register": {
    weight: 2,
    when: (model) => model.registers.has("n0"),
    run: async (world) => {
      await world.type("ref", "rm", "n0", "--key", world.net.publisherKey);
      world.model.registers.set("n0", undefined);
    },
  },
  "registers are read together": {
    weight: 3,
    when: (model) => ["n0", "n1"].every((name) => model.registers.get(name) !== undefined),
    run: async (world) => {
      const read = JSON.parse(await world.type("ref", "get", "n0", "n1", "-o", "json"));
      const values = read.map(({ value }: { readonly value: string }) => value);
      assert.deepEqual(values, [world.model.registers.get("n0"), world.model.registers.get("n1")]);
    },
  },
} as const satisfies Record<string, Operation>;
