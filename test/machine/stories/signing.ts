// Stories about signatures that are missing or late.
import assert from "node:assert/strict";
import { appendFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { DueGroups } from "../../../src/app/host/signing/due-groups.ts";
import { thresholdKeysEndpoint } from "../../../src/app/shared/api/index.ts";
import { ContentHashes } from "../../../src/app/shared/signatures/content-hashes.ts";
import { defined, fromHex } from "../../../src/core/base/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import type { World } from "../../walk/world.ts";
import { createKey, problems, publish, run } from "./commands.ts";

/** A file is taken down before its key has a rule. Two writers keep it, and it shares a group with another file. */
export async function takenDownRelease(world: World): Promise<void> {
  const groupOf = (suite: number): string => DueGroups.groupOf(`${suite}/Release`);
  let other = 1;
  while (groupOf(other) !== groupOf(0)) other++;
  for (const [i, host] of world.hosts.entries()) {
    const setting = i < 2 ? 'notices = "review"' : "erase_after_s = 604800";
    await host.kill();
    await appendFile(join(host.home, "config", "config.toml"), `\n[takedowns]\n${setting}\n`);
    await host.start();
  }
  const key = ["--key", world.net.publisherKey];
  const files = new Map([0, other].map((suite) => [`${suite}/Release`, `Suite: s${suite}\n`]));
  await world.type("publish", await world.tree(files), "t", ...key);
  const notice = await world.type("takedown", "t/0/Release", "--reason", "mistake", ...key);
  await world.type("key", "create", "k", ...world.signing());
  await world.type("key", "sign", "k", "t/*/Release", "--days", "2", ...world.signing());
  const isSigned = async (suite: number): Promise<boolean> =>
    (await run(world, "cat", `t/${suite}/InRelease`)).code === 0;
  await sleep(70_000);
  assert.deepEqual([await isSigned(0), await isSigned(other)], [false, true]);
  await problems(
    world,
    /signatures in t are missing or not renewed: "0\/Release": it was taken down/,
  );
  const number = defined(/notice (\d+)/.exec(notice)?.[1], notice);
  await world.type("takedown", "lift", number, "--reason", "mistake", ...key);
  await sleep(70_000);
  assert.ok(await isSigned(0));
  await problems(world);
}

/** A file that does not suit its format is published after the timeout. */
export async function timedOutSignature(world: World): Promise<void> {
  await world.type("key", "create", "k", ...world.signing());
  await world.type(
    "key",
    "sign",
    "k",
    "t/*",
    "--as",
    "signify",
    "--timeout",
    "10s",
    ...world.signing(),
  );
  await sleep(130_000);
  assert.equal((await publish(world, ["t", "no newline"])).code, 0);
  await sleep(70_000);
  await problems(world, /signatures in t are missing or not renewed: "f": .*cannot be signed/);
  await publish(world, ["t", "text\n"]);
  await problems(world);
}

/** The only key is revoked while the writers hash a file for it. */
export async function revokedWhileSigning(world: World): Promise<void> {
  const { hash } = ContentHashes.prototype;
  ContentHashes.prototype.hash = async function (...args) {
    await sleep(5000);
    return hash.apply(this, args);
  };
  const created = await world.type("key", "create", "k", ...world.signing());
  const key = defined(/^k:.*?([0-9a-f]{64})/m.exec(created)?.[1], created);
  await world.type("key", "sign", "k", "t/*", "--as", "ssh", ...world.signing());
  const publishing = publish(world, ["t", "text"]);
  await sleep(2500);
  await world.type("publisher", "revoke", key, "--key", world.net.administratorKey);
  assert.equal((await publishing).code, 0);
  await sleep(20_000);
  await problems(world);
}

/** Two writers order and store, but take no part in signing. */
export async function stalledSigning(world: World): Promise<void> {
  await createKey(world);
  await sleep(5000);
  world.ground.tap?.listen({
    onEvent: () => undefined,
    onSubmit: ({ kind, host }) => kind === messageKinds.joint && ["w2", "w3"].includes(host),
  });
  void publish(world, ["t", "text\n"]);
  await sleep(200_000);
  await problems(world, /is stuck: the writers cannot sign its files: signing made no progress/);
}

/** With a writer down, an import takes long enough for its key to be revoked. */
export async function revokedImport(world: World): Promise<void> {
  const { seed, publicKey } = newKey();
  const file = join(world.directory, "nix.key");
  const secret = Buffer.concat([seed, fromHex(publicKey)]).toString("base64");
  await writeFile(file, `n:${secret}`, { mode: 0o600 });
  await sleep(5000);
  await world.host("w3").kill();
  const importing = run(world, "key", "import", "n", file, ...world.signing());
  const url = world.host("w0").url + thresholdKeysEndpoint.route;
  while (!(await (await fetch(url)).text()).includes('"n"')) await sleep(10);
  await world.run(
    ["publisher", "revoke", publicKey, "--key", world.net.administratorKey],
    ["--genesis", world.net.genesisFile, "--from", ...world.writers.slice(0, 3)],
  );
  assert.match((await importing).stderr, /the writers have dropped key n, .*keep its file/);
}
