// Tier: quick, own-process
// The slots belong to the process, and a writer of another test would reserve more of them for 127.0.0.1.
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { Readable } from "node:stream";
import { test } from "node:test";
import { configureServer, listenOn } from "../../../src/app/host/gateway/index.ts";
import { boundPieces } from "../../../src/app/host/gateway/limits/large-responses.ts";
import { limits } from "../../../src/core/base/index.ts";

const atOnce = 16;
/** `atOnce` such pages take all slots. */
const page = Buffer.alloc((limits.httpFlowsMax / atOnce) * limits.blobChunkBytes, "x");
const request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";

test("unread long responses are bounded, and release their slots once the client leaves", {
  timeout: 10_000,
}, async () => {
  const server = configureServer();
  let made = 0;
  const all = new Promise<void>((allMade) => {
    server.get("/", async (_, reply) => {
      if (++made === atOnce) setImmediate(allMade);
      return reply.type("text/html").header("etag", '"page"').send(page);
    });
  });
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  const closed: Promise<unknown>[] = [];
  server.server.on("connection", (socket: Socket) => {
    if (closed.length < atOnce) closed.push(new Promise((done) => socket.once("close", done)));
  });
  const greedy = Array.from({ length: atOnce }, () => connect(port, "127.0.0.1").pause());
  try {
    for (const socket of greedy) socket.write(request);
    await all;
    const refused = await fetch(`http://127.0.0.1:${port}/`);
    assert.equal(refused.status, 503);
    assert.equal(refused.headers.get("etag"), null);
    assert.equal(((await refused.json()) as { code: string }).code, "BUSY");
    const head = await fetch(`http://127.0.0.1:${port}/`, { method: "HEAD" });
    assert.equal(
      head.headers.get("content-length"),
      String(page.length),
      "a HEAD request takes no place",
    );
    for (const socket of greedy) socket.destroy();
    await Promise.all(closed);
    const answers = await Promise.all([1, 2].map(() => fetch(`http://127.0.0.1:${port}/`)));
    for (const { status, body } of answers) {
      assert.equal(status, 200);
      await body?.cancel();
    }
  } finally {
    for (const socket of greedy) socket.destroy();
    await server.close();
  }
});

test("a long response arrives whole, with its content length", async () => {
  const server = configureServer();
  const text = "é".repeat(limits.packedBlobBytesMax + 1);
  server.get("/", () => text);
  try {
    const answer = await fetch(
      `http://127.0.0.1:${await listenOn(server, { host: "127.0.0.1", port: 0 })}/`,
    );
    assert.equal(answer.headers.get("content-length"), String(Buffer.byteLength(text)));
    assert.equal(await answer.text(), text);
  } finally {
    await server.close();
  }
});

test("endless responses hold slots for their unread pieces, and end if none is free", async () => {
  const client = { ip: "127.0.0.1", raw: { socket: { destroy: () => undefined } } };
  const open = () => boundPieces(client as never, Readable.from([page]));
  const unread = Array.from({ length: atOnce }, open);
  for (const one of unread) assert.equal((await one.next()).done, false);
  assert.equal((await open().next()).done, true);
  for (const one of unread) await one.return(undefined);
  assert.ok(Buffer.concat(await Readable.from(open()).toArray()).equals(page));
});
