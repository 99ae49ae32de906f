// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { FastifyInstance, FastifyRequest } from "fastify";
import { accountabilityRoutes } from "../../../src/app/host/accountability/index.ts";
import { configureServer, listenOn } from "../../../src/app/host/gateway/index.ts";
import { limits, ok } from "../../../src/core/base/index.ts";
import { setClock } from "../../support/clocks.ts";
import { tier } from "../../support/scope.ts";

/** A server behind a trusted proxy on loopback. Each request to `/work/NAME` takes a whole time slice of a false clock. */
class Gateway {
  readonly server: FastifyInstance = configureServer(["127.0.0.1"]);
  readonly served: string[] = [];
  readonly #sockets: Socket[] = [];
  nowMs: number = performance.now();
  #port = 0;

  constructor(t: TestContext) {
    setClock(t, performance, () => this.nowMs);
    this.server.all("/work/:name", async (request: FastifyRequest) => {
      // Real handlers, too, do most of their work after an await.
      await Promise.resolve();
      this.served.push((request.params as { name: string }).name);
      this.nowMs += 11;
      return "done";
    });
    t.after(async () => {
      for (const socket of this.#sockets) socket.destroy();
      await this.server.close();
    });
  }

  /** Opens connections that the server has accepted and served once. */
  async open(count: number): Promise<readonly Socket[]> {
    this.#port ||= await listenOn(this.server, { host: "127.0.0.1", port: 0 });
    const sockets = Array.from({ length: count }, () => connect(this.#port, "127.0.0.1"));
    this.#sockets.push(...sockets);
    await Promise.all(sockets.map((socket) => send(socket, get("/nothing", "192.0.2.99"))));
    return sockets;
  }

  async until(isTrue: () => boolean): Promise<void> {
    while (!isTrue()) await setImmediate();
  }
}

function get(path: string, client: string): string {
  return `GET ${path} HTTP/1.1\r\nhost: x\r\nx-forwarded-for: ${client}\r\n\r\n`;
}

async function send(socket: Socket | undefined, text: string): Promise<string> {
  assert.ok(socket);
  socket.write(text);
  return String((await once(socket, "data"))[0]);
}

const floods: Readonly<Record<string, (i: number) => string>> = {
  "one IPv4 address": () => get("/work/flood", "192.0.2.1"),
  "many addresses of one IPv6 /64": (i) => get("/work/flood", `2001:db8::${i + 1}`),
  "one address that claims to be a proxy": (i) => get("/work/flood", `10.0.0.${i}, 192.0.2.1`),
  "one address that pipelines": () => get("/work/flood", "192.0.2.1").repeat(8),
};

for (const [name, request] of Object.entries(floods))
  test(`a request overtakes a flood from ${name}, and all of the flood is served`, async (t) => {
    const gateway = new Gateway(t);
    const [other, ...flood] = await gateway.open(21);
    const requests = flood.map((_, i) => request(i));
    for (const [i, socket] of flood.entries()) socket.write(requests[i] ?? "");
    await send(other, get("/work/other", "2001:db8:0:1::1"));
    assert.ok(gateway.served.indexOf("other") <= 3, gateway.served.join());
    const total = requests.join("").split("GET").length;
    await gateway.until(() => gateway.served.length === total);
  });

test("a request overtakes those that an idle host received in one piece", async (t) => {
  const gateway = new Gateway(t);
  const [other, flood] = await gateway.open(2);
  await setImmediate();
  flood?.write(get("/work/flood", "192.0.2.1").repeat(60));
  await send(other, get("/work/other", "192.0.2.2"));
  assert.ok(gateway.served.indexOf("other") <= 3, gateway.served.join());
});

test("a request overtakes a flood whose bodies arrive after their admission", async (t) => {
  const gateway = new Gateway(t);
  const [other, ...flood] = await gateway.open(21);
  const fields = "content-type: application/json\r\ncontent-length: 2\r\nexpect: 100-continue";
  const head = `POST /work/flood HTTP/1.1\r\nhost: x\r\n${fields}\r\n\r\n`;
  await Promise.all(flood.map((socket) => send(socket, head)));
  for (const socket of flood) socket.write("{}");
  await send(other, get("/work/other", "192.0.2.2"));
  assert.ok(gateway.served.indexOf("other") <= 3, gateway.served.join());
});

test("requests of a client that has left are not served", async (t) => {
  const gateway = new Gateway(t);
  const [leaving, other] = await gateway.open(2);
  await send(leaving, get("/work/gone", "192.0.2.1").repeat(60));
  leaving?.resetAndDestroy();
  for (let i = 0; i < 60; i++) await send(other, get("/work/other", "192.0.2.1"));
  assert.ok(gateway.served.filter((name) => name === "gone").length < 10, gateway.served.join());
});

test(
  "beyond its queue, a client gets 503 with Retry-After, and others are served",
  tier("ci"),
  async (t) => {
    const gateway = new Gateway(t);
    const { server } = gateway;
    // Injected requests all arrive at once, so the first one must use up the time slice before it awaits anything.
    server.addHook("onRequest", (_, __, proceed) => {
      gateway.nowMs += 11;
      proceed();
    });
    await server.ready();
    const from = (remoteAddress: string) => server.inject({ url: "/work/any", remoteAddress });
    const flood = Array.from({ length: limits.httpQueuedPerClientMax + 50 }, () =>
      from("192.0.2.1"),
    );
    assert.equal((await from("192.0.2.2")).statusCode, 200);
    const refused = (await Promise.all(flood)).filter(({ statusCode }) => statusCode !== 200);
    assert.ok(refused.length > 0 && refused.length <= 50, `${refused.length} were refused`);
    for (const response of refused)
      assert.deepEqual(
        [response.statusCode, response.headers["retry-after"], response.json().code],
        [503, "2", "BUSY"],
      );
  },
);

test("few possession proofs are read at once, and another client gets the next slot but one", async (t) => {
  const gateway = new Gateway(t);
  const reads: { readonly digest: string; readonly finish: () => void }[] = [];
  const respond = (digest: string): Promise<unknown> =>
    new Promise((resolve) => reads.push({ digest, finish: () => resolve(ok({})) }));
  accountabilityRoutes(gateway.server, () => ({ possession: { respond } }) as never);
  let admitted = 0;
  gateway.server.addHook("preHandler", async ({ url }) => {
    if (url.includes("possession")) admitted++;
  });
  const [other, ...flood] = await gateway.open(21);
  const [floodDigest, otherDigest] = ["a".repeat(64), "b".repeat(64)];
  const path = (digest: string): string => `/.smalti/v1/possession/${digest}?nonce=${digest}`;
  for (const socket of flood) socket.write(get(path(floodDigest), "192.0.2.1"));
  await gateway.until(() => admitted === 20);
  other?.write(get(path(otherDigest), "192.0.2.2"));
  await gateway.until(() => admitted === 21);
  assert.equal(reads.length, 8);
  for (const { finish } of reads.slice(0, 2)) finish();
  await gateway.until(() => reads.length === 10);
  assert.ok(reads.some(({ digest }) => digest === otherDigest));
});
