// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import fastify from "fastify";
import {
  fetchChangeTimes,
  type TreeSource,
} from "../../../src/app/client/web-root/change-times.ts";

test("an outage behind a proxy is not taken for a file without a time", async (t) => {
  let status = 404;
  const server = fastify({ forceCloseConnections: true }).all("*", (_, reply) =>
    reply.code(status).send(),
  );
  const url = await server.listen({ host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const client = { servers: [url], standings: [{ url }] };
  const source = { client, head: { height: 1, tsMs: 7000 }, tree: "t" } as unknown as TreeSource;
  assert.equal((await fetchChangeTimes(source, ["a"])).get("a"), 7);
  status = 502;
  await assert.rejects(fetchChangeTimes(source, ["a"]), { code: "NO_SERVER" });
});
