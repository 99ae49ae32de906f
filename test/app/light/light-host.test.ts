import assert from "node:assert/strict";
import { test } from "node:test";
import Fastify from "fastify";
import { type MirrorClient, ServerPool } from "../../../src/app/client/verify/index.ts";
import { treeRoutes } from "../../../src/app/host/gateway/index.ts";
import type { HeadCache } from "../../../src/app/host/light/head-cache.ts";
import { LightHost } from "../../../src/app/host/light/light-host.ts";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import type { Entry } from "../../../src/core/mirror/index.ts";

test("a light proxy serves a file again after it evicted the file's entry", async () => {
  const trees = "root" as Digest;
  const get = (_: Digest, name: string): Entry =>
    name === "t"
      ? { kind: "directory", root: trees, count: 1 }
      : { kind: "file", digest: name.padStart(64, "0") as Digest, size: 4, executable: false };
  const client = { directories: { get }, pool: new ServerPool({ servers: [] }) };
  const record = { height: Height(1), trees, tsMs: 1000 };
  const host = new LightHost({
    client: client as unknown as MirrorClient,
    heads: { last: record } as unknown as HeadCache,
    read: async function* () {
      yield Buffer.from("text");
    },
  });
  const server = Fastify();
  treeRoutes(server, () => host);
  try {
    assert.equal((await server.inject("/t/a")).body, "text");
    for (let i = 0; i <= 50_000; i++) host.archive.entry(record, "t", [`${i}`]);
    assert.equal((await server.inject("/t/a")).body, "text");
  } finally {
    await server.close();
  }
});
