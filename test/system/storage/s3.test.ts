// Tier: ci

import assert from "node:assert/strict";
import {
  appendFile,
  cp,
  mkdir,
  mkdtemp,
  readdir,
  rename,
  rm,
  stat,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type BlobsReport, BucketError, type StateStore } from "../../../src/io/ports/index.ts";
import {
  type FileBlobStore,
  openBlobStore,
  openS3Bucket,
  openStateStore,
} from "../../../src/io/storage/index.ts";
import { elementsOf, textOf } from "../../../src/io/storage/s3-responses.ts";
import { smalti, startNet, until } from "../../support/hosts/net.ts";
import { blobRules, bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { largePath } from "../../support/storage/large-files.ts";
import { type S3Server, startS3 } from "../../support/storage/s3-server.ts";

describe("a blob store with an S3 bucket", () => {
  let work: string;
  let server: S3Server;
  let count = 0;

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-s3-"));
    server = await startS3(join(work, "server"));
    await server.createBucket("content");
    await server.createBucket("versioned", { isVersioned: true });
  });
  after(async () => {
    await server.kill();
    await rm(work, { recursive: true, force: true });
  });

  interface Opened {
    readonly store: FileBlobStore;
    readonly index: StateStore;
    readonly directory: string;
    readonly close: () => Promise<void>;
    readonly settle: () => Promise<void>;
    /** Bytes of blobs on the local disk, without the checksums of large ones. */
    readonly used: () => Promise<number>;
  }

  const open = async (
    directory = join(work, `host${count++}`),
    { cacheBytes = 0, hasBucket = true, name = "content" } = {},
  ): Promise<Opened> => {
    const { endpoint, accessKey, secretKey } = server;
    const place = { endpoint, bucket: name, region: "us-east-1" };
    const prefix = `${directory.slice(directory.lastIndexOf("/") + 1)}/`;
    const bucket = openS3Bucket({ ...place, prefix, keys: async () => ({ accessKey, secretKey }) });
    const index = await openStateStore(join(directory, "state"));
    const options = hasBucket ? { bucket, cacheBytes } : {};
    const store = await openBlobStore(join(directory, "blobs"), index, {
      segmentBytes: 200_000,
      ...options,
    }).catch(async (error) => {
      await index.close();
      throw error;
    });
    store.erasure.refuse(() => false);
    const used = async (): Promise<number> => {
      let bytes = 0;
      for (const place of ["packs", "large"])
        for (const name of await readdir(join(directory, "blobs", place), { recursive: true }))
          if (name.length > 2 && !name.endsWith(".chunks"))
            bytes += (await stat(join(directory, "blobs", place, name))).blocks * 512;
      return bytes;
    };
    return {
      store,
      index,
      directory,
      used,
      close: async () => {
        await store.close();
        await index.close();
      },
      settle: () =>
        until(
          () => store.cold?.report().isSettled === true,
          60_000,
          () => `all content has moved: ${JSON.stringify(store.cold?.report())}`,
        ),
    };
  };

  for (const [name, rule] of Object.entries(blobRules))
    test(name, async () => {
      const host = await open();
      await rule(host);
      await host.close();
    });

  const blobs = Array.from({ length: 30 }, (_, i) => bytesOf(i, 20_000));
  const large = Array.from({ length: 4 }, (_, i) =>
    bytesOf(i + 50, i === 3 ? 17_000_000 : 3_000_000),
  );
  const fill = async ({ store }: Opened): Promise<void> => {
    for (const bytes of blobs) await store.putSmall([{ digest: digestOf(bytes), bytes }]);
    for (const bytes of large)
      await store.putLarge(
        { digest: digestOf(bytes), size: bytes.length, offset: 0 },
        inPieces(bytes),
      );
  };
  const isAllThere = async ({ store }: Opened): Promise<void> => {
    for (const bytes of [...blobs, ...large])
      assert.ok(Buffer.from(await store.read(digestOf(bytes))).equals(bytes));
  };

  test("moved content frees the disk, is readable after a restart, and then cached", async () => {
    const host = await open();
    await fill(host);
    await host.settle();
    // The last pack is still written to.
    assert.ok((await host.used()) < 450_000, `${await host.used()} bytes are left on the disk`);
    await host.close();
    const again = await open(host.directory, { cacheBytes: 100_000_000 });
    await isAllThere(again);
    const { bytes, hereBytes, files } = again.store.cold?.report() ?? assert.fail("a bucket");
    assert.ok(files >= 6 && bytes > 12_000_000 && hereBytes >= 12_000_000, `${hereBytes} here`);
    await again.close();
    await (await open(host.directory)).close();
    await rm(join(host.directory, "state"), { recursive: true });
    const recovered = await open(host.directory);
    await isAllThere(recovered);
    await recovered.close();
  });

  test("if the bucket fails during writes, no content is lost or considered lost", async () => {
    const other = await open();
    await fill(other);
    await other.settle();
    const host = await open(undefined, { cacheBytes: 100_000_000 });
    const filling = fill(host);
    await until(
      () => (host.store.cold?.report().files ?? 0) > 0,
      20_000,
      "the move to the bucket has begun",
    );
    await server.kill();
    await filling;
    await isAllThere(host);
    await until(
      () => host.store.cold?.report().trouble !== undefined,
      30_000,
      "the report says that the bucket is unreachable",
    );
    const digest = digestOf(large[0] ?? bytesOf(0, 1));
    await assert.rejects(other.store.read(digest), BucketError);
    assert.ok(other.store.has(digest));
    await server.revive();
    await isAllThere(other);
    await other.close();
    await host.settle();
    await host.close();
    // All content comes from the bucket.
    const again = await open(host.directory);
    await until(async () => (await again.used()) < 450_000, 10_000, "the disk is free again");
    await isAllThere(again);
    await again.close();
  });

  test("an erasure leaves no version of its content in a versioned bucket", async () => {
    const host = await open(undefined, { name: "versioned" });
    await fill(host);
    await host.settle();
    const copiesOf = async (bytes: Uint8Array): Promise<number> => {
      const listing = await (await server.request("versioned?versions=")).text();
      let copies = 0;
      for (const entry of elementsOf(listing, "Version")) {
        const path = `versioned/${textOf(entry, "Key")}?versionId=${textOf(entry, "VersionId")}`;
        const content = Buffer.from(await (await server.request(path)).arrayBuffer());
        if (content.includes(Buffer.from(bytes))) copies++;
      }
      return copies;
    };
    const erased = [blobs[0], large[0]].map((bytes) => bytes ?? assert.fail());
    assert.deepEqual(await Promise.all(erased.map(copiesOf)), [1, 1]);
    for (const bytes of erased) host.store.erasure.hide(digestOf(bytes));
    await host.store.erasure.erase(erased.map(digestOf));
    await host.settle();
    assert.equal(host.store.cold?.report().trouble, undefined);
    assert.deepEqual(await Promise.all(erased.map(copiesOf)), [0, 0]);
    assert.equal(await copiesOf(blobs[1] ?? assert.fail()), 1);
    await host.close();
  });

  test("after a move back to the disk, the store opens without a bucket", async () => {
    const host = await open();
    await fill(host);
    await host.settle();
    await host.close();
    await assert.rejects(open(host.directory, { hasBucket: false }), {
      code: "STORAGE_ELSEWHERE",
    });
    const again = await open(host.directory);
    const cold = again.store.cold ?? assert.fail("a bucket");
    cold.target = "disk";
    const reading = isAllThere(again);
    await again.settle();
    await reading;
    assert.deepEqual(cold.report().files, 0);
    await again.close();
    const alone = await open(host.directory, { hasBucket: false });
    await isAllThere(alone);
    await alone.close();
  });

  test("a host that is killed while it moves content to a bucket completes the move", async () => {
    const { endpoint, accessKey, secretKey } = server;
    const settings = {
      SMALTI_BLOBS_S3: `{ endpoint = "${endpoint}", bucket = "content" }`,
      SMALTI_BLOBS_CACHE: "1MB",
      AWS_ACCESS_KEY_ID: accessKey,
      AWS_SECRET_ACCESS_KEY: secretKey,
    };
    const net = await startNet({ writers: 1, readers: 1 });
    try {
      const directory = join(net.directory, "work");
      await mkdir(directory);
      for (const [i, bytes] of large.entries()) await writeFile(join(directory, `${i}`), bytes);
      await net.must("publish", directory, "data");
      await net.agree(1);
      const reader = net.host("r0");
      await reader.end();
      Object.assign(process.env, settings);
      await reader.start();
      const shown = async (...args: string[]): Promise<BlobsReport> => {
        const told = await smalti(["blobs", ...args, "-o", "json"], { home: reader.host.home });
        return JSON.parse(told.stdout) as BlobsReport;
      };
      await until(
        async () => (await shown("show")).files > 0,
        20_000,
        "the move to the bucket has begun",
      );
      await reader.end("SIGKILL");
      await reader.start();
      assert.equal((await shown("migrate", "s3")).files, large.length);
      const isServed = async (): Promise<void> => {
        for (const [i, bytes] of large.entries()) {
          const answer = await fetch(`${reader.http}/data/${i}`);
          assert.ok(Buffer.from(await answer.arrayBuffer()).equals(bytes), `file ${i}`);
        }
      };
      await isServed();
      const { files, isSettled } = await shown("migrate", "disk");
      assert.deepEqual([files, isSettled], [0, true]);
      await reader.end();
      for (const name of Object.keys(settings)) delete process.env[name];
      await reader.start();
      await isServed();
    } finally {
      for (const name of Object.keys(settings)) delete process.env[name];
      await net.stop();
    }
  });

  const setSecret = (home: string, secretAccessKey: string) =>
    writeFile(
      join(home, "config", "keys", "s3.json"),
      JSON.stringify({ accessKeyId: server.accessKey, secretAccessKey }),
      { mode: 0o600 },
    );

  async function useBucket(home: string): Promise<void> {
    await setSecret(home, server.secretKey);
    const s3 = `{ endpoint = "${server.endpoint}", bucket = "content" }`;
    await appendFile(join(home, "config", "config.toml"), `\n[blobs]\ns3 = ${s3}\ncache = "0"\n`);
  }

  test("a host whose credentials are revoked says so, and serves content from its peers", async () => {
    const net = await startNet({ writers: 1, readers: 1 });
    try {
      const reader = net.host("r0");
      await reader.end();
      await useBucket(reader.host.home);
      await reader.start();
      const bytes = bytesOf(99, 1_000_000);
      await mkdir(join(net.directory, "work"));
      await writeFile(join(net.directory, "work", "file"), bytes);
      await net.must("publish", join(net.directory, "work"), "data");
      const path = largePath(join(reader.host.home, "data"), digestOf(bytes));
      const isEvicted = async () => (await stat(path).catch(() => undefined))?.blocks === 0;
      await until(isEvicted, 60_000, "the file is evicted");
      await setSecret(reader.host.home, "revoked");
      assert.equal((await fetch(`${reader.http}/data/file`)).status, 503);
      const { stdout } = await smalti(["check"], { home: reader.host.home });
      assert.match(stdout, /bucket-failing/);
      const isServed = async (): Promise<boolean> =>
        Buffer.from(await (await fetch(`${reader.http}/data/file`)).arrayBuffer()).equals(bytes);
      await until(isServed, 60_000, "the file has come from the writer");
    } finally {
      await net.stop();
    }
  });

  test("a backup from the time of an erasure deletes no file whose takedown was lifted", async () => {
    const net = await startNet({ writers: 1, readers: 1 });
    try {
      const [reader, writer] = [net.host("r0"), net.host("w0")];
      const { home } = reader.host;
      const [data, backup] = [join(home, "data"), join(net.directory, "backup")];
      await reader.end();
      await useBucket(home);
      await appendFile(join(home, "config", "config.toml"), "[takedowns]\nerase_after_s = 0\n");
      await reader.start();
      const bytes = bytesOf(98, 1_000_000);
      const isInBucket = async () =>
        (await (await server.request("content?list-type=2")).text()).includes(digestOf(bytes));
      await mkdir(join(net.directory, "work"));
      await writeFile(join(net.directory, "work", "file"), bytes);
      await net.must("publish", join(net.directory, "work"), "data");
      await until(isInBucket, 60_000, "the file is uploaded");
      await net.must("takedown", "data/file", "--reason", "mistake");
      await until(async () => !(await isInBucket()), 60_000, "the file is erased");
      await smalti(["blobs", "migrate", "s3"], { home });
      await reader.end();
      await cp(data, backup, { recursive: true });
      await reader.start();
      await net.must("takedown", "lift", "data/file", "--reason", "mistake");
      await until(isInBucket, 60_000, "the file is uploaded again");
      await Promise.all([reader.end(), writer.end()]);
      await rm(data, { recursive: true });
      await rename(backup, data);
      await reader.start();
      // The command waits for the comparison of bucket and index.
      assert.equal((await smalti(["blobs", "migrate", "s3"], { home })).code, 0);
      assert.ok(await isInBucket());
    } finally {
      await net.stop();
    }
  });

  test("after a restart, new blobs are not lost with a pack that was already full", async () => {
    const host = await open();
    // The second blob fills a pack, and the next pack is empty.
    const [first = bytesOf(0, 1), ...late] = Array.from({ length: 6 }, (_, i) =>
      bytesOf(i, 120_000),
    );
    for (const bytes of [first, late[0] ?? first])
      await host.store.putSmall([{ digest: digestOf(bytes), bytes }]);
    // A new target makes the store look for finished files.
    (host.store.cold ?? assert.fail("a bucket")).target = "s3";
    await host.settle();
    await host.close();
    const again = await open(host.directory);
    for (const bytes of late) await again.store.putSmall([{ digest: digestOf(bytes), bytes }]);
    await again.settle();
    for (const bytes of [first, ...late])
      assert.ok(Buffer.from(await again.store.read(digestOf(bytes))).equals(bytes));
    await again.close();
  });

  test("content that the bucket corrupts or loses is detected, and can be replaced", async () => {
    const host = await open();
    await fill(host);
    await host.settle();
    const [one = bytesOf(0, 1), other = bytesOf(0, 1)] = large;
    const { endpoint, accessKey, secretKey } = server;
    const bucket = openS3Bucket({
      endpoint,
      bucket: "content",
      region: "us-east-1",
      keys: async () => ({ accessKey, secretKey }),
      prefix: `${host.directory.slice(host.directory.lastIndexOf("/") + 1)}/`,
    });
    const bent = Buffer.from(one);
    bent.writeUInt8((bent.at(2_000_000) ?? 0) ^ 1, 2_000_000);
    const path = join(work, "bent");
    await writeFile(path, bent);
    await bucket.put(`large/${digestOf(one)}`, { path, bytes: bent.length });
    await bucket.remove(`large/${digestOf(other)}`);
    for (const bytes of [one, other]) {
      await assert.rejects(host.store.read(digestOf(bytes)), { code: "BLOB_CORRUPT" });
      assert.equal(host.store.has(digestOf(bytes)), false);
    }
    await fill(host);
    await host.settle();
    await isAllThere(host);
    await host.close();
    await rm(join(host.directory, "state"), { recursive: true });
    const recovered = await open(host.directory);
    await isAllThere(recovered);
    await recovered.close();
  });
});
