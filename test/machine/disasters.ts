// Disturbs a recovery from the loss of w2 and w3. The argument names the story.
import "./install.ts";
import assert from "node:assert/strict";
import { type IncomingMessage, Server, type ServerResponse } from "node:http";
import { join } from "node:path";
import { mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { SplitFollower } from "../../src/app/host/committee/split/split-follower.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { defined } from "../../src/core/base/index.ts";
import { Replica } from "../../src/core/replica/replica.ts";
import { start, stop } from "../walk/steps/accidents.ts";
import { endEpoch } from "../walk/steps/members.ts";
import { found, operate } from "../walk/steps/split.ts";
import { World } from "../walk/world.ts";
import { simulated } from "./ground.ts";

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/cli/lib/failure.ts"),
]);

async function publish(world: World, host: string, text: string): Promise<void> {
  const directory = await world.tree(new Map([["file", text]]));
  await operate(world, host, "publish", directory, "tree", "--key", world.net.publisherKey);
}

/** Makes all hosts respond with 503 about the first update that anybody asks for. */
function failFirstReceipt(): void {
  const { emit } = Server.prototype;
  let first: string | undefined;
  mock.method(
    Server.prototype,
    "emit",
    function (this: Server, ...args: [string, IncomingMessage, ServerResponse]) {
      const [event, request, response] = args;
      if (event === "request" && request.url?.includes("/updates/")) {
        first ??= request.url;
        if (request.url === first) return response.writeHead(503).end();
      }
      return Reflect.apply(emit, this, args);
    },
  );
}

/** w0 and w1 sign a split. Before their group is founded, w2 and w3 return, and certify the result of a command. */
async function certifyAfterSigning(world: World, command: readonly string[]): Promise<void> {
  mock.method(Replica.prototype, "onCosignature", () => []);
  await world.breakOff(4000, ...command);
  for (const name of ["w2", "w3"]) await stop(world, name);
  mock.restoreAll();
  const follow = mock.method(SplitFollower.prototype, "follow", async () => undefined);
  await assert.rejects(found(world, ["w0", "w1"]), /are a group/);
  assert.ok(follow.mock.callCount() > 0);
  for (const name of ["w2", "w3"]) await start(world, name);
  await sleep(20_000);
  mock.restoreAll();
  await stop(world, "w0");
  await start(world, "w0");
  await sleep(20_000);
  await publish(world, "w0", "here");
  await found(world, ["w2", "w3"]);
  await publish(world, "w2", "there");
}

const stories: Readonly<Record<string, (world: World) => Promise<void>>> = {
  async rejoin(world) {
    for (const name of ["w2", "w3"]) await stop(world, name);
    await found(world, ["w0", "w1"]);
    for (const name of ["w2", "w3"]) await start(world, name);
    await found(world, ["w2", "w3"]);
    for (const text of ["bad", "good"]) await publish(world, "w2", text);
    const rejoin = () => operate(world, "w0", "split", "rejoin", "--other", world.host("w2").url);
    failFirstReceipt();
    await assert.rejects(rejoin());
    mock.restoreAll();
    await rejoin();
    assert.equal(await operate(world, "w0", "cat", "tree/file"), "good");
  },
  async lateUpdate(world) {
    const directory = await world.tree(new Map([["file", "late"]]));
    await certifyAfterSigning(world, [
      "publish",
      directory,
      "late",
      "--key",
      world.net.publisherKey,
    ]);
  },
  lateEpoch: (world) => certifyAfterSigning(world, ["epoch", "end", ...world.signing()]),
  async ceremony(world) {
    const keys = [await world.newKey("administrator"), await world.newKey("administrator")];
    const names = keys.map(({ signer }) => signer.publicKey);
    const signing = world.signing(keys.map(({ file }) => file));
    await world.type(
      "epoch",
      "administrators",
      ...signing,
      "--administrator",
      ...names,
      "--threshold",
      "2",
    );
    await endEpoch(world);
    await sleep(5000);
    for (const name of ["w2", "w3"]) await stop(world, name);
    const at = new Date(Date.now() + 30_000).toISOString();
    const runs = keys.map(({ file }, i) =>
      world.ground.run(
        [
          ...["epoch", "refound", "--keep", "w0", "--sign-with", file, "--at", at],
          ...["--listen", `127.0.0.1:${7100 + i}`, "--out", join(world.directory, `document-${i}`)],
          ...["--with", `${names[1 - i]}@http://127.0.0.1:${7101 - i}`],
          ...["--genesis", world.net.genesisFile],
        ],
        { home: join(world.directory, `administrator-${i}`) },
      ),
    );
    await sleep(10_000);
    await start(world, "w2");
    for (const { stderr } of await Promise.all(runs)) assert.match(stderr, /agreed.*NOT_LOST/s);
    await publish(world, "w0", "later");
  },
};

await simulated.play(1, async () => {
  const world = await World.start({ seed: 1, consensus: "dag" }, simulated);
  try {
    await stop(world, "r0");
    await publish(world, "w0", "good");
    await sleep(3000);
    await defined(stories[process.argv[2] ?? ""], "a story")(world);
  } finally {
    await world.close();
  }
});
process.exit(0);
