// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import Fastify from "fastify";
import { type MirrorClient, ServerPool } from "../../../src/app/client/verify/index.ts";
import { treeRoutes } from "../../../src/app/host/gateway/index.ts";
import type { HeadCache } from "../../../src/app/host/light/head-cache.ts";
import { LightHost } from "../../../src/app/host/light/light-host.ts";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import type { Entry } from "../../../src/core/mirror/index.ts";

test("a light proxy verifies a file by its own leaf, whatever another says of the same content", async () => {
  const trees = "root" as Digest;
  const digest = "0".repeat(64) as Digest;
  const get = (_: Digest, name: string): Entry =>
    name === "t"
      ? { kind: "directory", root: trees, count: 1 }
      : { kind: "file", digest, chunks: name as Digest, size: 9, executable: false };
  const client = { directories: { get }, pool: new ServerPool({ servers: [] }) };
  const record = { height: Height(1), trees, tsMs: 1000 };
  const host = new LightHost({
    client: client as unknown as MirrorClient,
    heads: { last: record } as unknown as HeadCache,
    read: async function* ({ file, url }) {
      yield Buffer.from(`${file.chunks} ${url}`);
    },
  });
  const server = Fastify();
  treeRoutes(server, () => host);
  try {
    for (const name of ["a", "b", "a"])
      assert.equal((await server.inject(`/t/${name}`)).body, `${name} /@1/t/${name}`);
  } finally {
    await server.close();
  }
});
