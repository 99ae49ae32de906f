// Tier: quick
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { ServerPool } from "../../../src/app/client/verify/read/server-pool.ts";
import { findOverlap } from "../../../src/app/shared/delta/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

const chunkBytes = 8;

function sumsOf(bytes: Uint8Array): number[] {
  const sums: number[] = [];
  for (let at = 0; at < bytes.length; at += chunkBytes)
    sums.push(crc32(bytes.subarray(at, at + chunkBytes)));
  return sums;
}

describe("the overlap of a file with its earlier version", () => {
  const overlap = (remote: Uint8Array, local: Uint8Array) =>
    findOverlap(
      { size: remote.length, chunkBytes, sums: sumsOf(remote) },
      {
        size: local.length,
        read: async (start, end) => {
          assert.ok(start >= 0 && end <= local.length && start <= end, `${start} to ${end}`);
          return local.subarray(start, end);
        },
      },
    );

  test("the reported common prefix and suffix are equal and do not overlap", async () => {
    // Few distinct bytes, or only one, so that chunks repeat.
    const some = fc.uint8Array({ maxLength: 300, max: 1 });
    const bytes = fc.oneof(
      some,
      fc.nat(300).map((length) => new Uint8Array(length)),
    );
    await fc.assert(
      fc.property(bytes, bytes, async (remote, local) => {
        const { prefix, suffix } = await overlap(remote, local);
        assert.ok(prefix + suffix <= Math.min(remote.length, local.length));
        assert.deepEqual(remote.subarray(0, prefix), local.subarray(0, prefix));
        assert.deepEqual(
          remote.subarray(remote.length - suffix),
          local.subarray(local.length - suffix),
        );
      }),
      { numRuns: 500 },
    );
  });

  test("an edit leaves at most two chunks more to upload than it added", async () => {
    const whole = Buffer.from(Array.from({ length: 300 }, (_, i) => (i * 37 + (i >> 3)) % 251));
    const changes: Record<string, Buffer> = {
      insertion: Buffer.concat([whole.subarray(0, 150), Buffer.from("new"), whole.subarray(150)]),
      append: Buffer.concat([whole, Buffer.from("more")]),
      cut: whole.subarray(0, 200),
      patch: Buffer.concat([whole.subarray(0, 100), Buffer.from("x"), whole.subarray(101)]),
      same: whole,
    };
    for (const [name, changed] of Object.entries(changes)) {
      const { prefix, suffix } = await overlap(whole, changed);
      const added = Math.max(0, changed.length - whole.length);
      assert.ok(changed.length - prefix - suffix <= added + 2 * chunkBytes, name);
    }
  });
});

describe("a scan", () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-scan-"));
  });
  afterEach(async () => {
    await rm(directory, { recursive: true, force: true });
  });

  test("the working directory is scanned like any other", async () => {
    await mkdir(join(directory, "sub"));
    for (const path of ["x", "sub/x", "sub/only"]) await writeFile(join(directory, path), path);
    const before = process.cwd();
    process.chdir(directory);
    try {
      for (const way of [".", "./", "./sub/..", directory, `${directory}/`]) {
        const found = await scanDirectory(way);
        assert.deepEqual([...found.keys()], ["sub/only", "sub/x", "x"], way);
        for (const [path, { leaf }] of found)
          assert.equal(leaf.kind === "file" && leaf.digest, sha256(Buffer.from(path)), way);
      }
    } finally {
      process.chdir(before);
    }
  });
});

test("a hanging server does not delay the answer of another", async () => {
  const servers = ["http://a.invalid", "http://b.invalid"];
  const pool = new ServerPool({ servers });
  const answer = async (server: string): Promise<{ ok: true; value: string }> => {
    await sleep(server.includes("//a.") ? 30_000 : 300, undefined, { ref: false });
    return { ok: true, value: server };
  };
  const keepAlive = setInterval(() => undefined, 1000);
  const value = await pool.first("a thing", answer, { hedgeMs: 100 });
  clearInterval(keepAlive);
  assert.equal(value, servers[1], "it waited for the hanging server");
});

test("a slow server is not blamed for the failure of its cancelled request", async () => {
  const pool = new ServerPool({ servers: ["http://slow.invalid", "http://quick.invalid"] });
  const value = await pool.first(
    "a thing",
    (server, signal) =>
      server.includes("quick")
        ? Promise.resolve({ ok: true as const, value: server })
        : new Promise((_, reject) => signal.addEventListener("abort", () => reject(new Error()))),
    { hedgeMs: 1 },
  );
  assert.equal(value, "http://quick.invalid");
  await new Promise(setImmediate);
  assert.equal(pool.isAvoided("http://slow.invalid"), false);
});
