import assert from "node:assert/strict";
import { Appender } from "../../../src/app/client/broadcast/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import type { Operation } from "../operation.ts";
import type { World } from "../world.ts";

async function appendWith(world: World, callers: number, random: Prng): Promise<void> {
  const { group } = world.net.trust.network;
  const appender = new Appender({
    writers: world.writers,
    group,
    signer: world.pool.operator.signer,
    ...(callers < 2 || random.below(2) === 0 ? { pipelined: callers > 1 } : { ordered: false }),
  });
  await Promise.all(
    Array.from({ length: callers }, async () => {
      const text = `message ${random.next()}`;
      const [place] = await appender.append([Buffer.from(text)]);
      assert.ok(place !== undefined && !world.model.log.has(place.index), "an index is given once");
      world.model.log.set(place.index, text);
    }),
  );
}

/** Messages of applications. */
export const messages = {
  "append from five callers": { weight: 6, run: (world, random) => appendWith(world, 5, random) },
  "append by another run": { weight: 4, run: (world, random) => appendWith(world, 1, random) },
} as const satisfies Record<string, Operation>;
