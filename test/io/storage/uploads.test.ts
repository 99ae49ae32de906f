// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { Uploads } from "../../../src/io/storage/uploads.ts";

async function* hanging(): AsyncGenerator<Uint8Array> {
  yield Buffer.from("first");
  await new Promise(() => undefined);
}

async function textOf(content: AsyncIterable<Uint8Array> | undefined): Promise<string> {
  assert.ok(content !== undefined);
  const parts: Uint8Array[] = [];
  for await (const part of content) parts.push(part);
  return Buffer.concat(parts).toString();
}

test("an upload that hangs makes way for the next try", async () => {
  const uploads = new Uploads();
  const first = textOf(await uploads.begin("file", hanging())).finally(() => uploads.end("file"));
  const second = uploads.begin(
    "file",
    (async function* () {
      yield Buffer.from("second");
    })(),
  );
  assert.equal(await first, "first", "it ends as if the connection had ended");
  assert.equal(await textOf(await second), "second");
  uploads.end("file");
  assert.ok(!uploads.has("file"));
});

test("an upload is not kept in memory", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const pieceBytes = 1024 * 1024;
  async function* large(): AsyncGenerator<Uint8Array> {
    for (let i = 0; i < 200; i++) {
      await new Promise(setImmediate);
      yield Buffer.alloc(pieceBytes, 1);
    }
  }
  const before = process.memoryUsage().arrayBuffers;
  let most = 0;
  let count = 0;
  for await (const _ of (await new Uploads().begin("file", large())) ?? []) {
    if (++count % 50 !== 0) continue;
    collect();
    most = Math.max(most, process.memoryUsage().arrayBuffers - before);
  }
  assert.equal(count, 200);
  assert.ok(most < 100 * pieceBytes, `${most} bytes are kept`);
});
