// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { syncBuiltinESMExports } from "node:module";
import { connect } from "node:net";
import os from "node:os";
import { test } from "node:test";
import Fastify from "fastify";
import { listenOn } from "../../../src/app/host/gateway/index.ts";

test("a server listens and closes although the interfaces cannot be listed", async (t) => {
  t.mock.method(os, "networkInterfaces", () => {
    throw new Error("uv_interface_addresses returned Unknown system error 97");
  });
  syncBuiltinESMExports();
  const server = Fastify({ forceCloseConnections: true });
  t.after(() => void server.server.close());
  server.get("/", () => "ok");
  // The socket stays on loopback, and only claims the address for which Fastify lists the interfaces.
  const address = server.server.address.bind(server.server);
  server.server.address = () => Object.assign(address() ?? {}, { address: "0.0.0.0" }) as never;
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  const unfinished = connect(port, "127.0.0.1").on("error", () => undefined);
  await once(unfinished, "connect");
  unfinished.write("GET / HTTP/1.1\r\n");
  assert.equal(await (await fetch(`http://127.0.0.1:${port}/`)).text(), "ok");
  await assert.rejects(listenOn(Fastify(), { host: "127.0.0.1", port }), { code: "EADDRINUSE" });
  await server.close();
  assert.equal(server.server.listening, false);
});
