// What all stories do with the command line.
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { defined } from "../../../src/core/base/index.ts";
import type { Ran } from "../../support/hosts/net.ts";
import type { World } from "../../walk/world.ts";

/** Runs a command that may fail, or that prints to standard error. */
export function run(world: World, ...args: readonly string[]): Promise<Ran> {
  const to = ["--genesis", world.net.genesisFile, "--from", ...world.writers];
  return world.ground.run([...args, ...to], { home: join(world.directory, "nobody") });
}

export async function publish(
  world: World,
  [tree, text]: readonly [string, string],
  embargoMs?: number,
): Promise<Ran> {
  const directory = await world.tree(new Map([["f", text]]));
  const at = new Date(Date.now() + (embargoMs ?? 0)).toISOString();
  const embargo = embargoMs === undefined ? [] : ["--embargo", at];
  return run(world, "publish", directory, tree, "--key", world.net.publisherKey, ...embargo);
}

export async function createKey(world: World): Promise<void> {
  await world.type("key", "create", "k", ...world.signing());
  await world.type("key", "sign", "k", "t/*", "--as", "signify", ...world.signing());
}

/** Asserts that `smalti check` fails with exactly these problems. Returns its output. */
export async function problems(world: World, ...expected: readonly RegExp[]): Promise<string> {
  const { code, stdout } = await run(world, "check");
  const found = stdout.split("\n").filter((line) => line.startsWith("problem: "));
  assert.equal(found.length, expected.length, stdout);
  for (const [i, pattern] of expected.entries()) assert.match(found[i] ?? "", pattern);
  assert.equal(code === 0, expected.length === 0);
  return stdout;
}

/** Runs the cure that a report names. */
export async function cure(
  world: World,
  report: string,
  what: "revoke" | "withdraw",
): Promise<void> {
  const [, command] = new RegExp(`smalti (\\w+ ${what} [0-9a-f]+) --key FILE`).exec(report) ?? [];
  const key = what === "revoke" ? world.net.administratorKey : world.net.publisherKey;
  await world.type(...defined(command, report).split(" "), "--key", key);
}

export async function assertIdle(world: World): Promise<void> {
  const logSize = async (): Promise<string | undefined> =>
    (await (await fetch(`${world.writers[0]}/.smalti/checkpoint`)).text()).split("\n")[1];
  await sleep(15_000);
  const before = await logSize();
  assert.ok(Number(before) > 0);
  await sleep(30_000);
  assert.equal(await logSize(), before, "an idle network orders nothing");
}
