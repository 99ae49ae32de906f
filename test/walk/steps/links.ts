import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { formatLink } from "../../../src/app/shared/genesis/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { anyWriter, isCalm } from "../model.ts";
import { readableFiles } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { sameText, type World } from "../world.ts";

/** A user without a genesis reads a file from a link, through whatever epochs and refoundings have passed. */
async function readByLink(world: World, random: Prng): Promise<void> {
  const mirror = world.host(anyWriter(world.model, random)).url;
  const identity = world.net.trust.network.group;
  const { tree, path, text } = world.pool.pick(readableFiles(world.model));
  const target = `${world.pool.use("link", tree)}/${path}`;
  const link = formatLink({ mirror, identity, target });
  sameText(await world.run(["cat", link], ["--from", ...world.writers]), text, target);
  await meetImpostor(world, random, target);
}

/** A mirror answers the link with a genesis that it has changed. */
async function meetImpostor(world: World, random: Prng, target: string): Promise<void> {
  const { genesis, group: identity } = world.net.trust.network;
  const changes = [
    { writers: [...genesis.writers].reverse() },
    { administrators: [(await world.newKey("administrator")).signer.publicKey] },
    { timeMs: genesis.timeMs + 1 },
  ];
  const forged = {
    ...JSON.parse(await readFile(world.net.genesisFile, "utf8")),
    ...changes[random.below(changes.length)],
  };
  const [port] = await world.ground.ports(1);
  const server = createServer((_, response) => response.end(JSON.stringify(forged)));
  await new Promise<void>((done) => server.listen({ port, host: "127.0.0.1" }, done));
  const link = formatLink({ mirror: `http://127.0.0.1:${port}`, identity, target });
  await assert.rejects(world.run(["cat", link]), /IDENTITY_MISMATCH/).finally(() => server.close());
}

/** What users do who have only a link. */
export const links = {
  "read a file from a link": {
    weight: 3,
    isSteady: true,
    when: (model) => isCalm(model) && readableFiles(model).length > 0,
    run: readByLink,
  },
} as const satisfies Record<string, Operation>;
