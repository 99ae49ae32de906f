import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdir, readFile, rename, rm, rmdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { sha256Text } from "../../src/core/crypto/index.ts";
import { contentNames } from "../support/storage/large-files.ts";
import type { Files, SoleHost } from "./sole-host.ts";

/** An operation whose file operations fail in turn. */
export interface Scenario {
  readonly prepare?: (host: SoleHost) => Promise<void>;
  /** Whether the operation starts the host. */
  readonly isStart?: boolean;
  /** Rejects unless it succeeds. It is repeated if it did not. */
  readonly run: (host: SoleHost) => Promise<unknown>;
  /** What the host must serve whatever happens. */
  readonly kept: Files;
  /** Asserts the effect of the operation. */
  readonly verify?: (host: SoleHost) => Promise<void>;
}

const noise = (seed: string, bytes: number): string =>
  createHash("shake256", { outputLength: bytes / 2 })
    .update(seed)
    .digest("hex");

const secret = { small: "a small secret", large: `a large secret ${noise("base", 1_400_000)}` };
const versions: readonly Files[] = [
  { "old-small": noise("1", 100_000), "old-large": noise("2", 200_000), stays: "stays" },
  { small: secret.small, large: secret.large, stays: "stays", other: noise("3", 200_000) },
  // `large` is stored as a delta.
  { small: "third", large: secret.large.replace("secret", "public"), stays: "stays" },
].map((files) => new Map(Object.entries(files) as [string, string][]));
const next: Files = new Map([
  ["small", "fourth"],
  ["large", secret.large.replace("secret", "fourth")],
  ["new", noise("4", 200_000)],
]);

const urlsOf = (
  height: number,
  files = versions[height - 1] ?? assert.fail(),
): [string, string][] => [...files].map(([path, text]) => [`@${height}/t/${path}`, text]);
const retained: Files = new Map([2, 3].flatMap((height) => urlsOf(height)));
const everything: Files = new Map([...urlsOf(1), ...retained]);

/** Three heights in two epochs. */
async function publishAll(host: SoleHost): Promise<void> {
  for (const [i, files] of versions.entries()) {
    await host.publish("t", files);
    if (i === 1) await host.remote("epoch", "end", "--sign-with", host.keys.administrator);
  }
  await sleep(5000);
  assert.ok((await filesBelow(host.data)).some((path) => path.endsWith(".recipe")));
}

async function filesBelow(directory: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const name of await readdir(directory, { recursive: true }))
    if ((await stat(join(directory, name))).isFile()) found.push(join(directory, name));
  return found;
}

async function assertOnNoDisk(host: SoleHost, text: string): Promise<void> {
  for (const path of await filesBelow(host.data))
    assert.ok(!(await readFile(path)).includes(text), `${path} has it`);
}

async function useBucket(host: SoleHost): Promise<void> {
  await publishAll(host);
  const keys = '{ "accessKeyId": "a", "secretAccessKey": "s" }';
  await writeFile(join(host.home, "config", "keys", "s3.json"), keys, { mode: 0o600 });
  await host.restart(
    `[blobs]\ns3 = { endpoint = "${host.bucket.endpoint}", bucket = "b" }\ncache = "0"`,
  );
  await host.local("blobs", "migrate", "s3");
  await sleep(45_000);
}

/** Gives the blobs the layout of data format 2. */
async function flatten({ data }: SoleHost): Promise<void> {
  const large = join(data, "blobs", "large");
  for (const shard of await contentNames(large)) {
    for (const name of await readdir(join(large, shard)))
      await rename(join(large, shard, name), join(large, name));
    await rmdir(join(large, shard));
  }
  await rm(join(data, "blobs", "journal"), { recursive: true });
  await writeFile(join(data, "format"), "2\n");
}

const starting = (change: (host: SoleHost) => Promise<unknown>): Scenario => ({
  prepare: async (host) => {
    await publishAll(host);
    await host.stop();
    await change(host);
  },
  isStart: true,
  // Some services begin their work after the host responds.
  run: (host) => host.start().then(() => sleep(1000)),
  kept: everything,
});

export const scenarios = {
  start: starting(async () => undefined),
  rebuild: starting(({ data }) => rm(join(data, "state"), { recursive: true })),
  migration: starting(flatten),
  publish: {
    prepare: publishAll,
    run: (host) => host.publish("t", next),
    kept: everything,
    verify: (host) => host.assertServes(new Map(urlsOf(4, next))),
  },
  collection: {
    prepare: async (host) => {
      await publishAll(host);
      await host.restart('[retain]\nheights = "2"\nevery_s = 86400');
    },
    run: (host) => host.local("gc"),
    kept: retained,
    verify: async (host) => assert.equal(await host.get("@1/t/old-large"), 410),
  },
  takedown: {
    prepare: publishAll,
    run: async (host) => {
      for (const [path, text] of Object.entries(secret))
        if ((await host.get(`@2/t/${path}`)) !== 451)
          await host.remote(
            "takedown",
            sha256Text(text),
            "--reason",
            "test",
            "--key",
            host.keys.administrator,
          );
      await host.local("gc");
    },
    kept: new Map([...everything].filter(([, text]) => !text.includes("secret"))),
    verify: async (host) => {
      await host.local("gc");
      for (const text of [secret.small, "a large secret"]) await assertOnNoDisk(host, text);
    },
  },
  toBucket: {
    prepare: async (host) => {
      await useBucket(host);
      await host.local("blobs", "migrate", "disk");
    },
    run: (host) => host.local("blobs", "migrate", "s3"),
    kept: everything,
  },
  toDisk: {
    prepare: useBucket,
    run: (host) => host.local("blobs", "migrate", "disk"),
    kept: everything,
    verify: async ({ bucket }) =>
      assert.deepEqual(
        [...bucket.objects.keys()].filter((name) => !name.endsWith("owner")),
        [],
      ),
  },
} as const satisfies Record<string, Scenario>;
