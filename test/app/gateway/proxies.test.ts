// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import fastify from "fastify";
import { parseConfig } from "../../../src/app/host/config/config.ts";
import { configureServer, listenOn } from "../../../src/app/host/gateway/index.ts";
import { isLoopback } from "../../../src/app/host/gateway/responses.ts";

async function addressSeen(proxies: readonly string[], forwarded: string): Promise<string> {
  const server = configureServer(proxies);
  server.get("/ip", async (request) => request.ip);
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  try {
    const headers = { "x-forwarded-for": forwarded };
    return await (await fetch(`http://127.0.0.1:${port}/ip`, { headers })).text();
  } finally {
    await server.close();
  }
}

test("the client address comes from the connection, or from a configured proxy", async () => {
  assert.equal(await addressSeen([], "203.0.113.7"), "127.0.0.1");
  assert.equal(await addressSeen(["10.0.0.0/8"], "203.0.113.7"), "127.0.0.1");
  assert.equal(await addressSeen(["127.0.0.1"], "203.0.113.7"), "203.0.113.7");
  // Addresses that the client itself put before the proxy's one do not count.
  assert.equal(await addressSeen(["127.0.0.0/8"], "192.0.2.1, 203.0.113.7"), "203.0.113.7");
});

test("a proxy is configured as an address or a network", () => {
  const read = (proxy: string): unknown =>
    parseConfig(`version = 1\nrole = "reader"\n[http]\nproxies = ["${proxy}"]\n`, "test.toml");
  for (const right of ["127.0.0.1", "10.0.0.0/8", "::1", "fd00::/8"]) read(right);
  for (const wrong of ["proxy.example", "10.0.0.0/33", "10.0.0.0/8/8", "::1/129", "", "1.2.3.4/"])
    assert.throws(() => read(wrong), /address or a network/, wrong);
});

test("a proxy on loopback that is not listed does not make its clients local", async () => {
  const server = fastify().get("/", async (request) => isLoopback(request));
  for (const [headers, isLocal] of [
    [{}, true],
    [{ "x-forwarded-for": "127.0.0.1, ::1" }, true],
    [{ "x-forwarded-for": "192.0.2.1" }, false],
    [{ "x-forwarded-for": "127.0.0.1, 192.0.2.1" }, false],
  ] as const)
    assert.equal((await server.inject({ url: "/", headers })).json(), isLocal);
});
