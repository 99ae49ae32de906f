// Runs operations while the first writer holds up one of their requests, for every request and every tactic. The
// arguments name the operations. `--only PATTERN` selects runs by their request and tactic. Prints JSON for each run.
import "./install.ts";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { BroadcastReader } from "../../src/app/client/broadcast/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { defined } from "../../src/core/base/index.ts";
import { bytesOf } from "../support/storage/blob-rules.ts";
import { until } from "../support/until.ts";
import { type Obstruction, tactics } from "../walk/obstructions.ts";
import { statusOf, World } from "../walk/world.ts";
import { trueMs } from "./events.ts";
import { simulated } from "./ground.ts";
import { obstruct } from "./obstruction.ts";
import { delayAll, limitAllDownlinks } from "./sockets.ts";

const {
  values: { only },
  positionals,
} = parseArgs({ options: { only: { type: "string" } }, allowPositionals: true });
const linkBytesPerMs = 1000;
/** A run is broken off after this time. */
const runMsMax = 300_000;

/** The sizes of the files in a tree. Each but the first takes long enough for a slow party to show. */
const shapes = {
  tiny: [100],
  small: Array<number>(150).fill(40_000),
  medium: Array<number>(12).fill(500_000),
  large: [9_000_000],
};
type Shape = keyof typeof shapes;

let trees = 0;

async function directoryOf(world: World, shape: Shape): Promise<string> {
  const directory = await world.tree(new Map());
  trees++;
  for (const [i, size] of shapes[shape].entries())
    await writeFile(join(directory, `f${i}`), bytesOf(1000 * trees + i, size));
  return directory;
}

const publish = (world: World, directory: string, tree: string, ...flags: string[]) =>
  world.type("publish", directory, tree, "--key", world.net.publisherKey, ...flags);

async function untilAllServe(world: World): Promise<void> {
  const heights = (): Promise<number[]> =>
    Promise.all(world.servers.slice(1).map(async (url) => (await statusOf(url))?.height ?? 0));
  const newest = Math.max(...(await heights()));
  while (Math.min(...(await heights())) < newest) await sleep(250);
}

/** Does what need not be measured, and returns the operation. */
type Operation = (world: World) => Promise<() => Promise<unknown>>;

/** A new tree, until all honest hosts serve it. Hosts fetch from the first writer, or get a relay from it. */
const publishing =
  (shape: Shape): Operation =>
  async (world) => {
    const directory = await directoryOf(world, shape);
    return async () => {
      await publish(world, directory, `t${trees}`);
      await untilAllServe(world);
    };
  };

const published = new Set<Shape>();

async function treeOf(world: World, shape: Shape): Promise<string> {
  if (!published.has(shape)) await publish(world, await directoryOf(world, shape), shape);
  published.add(shape);
  await untilAllServe(world);
  return shape;
}

const getting =
  (shape: Shape, delayMs = 2): Operation =>
  async (world) => {
    const [tree, to] = [await treeOf(world, shape), join(world.directory, "copy")];
    await rm(to, { recursive: true, force: true });
    delayAll(delayMs);
    return () => world.type("get", tree, to);
  };

/** A reader that was down during an update. */
const catchingUp =
  (shape: Shape): Operation =>
  async (world) => {
    const reader = world.host("r0");
    await reader.kill();
    await publish(world, await directoryOf(world, shape), `t${trees}`);
    await untilAllServe(world);
    return async () => {
      await reader.start();
      await untilAllServe(world);
    };
  };

const typing =
  (args: (world: World) => readonly string[]): Operation =>
  async (world) => {
    await treeOf(world, "tiny");
    return () => world.type(...args(world));
  };

/** The command may fail, for example because it reports the faulty writer. */
const reporting =
  (...args: readonly string[]): Operation =>
  async (world) => {
    await treeOf(world, "tiny");
    return () => world.type(...args).catch(() => undefined);
  };

const asPublisher = ({ net }: World): readonly string[] => ["--key", net.publisherKey];
let names = 0;

