import assert from "node:assert/strict";
import { appendFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { largeNames, largePath } from "../../support/storage/large-files.ts";
import { anyWriter, isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import type { WalkHost, World } from "../world.ts";
import { start, stop } from "./accidents.ts";
import { mayCollectNow } from "./retention.ts";

/** Time after which a host has freed the local copy of a file that nobody reads, milliseconds. */
const freedMs = 45_000;

const inBucket = ({ hosts, model }: World): readonly WalkHost[] =>
  hosts.filter(({ name, isRunning }) => isRunning && model.inBucket.has(name));

/** The bucket must have every large file whose local copy a host has freed. */
export async function compareBucket(world: World): Promise<void> {
  const { bucket } = world;
  if (!world.model.mayCollect)
    assert.deepEqual(bucket.deleted, [], "nobody deletes content in the bucket");
  for (const { name, home } of inBucket(world)) {
    const directory = join(home, "data");
    for (const file of (await largeNames(directory)).filter((one) => /^[0-9a-f]{64}$/.test(one))) {
      const { blocks } = await stat(largePath(directory, file));
      const kept = bucket.objects.get(`${world.model.inBucket.get(name)}/large/${file}`);
      if (blocks === 0)
        assert.equal(kept && sha256(kept), file, `the bucket has what ${name} has freed`);
    }
  }
}

/** Publishes one file, and waits until hosts with a bucket may have freed their copies. */
async function publishCold(world: World, tree: string, text: string): Promise<void> {
  await addFiles(world, { tree, files: new Map([["cold", text]]) });
  await sleep(freedMs);
}

/** Content in a bucket, and the ways in which a bucket fails. */
export const buckets = {
  "move a host's content to a bucket": {
    weight: 2,
    isSteady: true,
    isOpening: true,
    when: isCalm,
    run: async (world, random) => {
      const name = anyWriter(world.model, random);
      const { home } = world.host(name);
      if (world.model.inBucket.has(name)) return;
      const { signer } = await loadKeyFile(join(home, "config", "keys", "node.json"), "node");
      world.model.inBucket.set(name, signer.publicKey.slice(0, 16));
      await stop(world, name);
      const s3 = `{ endpoint = "${world.bucket.endpoint}", bucket = "b" }`;
      world.typed.push(
        `kill ${name}; echo '[blobs] s3 = …, cache = "0"' >> ${name}/config/config.toml`,
      );
      await appendFile(join(home, "config", "config.toml"), `\n[blobs]\ns3 = ${s3}\ncache = "0"\n`);
      const keys = '{ "accessKeyId": "a", "secretAccessKey": "s" }';
      await writeFile(join(home, "config", "keys", "s3.json"), keys, { mode: 0o600 });
      await start(world, name);
    },
  },
  "the bucket is away": {
    weight: 4,
    when: (model) => model.stopped.size === 0 && model.inBucket.size > 0,
    run: async (world, random) => {
      const fault = random.below(3) === 0 ? "login" : "gone";
      const tree = world.pool.tree("bucket");
      await publishCold(world, tree, world.pool.text(tree, "large"));
      world.bucket.fault = fault;
      world.typed.push(`# the bucket is away for a second (${fault})`);
      // Meanwhile, people read from the hosts that keep their content there.
      for (const { url } of inBucket(world)) {
        const into = join(world.directory, `got-${random.next()}`);
        const asked = ["--genesis", world.net.genesisFile, "--from", url];
        await world
          .run(["get", tree, into, ...asked], [], { killAfterMs: 1000 })
          .catch(() => undefined);
      }
      await sleep(1000);
      world.bucket.fault = undefined;
    },
  },
  "the bucket drops what it acknowledges": {
    weight: 3,
    when: (model) => model.stopped.size === 0 && model.inBucket.size > 0,
    run: async (world, random) => {
      const { pool, bucket } = world;
      const tree = pool.tree("bucket");
      bucket.fault = random.below(2) === 0 ? "forgetful" : "damaging";
      world.typed.push(`# the bucket loses uploads (${bucket.fault})`);
      await publishCold(world, tree, pool.text(tree, "large"));
      bucket.fault = undefined;
      // Before any read, which would repair the file.
      await compareBucket(world);
    },
  },
  "hosts collect while the bucket is away": {
    weight: 3,
    isSteady: true,
    when: (model) => mayCollectNow(model) && model.inBucket.size > 0,
    run: async (world, random) => {
      world.model.mayCollect = true;
      await sleep(freedMs);
      world.bucket.fault = random.below(3) === 0 ? "login" : "gone";
      world.typed.push(`# the bucket is away during a collection (${world.bucket.fault})`);
      for (const { home } of inBucket(world))
        await world.run(["gc", "--home", home], [], { killAfterMs: 60_000 }).catch(() => undefined);
      world.bucket.fault = undefined;
    },
  },
  "the bucket fails to join the parts of a file": {
    weight: 3,
    when: (model) => model.stopped.size === 0 && model.inBucket.size > 0,
    run: async (world, random) => {
      world.typed.push("# the bucket ends each upload in parts with 200 and an error");
      world.bucket.fault = "unjoined";
      const tree = world.pool.tree("bucket");
      await publishCold(world, tree, `${random.next()} `.padEnd(8 * 2 ** 20 + 1, "cold"));
      world.bucket.fault = undefined;
      await compareBucket(world);
      // Else every later step would read it again.
      await publishCold(world, tree, world.pool.text(tree));
    },
  },
} as const satisfies Record<string, Operation>;
