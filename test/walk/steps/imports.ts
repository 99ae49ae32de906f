import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { digestOf } from "../pool.ts";
import { type Files, recordFiles } from "../publishing.ts";
import type { World } from "../world.ts";
import { reconfigure, signsAgain, start, stop } from "./accidents.ts";

/** How long `smalti serve` runs, milliseconds. */
const servingMs = 20_000;

const deletingAll = ["--max-delete", "100%"];

function drawFiles({ pool }: World, tree: string, random: Prng): Files {
  return new Map([0, 1].map(() => [`f${random.below(5)}`, pool.text(tree)]));
}

/** Starts a web server with a listing of some files. */
async function openSource(files: Files, port: number | undefined): Promise<Server> {
  const listing = [...files.keys()].map((name) => `<a href="${name}">${name}</a>`).join("\n");
  const server = createServer(({ url = "" }, response) => {
    const body = url === "/" ? listing : files.get(url.slice(1));
    const type = url === "/" ? "text/html" : "application/octet-stream";
    if (body === undefined) return void response.writeHead(404).end();
    const etag = `"${digestOf(body)}"`;
    response
      .writeHead(200, { "content-type": type, "content-length": body.length, etag })
      .end(body);
  });
  await new Promise<void>((done) => server.listen({ port, host: "127.0.0.1" }, done));
  return server;
}

async function importInto(
  world: World,
  { tree, files }: { readonly tree: string; readonly files: Files },
  ...args: readonly string[]
): Promise<void> {
  const cache = ["--cache", join(world.directory, "import")];
  await world.type("import", ...args, ...cache, ...deletingAll, ...world.pool.key(tree));
  if (!args.includes("--keep")) world.model.files.delete(tree);
  recordFiles(world, tree, files);
}

async function importDirectory(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("import");
  const files = drawFiles(world, tree, random);
  const keep = random.below(2) === 0 ? ["--keep"] : [];
  await importInto(world, { tree, files }, "dir", await world.tree(files), tree, ...keep);
}

async function importSite(world: World, random: Prng, isWitnessed = false): Promise<void> {
  const tree = world.pool.tree("import");
  const [files, [port]] = [drawFiles(world, tree, random), await world.ground.ports(1)];
  const [source, url] = [await openSource(files, port), `http://127.0.0.1:${port}/`];
  const allow = (home: string): Promise<void> =>
    appendFile(
      join(home, "config", "config.toml"),
      `\n[[import]]\ntree = "${tree}"\nkind = "http"\nurl = "${url}"\n`,
    );
  const flags = [
    ...(random.below(2) === 0 ? ["--keep"] : []),
    ...(isWitnessed ? ["--observers"] : []),
  ];
  try {
    for (const name of isWitnessed ? world.model.writers : [])
      await reconfigure(world, name, allow);
    await importInto(world, { tree, files }, "http", url, tree, ...flags);
  } finally {
    source.close();
  }
}

/** An operator runs a host by `smalti serve` for a while. */
async function serveDirectory(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const { name, home } = pool.pick(world.honestHosts);
  const tree = pool.tree("serve");
  const files = drawFiles(world, tree, random);
  const isKept = random.below(2) === 0;
  const options = ["--home", home, ...pool.key(tree), ...(isKept ? ["--no-delete"] : deletingAll)];
  await stop(world, name);
  const served = world.run(["serve", await world.tree(files), tree, ...options], [], {
    killAfterMs: servingMs,
  });
  await assert.rejects(served, /was ended|exit (null|137)/);
  if (!isKept) model.files.delete(tree);
  recordFiles(world, tree, files);
  await start(world, name);
  if (model.writers.includes(name)) await signsAgain(world, name);
}

/** Trees that follow a source. */
export const imports = {
  "a directory is imported": { weight: 3, run: importDirectory },
  "a web site is imported": { weight: 3, run: importSite },
  "writers witness an import": {
    weight: 2,
    isSteady: true,
    when: isCalm,
    run: (world, random) => importSite(world, random, true),
  },
  "a host serves a directory": { weight: 3, isSteady: true, when: isCalm, run: serveDirectory },
} as const satisfies Record<string, Operation>;
