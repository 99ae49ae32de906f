import assert from "node:assert/strict";
import type { Prng } from "../../../src/core/base/index.ts";
import type { Model, Publisher } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import { reviewOffers } from "../rights.ts";
import type { World } from "../world.ts";

interface Grant {
  readonly group: readonly Publisher[];
  readonly trees: readonly string[];
  readonly needs?: number;
  readonly minutes?: number | undefined;
}

const administer = (world: World, ...args: readonly string[]): Promise<string> =>
  world.type("publisher", ...args, "--key", world.model.administrators[0] ?? "");

export async function grant(
  world: World,
  { group, trees, needs = 1, minutes }: Grant,
): Promise<void> {
  const [first = "", ...others] = group.map(({ signer }) => signer.publicKey);
  const shared = others.length > 0 ? ["--with", ...others, "--needs", `${needs}`] : [];
  const ending = minutes === undefined ? [] : ["--until", `${minutes}m`];
  await administer(world, "grant", first, ...trees, ...shared, ...ending);
  const untilMs = minutes && Date.now() + 60_000 * minutes;
  for (const one of group) world.model.rights.set(one, { trees, group, needs, untilMs });
  reviewOffers(world.model);
}

export async function revoke(world: World, publisher: Publisher): Promise<void> {
  await administer(world, "revoke", publisher.signer.publicKey);
  world.model.rights.delete(publisher);
}

async function grantAny(world: World, random: Prng): Promise<void> {
  const { pool, model } = world;
  const left = [...pool.publishers];
  const size = model.protocol >= 5 ? pool.pick([1, 1, 2, 2, 3]) : 1;
  const group = Array.from({ length: size }, () => left.splice(random.below(left.length), 1));
  const trees = new Set(Array.from({ length: pool.pick([1, 1, 2]) }, () => pool.tree("grant")));
  const minutes = model.protocol >= 5 && random.below(5) === 0 ? 2 : undefined;
  await grant(world, { group: group.flat(), trees: [...trees], needs: Math.min(size, 2), minutes });
}

export const mayGrant = ({ threshold }: Model): boolean => threshold === 1;

/** Rights that come and go. */
export const grants = {
  "publishers get rights": { weight: 8, isOpening: true, when: mayGrant, run: grantAny },
  "a publisher loses its rights": {
    weight: 2,
    when: (model) => mayGrant(model) && model.rights.size > 1,
    run: (world) => {
      const { pool, model } = world;
      return revoke(world, pool.pick(pool.publishers.filter((one) => model.rights.has(one))));
    },
  },
  "a publisher gets a right, and loses it": {
    weight: 1,
    when: mayGrant,
    run: async (world) => {
      const { pool } = world;
      const [tree, publisher] = [pool.tree("grant"), pool.pick(pool.publishers)];
      const publish = (text: string): Promise<unknown> =>
        addFiles(world, { tree, files: new Map([["f", text]]) }, "--key", publisher.file);
      await grant(world, { group: [publisher], trees: [tree] });
      await publish(pool.text(tree));
      await revoke(world, publisher);
      await assert.rejects(publish("no"), /NOT_PERMITTED/);
    },
  },
} as const satisfies Record<string, Operation>;
