// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { lstatSync, rmSync } from "node:fs";
import { mkdtemp, open, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { Tinypool } from "tinypool";
import { hashFile } from "../../../src/app/client/local/hash-file.ts";
import { HashPool } from "../../../src/app/client/local/hash-pool.ts";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { scanPaths } from "../../../src/app/client/local/local-tree.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { chunksDigest } from "../../../src/core/mirror/index.ts";

describe("hashing large files", () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), "smalti-hash-"));
  });
  afterEach(() => rm(directory, { recursive: true, force: true }));

  test("large files are hashed correctly by threads, and errors are reported", async (t) => {
    const bytes = Buffer.alloc(20 * 1024 * 1024 + 300_000, "a large file ");
    for (const name of ["a", "b", "c"]) await writeFile(join(directory, name), bytes);
    await writeFile(join(directory, "d"), bytes.subarray(0, 600_000));
    const local = await scanDirectory(directory);
    const chunks = (content: Buffer): Digest => {
      const sums: Uint8Array[] = [];
      for (let at = 0; at < content.length; at += limits.blobChunkBytes) {
        const chunk = content.subarray(at, at + limits.blobChunkBytes);
        sums.push(createHash("sha256").update(chunk).digest());
      }
      return chunksDigest(Buffer.concat(sums));
    };
    for (const [path, { leaf }] of local) {
      const content = path === "d" ? bytes.subarray(0, 600_000) : bytes;
      const of = { size: content.length, executable: false, chunks: chunks(content) };
      assert.deepEqual(leaf, { kind: "file", digest: sha256(content), ...of }, path);
    }
    const pool = new HashPool();
    t.after(() => pool.close());
    const alone = new HashPool();
    t.after(() => alone.close());
    assert.deepEqual(
      await alone.hash(join(directory, "a"), bytes.length),
      await hashFile(join(directory, "a")),
    );
    const absent = () =>
      assert.rejects(pool.hash(join(directory, "absent"), bytes.length), { code: "ENOENT" });
    await Promise.all([absent(), absent()]);
    await pool.close();
  });

  test("a single large file is hashed right although reads are short, and not once its pool is closed", async (t) => {
    const first = new HashPool();
    t.after(() => first.close());
    const [pipe, bytes] = [join(directory, "pipe"), Buffer.alloc(3_000_000, "a large file ")];
    execFileSync("mkfifo", [pipe]);
    const [hashed] = await Promise.all([first.hash(pipe, 2 ** 30), writeFile(pipe, bytes)]);
    await writeFile(join(directory, "a"), bytes);
    assert.deepEqual(hashed, await hashFile(join(directory, "a")));
    const pool = new HashPool();
    t.after(() => pool.close());
    const ended = assert.rejects(pool.hash(pipe, 2 ** 30), /abort/);
    const feeding = await open(pipe, "w");
    await pool.close();
    await feeding.write("more").catch(() => undefined);
    await feeding.close();
    await ended;
  });

  test("large files are hashed in a program that Node got as an argument", async () => {
    await writeFile(join(directory, "a"), Buffer.alloc(2 ** 24));
    const module = new URL("../../../src/app/client/local/local-tree.js", import.meta.url);
    const program = `const { scanDirectory } = await import(${JSON.stringify(module)});
      console.log((await scanDirectory(process.argv[1])).has("a"));`;
    const said = execFileSync(process.execPath, ["--input-type=module", "-e", program, directory], {
      timeout: 60_000,
    });
    assert.equal(String(said), "true\n");
  });

  test("a system error after a wait for a file is an error of the local tree", async () => {
    const file = join(directory, "large");
    await writeFile(file, Buffer.alloc(600_000));
    // The file vanishes between `lstat` and the read.
    const stats = new Map([["large", lstatSync(file)]]);
    rmSync(file);
    await assert.rejects(scanPaths(directory, ["large"], { stats }), {
      name: "LocalTreeError",
    });
  });

  test("a single file is shared with a thread, and each of several goes to one", async (t) => {
    const run = t.mock.method(Tinypool.prototype, "run");
    const tasks = async (name: string): Promise<readonly unknown[]> => {
      await writeFile(join(directory, name), Buffer.alloc(2 ** 24));
      run.mock.resetCalls();
      await scanDirectory(directory);
      return run.mock.calls.map(({ arguments: [, options] }) => options?.name);
    };
    assert.deepEqual(await tasks("a"), ["hashChunks", "hashChunks"]);
    assert.deepEqual(await tasks("b"), ["hashFileSync", "hashFileSync"]);
  });
});