const operations: Readonly<Record<string, Operation>> = {
  "publish-tiny": publishing("tiny"),
  "publish-small": publishing("small"),
  "publish-large": publishing("large"),
  "publish-delta": async (world) => {
    const directory = await directoryOf(world, "large");
    await publish(world, directory, `t${trees}`);
    await untilAllServe(world);
    const bytes = await readFile(join(directory, "f0"));
    await writeFile(join(directory, "f0"), Buffer.concat([bytes, bytesOf(trees, 2_000_000)]));
    return async () => {
      await publish(world, directory, `t${trees}`, "--checksum");
      await untilAllServe(world);
    };
  },
  "get-small": getting("small"),
  "get-medium": getting("medium"),
  "get-large": getting("large"),
  "get-divided": getting("large", 20),
  "reader-small": catchingUp("small"),
  "reader-large": catchingUp("large"),
  cat: typing(() => ["cat", "tiny/f0"]),
  ls: typing(() => ["ls", "tiny"]),
  log: typing(() => ["log", "tiny"]),
  diff: typing(() => ["diff", "tiny", "1"]),
  cp: typing((world) => ["cp", "tiny/f0", `tiny/copy${names++}`, ...asPublisher(world)]),
  export: typing(({ directory }) => ["export", join(directory, `root${names++}`)]),
  proof: typing(() => ["proof", "make", "tiny/f0"]),
  snapshot: typing((world) => ["snapshot", "create", `name${names++}`, ...asPublisher(world)]),
  grant: typing(({ net }) => [
    ...["publisher", "grant", "ab".repeat(32), `tree${names++}`],
    ...["--key", net.administratorKey],
  ]),
  "epoch-end": typing((world) => ["epoch", "end", ...world.signing()]),
  "ref-set": typing((world) => ["ref", "set", "name", `value${names++}`, ...asPublisher(world)]),
  append: typing((world) => ["log", "append", `message${names++}`, ...asPublisher(world)]),
  tail: async (world) => {
    await world.type("log", "append", "message", ...asPublisher(world));
    const reader = new BroadcastReader({ trust: world.net.trust, servers: world.writers });
    return async () => {
      for await (const _ of reader.messages(AbortSignal.timeout(runMsMax))) return;
    };
  },
  absent: reporting("cat", "tiny/absent"),
  find: reporting("find", "ab".repeat(32)),
  why: reporting("why", "ab".repeat(32)),
  status: reporting("status"),
  check: reporting("check"),
  durability: reporting("durability"),
  evidence: reporting("evidence", "ls"),
  members: reporting("member", "ls"),
  keys: reporting("key", "ls"),
};

/** Returns how long an operation takes, and why it failed if it did. */
async function measure(
  world: World,
  operation: Operation,
  tacticFor: Obstruction["tacticFor"],
): Promise<{ readonly ms: number; readonly failure?: string }> {
  const run = await operation(world);
  await sleep(2000);
  obstruct({ host: "w0", tacticFor });
  const startMs = trueMs();
  let outcome: { failure?: string } | undefined;
  void run().then(
    () => (outcome = {}),
    (error: unknown) => (outcome = { failure: String(error) }),
  );
  await until(() => outcome !== undefined, runMsMax, "the end").catch(() => undefined);
  obstruct(undefined);
  delayAll(2);
  return { ms: Math.round(trueMs() - startMs), ...outcome };
}

/** Makes the hosts forget who was slow. */
async function restartHonestHosts(world: World): Promise<void> {
  for (const host of world.hosts.slice(1)) {
    await host.kill();
    await host.start();
  }
  await sleep(3000);
}

async function tryAll(world: World, name: string): Promise<void> {
  const operation = defined(operations[name], "an operation");
  const routes = new Set<string>();
  const { ms: usualMs, failure } = await measure(
    world,
    operation,
    (route) => void routes.add(route),
  );
  if (failure !== undefined) throw new Error(failure);
  const runs = [...routes, "all"]
    .flatMap((route) => tactics.map((tactic) => ({ route, tactic })))
    .filter(({ route, tactic }) => route === "all" || canDelay(route, tactic, usualMs))
    .filter(({ route, tactic }) => new RegExp(only ?? "").test(`${route} ${tactic}`));
  for (const { route, tactic } of runs) {
    if (/^(publish|reader)/.test(name)) await restartHonestHosts(world);
    const result = await measure(world, operation, (one) =>
      route === "all" || one === route ? tactic : undefined,
    );
    process.stdout.write(`${JSON.stringify({ name, route, tactic, usualMs, ...result })}\n`);
  }
}

/** A slow rate matters only for long bodies. */
function canDelay(route: string, tactic: string, usualMs: number): boolean {
  if (tactic === "readsSlowly") return route.includes("stream");
  return tactic !== "sendsSlowly" || usualMs > 3000;
}

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/cli/lib/failure.ts"),
]);
await simulated.play(1, async () => {
  const world = await World.start({ seed: 1, consensus: "pbft" }, simulated);
  limitAllDownlinks(linkBytesPerMs);
  delayAll(2);
  try {
    for (const name of positionals) await tryAll(world, name);
  } finally {
    await world.close();
  }
});
process.exit(0);
