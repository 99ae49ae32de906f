import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { isCalm, type TreeFile } from "../model.ts";
import type { Operation } from "../operation.ts";
import { publishFile } from "../publishing.ts";
import { eventually } from "../settled.ts";
import { sameText, type WalkHost, type World } from "../world.ts";

/** Publishes a new file while the reader is down. */
async function publishWithout(reader: WalkHost, world: World): Promise<TreeFile> {
  const tree = world.pool.tree("plain copy");
  const file = { tree, path: "f", text: world.pool.newText(tree) };
  world.typed.push(`# ${reader.name} is down until it has a copy of the next update`);
  await reader.kill();
  await publishFile(world, file);
  return file;
}

async function catchUp(reader: WalkHost, { tree, path, text }: TreeFile): Promise<void> {
  await reader.start();
  await eventually(async () =>
    sameText(await (await fetch(`${reader.url}/${tree}/${path}`)).text(), text, path),
  );
}

async function seedReader(world: World, random: Prng): Promise<void> {
  const reader = world.host("r0");
  const file = await publishWithout(reader, world);
  const { text } = file;
  const secret = `private ${random.next()}`.padEnd(text.length);
  const copy = await world.tree(
    new Map([
      ["renamed", text],
      ["f", secret],
    ]),
  );
  await world.run(["blobs", "seed", copy, "--home", reader.home]);
  const digest = sha256(Buffer.from(text));
  if (random.below(2) === 0)
    await writeFile(
      join(reader.home, "data/blobs/seed", digest.slice(0, 2), digest),
      "x".repeat(text.length),
    );
  await catchUp(reader, file);
  const byHash = `${reader.url}/.smalti/blob/sha256/${sha256(Buffer.from(secret))}`;
  assert.equal((await fetch(byHash, { method: "HEAD" })).status, 404);
}

/** The mirror's head is genuine. Its file is right, wrong, too long, or never arrives. */
async function listStaticMirror(world: World, random: Prng): Promise<void> {
  const reader = world.host("r0");
  const file = await publishWithout(reader, world);
  const { tree, text } = file;
  const root = join(world.directory, `www-${random.next()}`);
  await world.type("export", root, "--tree", tree);
  const served = [text, "x".repeat(text.length), `${text}x`, undefined][random.below(4)];
  const server = createServer(({ url = "" }, response) => {
    if (url !== `/${tree}/f`)
      readFile(join(root, url)).then(
        (bytes) => response.end(bytes),
        () => response.writeHead(404).end(),
      );
    else if (served !== undefined) response.end(served);
  });
  const [port] = await world.ground.ports(1);
  await new Promise<void>((done) => server.listen({ port, host: "127.0.0.1" }, done));
  const [mirror, configFile] = [
    `http://127.0.0.1:${port}`,
    join(reader.home, "config", "config.toml"),
  ];
  const config = await readFile(configFile);
  try {
    await editConfig(reader.home, {
      http: { static_mirrors: [mirror] },
      durability: { audit_every_s: 2 },
    });
    await catchUp(reader, file);
    await eventually(async () => {
      const report = await (await fetch(`${reader.url}/.smalti/mirrors.json`)).text();
      assert.equal(report.includes("failed its audit"), served !== text, report);
      const metalink = await (await fetch(`${reader.url}/${tree}/f.meta4`)).text();
      assert.equal(metalink.includes(`${mirror}/`), served === text);
    });
    await reader.kill();
    await writeFile(configFile, config);
    await catchUp(reader, file);
  } finally {
    server.close();
  }
}

/** Readers that take content from plain files, which may be wrong. */
export const plainCopies = {
  "seed a reader from a local copy": { weight: 2, isSteady: true, when: isCalm, run: seedReader },
  "a reader lists a static mirror": {
    weight: 2,
    isSteady: true,
    when: isCalm,
    run: listStaticMirror,
  },
} as const satisfies Record<string, Operation>;
