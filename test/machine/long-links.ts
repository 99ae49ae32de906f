// Counts round trips and bytes of everyday commands on links with a fixed delay. Prints them as JSON.
import "./install.ts";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Appender } from "../../src/app/client/broadcast/index.ts";
import { getBytes } from "../../src/app/shared/http/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { bytesOf } from "../support/storage/blob-rules.ts";
import { World } from "../walk/world.ts";
import { trueMs } from "./events.ts";
import { simulated } from "./ground.ts";
import { delayAll, sentBytes } from "./sockets.ts";

const roundTripMs = 150;
const file = "a/b/c/d/e/file";
const missedHeights = 12;

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all(allCommands.map(({ load }) => load()));

async function roundTripsOf(work: () => Promise<unknown>): Promise<number> {
  await sleep(5000);
  const startMs = trueMs();
  await work();
  return (trueMs() - startMs) / roundTripMs;
}

function serves(server: string, text: string): Promise<boolean> {
  return getBytes(`${server}/t/${file}`, 100).then(
    (bytes) => Buffer.from(bytes).toString() === text,
    () => false,
  );
}

/** Returns the round trips until a server has a new version of the file, to within a tenth, from 8.5 to 11. */
async function roundTripsUntilServed(server: string, text: string): Promise<number> {
  const startMs = trueMs();
  const probes: Promise<number>[] = [];
  await sleep(8 * roundTripMs);
  for (let i = 0; i < 25; i++, await sleep(roundTripMs / 10))
    probes.push(serves(server, text).then((isNew) => (isNew ? trueMs() : Infinity)));
  // A response takes half a round trip.
  return (Math.min(...(await Promise.all(probes))) - startMs) / roundTripMs - 0.5;
}

async function countAll(world: World): Promise<object> {
  const directory = await world.tree(new Map());
  await mkdir(dirname(join(directory, file)), { recursive: true });
  await writeFile(join(directory, file), "first");
  const publish = () => world.type("publish", directory, "t", "--key", world.net.publisherKey);
  await publish();
  const { signer } = await world.newKey("publisher");
  const { group } = world.net.trust.network;
  const appender = new Appender({ writers: world.writers, group, signer, pipelined: true });
  const append = () => appender.append([Buffer.from("message")]);
  delayAll(roundTripMs / 2);

  await writeFile(join(directory, file), "second");
  let served: Promise<number>[] = [];
  const publishOne = await roundTripsOf(() => {
    served = world.servers.map((server) => roundTripsUntilServed(server, "second"));
    return publish();
  });
  const lastHost = (await Promise.all(served)).reduce((a, b) => Math.max(a, b));
  const cat = await roundTripsOf(() => world.type("cat", `t/${file}`));
  const ls = await roundTripsOf(() => world.type("ls", "t/a/b/c/d/e"));
  await append();
  const appendOne = await roundTripsOf(append);

  const appendMany = await roundTripsOf(() => Promise.all(Array.from({ length: 100 }, append)));

  const sizes = [...Array<number>(10).fill(200_000), 4_000_000];
  await mkdir(join(directory, "more"));
  for (const [i, size] of sizes.entries())
    await writeFile(join(directory, "more", String(i)), bytesOf(i, size));
  sentBytes.clear();
  await publish();
  await sleep(30_000);
  const copies = [...sentBytes.values()].map((bytes) => bytes / 6_000_000);
  const [copiesMax, copiesTotal] = [Math.max(...copies), copies.reduce((sum, one) => sum + one)];

  const reader = world.host("r0");
  await reader.kill();
  for (let i = 1; i <= missedHeights; i++) {
    await writeFile(join(directory, file), `version ${i}`);
    await publish();
  }
  const catchUp = await roundTripsOf(async () => {
    await reader.start();
    while (!(await serves(reader.url, `version ${missedHeights}`))) await sleep(1);
  });
  const roundTrips = { publishOne, lastHost, cat, ls, appendOne, appendMany, catchUp };
  return { ...roundTrips, copiesMax, copiesTotal, hosts: world.servers.length };
}

await simulated.play(1, async () => {
  const world = await World.start({ seed: 1, consensus: "dag" }, simulated);
  try {
    process.stdout.write(`${JSON.stringify(await countAll(world))}\n`);
  } finally {
    await world.close();
  }
});
process.exit(0);
