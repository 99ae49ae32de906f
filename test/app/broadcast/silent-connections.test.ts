// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { type AddressInfo, connect, createServer, Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { tailMessages } from "../../../src/app/client/broadcast/index.ts";
import { getBytes } from "../../../src/app/shared/http/index.ts";
import { Author } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { segmentOf, segmentValue } from "../../../src/core/consensus/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { createSelfSigned } from "../../../src/io/transport/certificate.ts";
import { framed } from "../../../src/io/transport/frames.ts";
import { type Links, openLinks } from "../../../src/io/transport/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

/** A proxy that can forget its connections as a NAT does: it discards their bytes, and closes nothing. */
class ForgetfulProxy {
  readonly #sockets: Socket[] = [];
  #generation = 0;
  port = 0;

  static async before(t: TestContext, port: number): Promise<ForgetfulProxy> {
    const proxy = new ForgetfulProxy();
    const server = createServer((client) => {
      const target = connect(port, "127.0.0.1");
      proxy.#forward(client, target);
      proxy.#forward(target, client);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    proxy.port = (server.address() as AddressInfo).port;
    t.after(() => {
      server.close();
      for (const socket of proxy.#sockets) socket.destroy();
    });
    return proxy;
  }

  #forward(from: Socket, to: Socket): void {
    const generation = this.#generation;
    this.#sockets.push(from);
    from.on("error", () => undefined);
    from.on("data", (bytes) => void (generation === this.#generation && to.write(bytes)));
  }

  forget(): void {
    this.#generation++;
  }
}

const keys = [newKey(), newKey()] as const;

interface End {
  readonly links: Links;
  /** Emits `up`, `down` and `frame`. */
  readonly events: EventEmitter;
  readonly history: string[];
}

async function createEnd(t: TestContext, self: 0 | 1, peerPort = 0): Promise<End> {
  const other = self === 0 ? 1 : 0;
  const events = new EventEmitter();
  const history: string[] = [];
  const record = (event: string, detail = ""): number => {
    history.push(`${event} ${detail}`.trim());
    events.emit(event);
    return 0;
  };
  const links = await openLinks({
    identity: keys[self],
    release: "1.0.0",
    self: Author(self),
    listen: { host: "127.0.0.1", port: 0 },
    peers: [
      { author: Author(other), nodeKey: keys[other].publicKey, address: `127.0.0.1:${peerPort}` },
    ],
    events: {
      up: () => record("up"),
      down: (_, reason) => record("down", reason),
      frame: (_, frame) => record("frame", frame.toString()),
      refused: (reason) => record("refused", reason),
    },
  });
  t.after(() => links.close());
  return { links, events, history };
}

test("an idle link stays, and one that dies silently is dialled again", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const acceptor = await createEnd(t, 1);
  const proxy = await ForgetfulProxy.before(t, acceptor.links.port);
  const dialler = await createEnd(t, 0, proxy.port);
  const both = (event: string): Promise<unknown> =>
    Promise.all([once(dialler.events, event), once(acceptor.events, event)]);
  await both("up");
  for (let round = 0; round < 10; round++) {
    t.mock.timers.tick(5000);
    assert.deepEqual(dialler.history, ["up"]);
    // Only the dialler sends frames. Once its frame has arrived, so has its heartbeat.
    dialler.links.send({ peer: Author(1), session: 1 }, Buffer.from("x"));
    await once(acceptor.events, "frame");
    await setImmediate();
  }
  assert.deepEqual(acceptor.history, ["up", ...Array(10).fill("frame x")]);

  proxy.forget();
  t.mock.timers.tick(16_000);
  assert.deepEqual(dialler.history, ["up", "down the peer is silent"]);
  await both("up");
});

test("a release without heartbeats gets a probe instead of an empty frame", {
  timeout: 30_000,
}, async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const acceptor = await createEnd(t, 1);
  const released = connectTls({
    ...createSelfSigned(keys[0], "0.2.0"),
    host: "127.0.0.1",
    port: acceptor.links.port,
    rejectUnauthorized: false,
    ALPNProtocols: ["smalti/1"],
  });
  released.on("error", () => undefined);
  await once(acceptor.events, "up");
  acceptor.links.send({ peer: Author(0), session: 1 }, Buffer.from("hello"));
  await once(released, "data");
  t.mock.timers.tick(5000);
  const [bytes] = await once(released, "data");
  assert.deepEqual([...bytes], [0, 0, 0, 2, 0x81, 8]);
});

test("a stream of messages that falls silent continues on a new connection", {
  timeout: 30_000,
}, async (t) => {
  const { setTimeout } = Socket.prototype;
  // The timeouts of sockets ignore mocked timers.
  t.mock.method(Socket.prototype, "setTimeout", function (this: Socket, ms: number) {
    return setTimeout.call(this, ms === 40_000 ? 500 : ms);
  });
  const url = await serveFor(t, (request, response) => {
    const from = Number(new URL(request.url ?? "", "http://host").searchParams.get("from"));
    const segment = segmentOf(messageKinds.application, [Buffer.from(`message ${from}`)]);
    response.write(Buffer.concat(framed(encode([from, [segmentValue(segment)]]))));
  });
  const received: string[] = [];
  for await (const { index, bytes } of tailMessages(url, 7))
    if (received.push(`${index}: ${Buffer.from(bytes)}`) === 2) break;
  assert.deepEqual(received, ["7: message 7", "8: message 8"]);
});

test("a pool of forgotten HTTP connections costs one timeout", async (t) => {
  const server = await serveFor(t, (_, response) => response.end("ok"));
  const proxy = await ForgetfulProxy.before(t, Number(new URL(server).port));
  const get = (timeoutMs: number): Promise<Buffer> =>
    getBytes(`http://127.0.0.1:${proxy.port}/`, 100, { timeoutMs, deadlineMs: 20_000 });
  await Promise.all([1, 2, 3, 4].map(() => get(10_000)));
  proxy.forget();
  await assert.rejects(get(50), { code: "SILENT" });
  assert.equal(String(await get(10_000)), "ok");
});
