// Stories about releases that are stuck, withdrawn or lost.
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { defined } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import type { Ran } from "../../support/hosts/net.ts";
import { until } from "../../support/until.ts";
import { endEpoch } from "../../walk/steps/members.ts";
import type { World } from "../../walk/world.ts";
import { assertIdle, createKey, cure, problems, publish, run } from "./commands.ts";

export async function unsignableRelease(world: World): Promise<void> {
  await createKey(world);
  const { code, stderr } = await publish(world, ["t", "no newline"], 5000);
  assert.equal(code, 0);
  assert.match(stderr, /warning: this release will not be published on time: f cannot be signed/);
  await assertIdle(world);
  const stuck = /stuck: the writers cannot sign its files: f cannot be signed/;
  const report = await problems(world, stuck);
  assert.match(await world.type("embargo", "ls"), stuck);
  assert.match(await world.type("why", "t"), stuck);
  const { publicKey } = await loadKeyFile(world.net.publisherKey, "publisher");
  const grant = (trees: string): Promise<string> =>
    world.type("publisher", "grant", publicKey, trees, "--key", world.net.administratorKey);
  await grant("t/other");
  await problems(world, /stuck: its publisher may no longer write t\/f/, stuck);
  await grant("*");
  await cure(world, report, "withdraw");
  assert.doesNotMatch((await publish(world, ["t", "text\n"], 5000)).stderr, /warning/);
  await until(async () => (await run(world, "cat", "t/f.sig")).code === 0, 30_000, "it appears");
  await problems(world);
}

/** Only the ciphertext can supply the updates that an embargo has yet to release. */
export async function collectedRelease(world: World): Promise<void> {
  await createKey(world);
  assert.equal((await publish(world, ["t", "no newline"], 20_000)).code, 0);
  const isStuck = async (): Promise<boolean> => /stuck/.test(await world.type("embargo", "ls"));
  await until(isStuck, 60_000, "the release cannot be signed");
  for (const { home } of world.hosts) await world.run(["gc", "--home", home]);
  await world.type("key", "unsign", "k", "t/*", ...world.signing());
  const isOver = async (): Promise<boolean> =>
    world.ground.tap?.replica(world.host("w0"))?.state.embargoes.size === 0;
  await until(isOver, 60_000, "the ciphertext is removed");
  assert.equal(await world.type("cat", "t/f"), "no newline");
}

/** A release loses its approver, and another one its publisher. */
export async function revokedRights(world: World): Promise<void> {
  const administrator = ["--key", world.net.administratorKey];
  const [ann, ben] = [await world.newKey("publisher"), await world.newKey("publisher")];
  const grant = (): Promise<string> => {
    const group = ["--with", ben.signer.publicKey, "--needs", "2", ...administrator];
    return world.type("publisher", "grant", ann.signer.publicKey, "t", ...group);
  };
  const revoke = ({ signer }: typeof ann): Promise<string> =>
    world.type("publisher", "revoke", signer.publicKey, ...administrator);
  await grant();
  const embargo = ["--embargo", new Date(Date.now() + 40_000).toISOString(), "--key", ann.file];
  const directory = await world.tree(new Map([["f", "secret"]]));
  const { stderr } = await run(world, "publish", directory, "t", ...embargo);
  const id = defined(/approve (\w{16})/.exec(stderr)?.[1], stderr);
  await world.type("publisher", "approve", id, "--key", ben.file);
  await revoke(ann);
  await problems(world, /embargo \w+ of t cannot appear: its publisher may no longer write/);
  await grant();
  await revoke(ben);
  await problems(world, /cannot appear: a publisher who approved it may no longer write/);
  await sleep(45_000);
  await problems(world, /cannot appear: a publisher who approved it may no longer write/);
  assert.match(await world.type("embargo", "ls", "-o", "json"), /"shown": ?0/);
  await grant();
  await until(async () => (await run(world, "cat", "t/f")).code === 0, 30_000, "it appears");
}

/** Two publishers who must both sign each update of the tree `t`. */
async function coPublishers(world: World) {
  const [ann, ben] = [await world.newKey("publisher"), await world.newKey("publisher")];
  const group = [
    "--with",
    ben.signer.publicKey,
    "--needs",
    "2",
    "--key",
    world.net.administratorKey,
  ];
  await world.type("publisher", "grant", ann.signer.publicKey, "t", ...group);
  return { ann, ben };
}

/** The shares of an embargo are for one epoch, and its approval comes in the next. */
export async function lateApproval(world: World): Promise<void> {
  const { ann, ben } = await coPublishers(world);
  const embargo = ["--embargo", new Date(Date.now() + 60_000).toISOString(), "--key", ann.file];
  const directory = await world.tree(new Map([["f", "secret"]]));
  const sealed = await run(world, "publish", directory, "t", ...embargo);
  await endEpoch(world);
  const id = defined(/approve (\w{16})/.exec(sealed.stderr)?.[1], sealed.stderr);
  const { code, stderr } = await run(world, "publisher", "approve", id, "--key", ben.file);
  assert.match(stderr, /refused: expired .*publish it again/);
  assert.notEqual(code, 0);
}

/** The first writer accepts approvals and drops them. A second attempt to seal the release completes late. */
export async function droppedApproval(world: World): Promise<void> {
  const { ann, ben } = await coPublishers(world);
  world.ground.tap?.listen({
    onEvent: () => undefined,
    onSubmit: ({ kind, host }) => kind === messageKinds.approval && host === "w0",
  });
  const approve = async ({ stderr }: Ran): Promise<string> => {
    const id = defined(/approve (\w{16})/.exec(stderr)?.[1], stderr);
    assert.match(
      await world.type("publisher", "approve", id, "--key", ben.file),
      /changed at height/,
    );
    return id;
  };
  const embargo = ["--embargo", new Date(Date.now() + 60_000).toISOString(), "--key", ann.file];
  const sealed = await run(
    world,
    "publish",
    await world.tree(new Map([["f", "secret"]])),
    "t",
    ...embargo,
  );
  const repeated = await run(
    world,
    "publish",
    await world.tree(new Map([["f", "secret"]])),
    "t",
    ...embargo,
  );
  const withdrawal = await run(
    world,
    "embargo",
    "withdraw",
    await approve(sealed),
    "--key",
    ann.file,
  );
  for (const { stderr } of [sealed, withdrawal])
    assert.match(stderr, /without publishing the files/);
  await approve(withdrawal);
  await assert.rejects(approve(repeated), /an embargo for t began or was withdrawn/);
  await approve(
    await run(world, "publish", await world.tree(new Map([["g", "next"]])), "t", ...embargo),
  );
  await sleep(90_000);
  assert.notEqual((await run(world, "cat", "t/f")).code, 0);
}

/** A notice covers a file of a release in its tree only, so the writers have the content. Then all hosts go down. */
export async function withheldRelease(world: World): Promise<void> {
  const owner = await world.newKey("publisher");
  await world.type(
    "publisher",
    "grant",
    owner.signer.publicKey,
    "t",
    "--key",
    world.net.administratorKey,
  );
  await publish(world, ["other", "text"]);
  await publish(world, ["t", "text"], 20_000);
  await world.type("takedown", sha256(Buffer.from("text")), "--reason", "x", "--key", owner.file);
  await sleep(40_000);
  await problems(world, /the release of embargo \w+ of t is stuck: "t\/f" is taken down/);
  for (const host of world.hosts) await host.kill();
  const list = ["embargo", "ls", "--genesis", world.net.genesisFile];
  const { stderr } = await world.ground.run(list, { home: join(world.directory, "nobody") });
  assert.match(stderr, /no server responded/);
}
