// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { afterEach, beforeEach, describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import type { FastifyInstance } from "fastify";
import { configureServer, listenOn, treeRoutes } from "../../../src/app/host/gateway/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { setClock } from "../../support/clocks.ts";
import { MemoryHost } from "../../support/mirror/memory-host.ts";
import { draws, tier } from "../../support/scope.ts";
import { until } from "../../support/until.ts";

const get = (path: string, ...fields: string[]): string =>
  `GET ${path} HTTP/1.1\r\n${["Host: a", ...fields].join("\r\n")}\r\n\r\n`;
const hot = get("/t/a", "User-Agent: curl", "X-Forwarded-For: 192.0.2.1");
const last = get("/t/a", "Connection: close");

/** Sorts the fields of each answer, and drops the date and the number of requests that a connection has left. */
const timeless = (answers: string): string =>
  answers
    .replaceAll(/^Date: .*\r\n/gm, "")
    .replaceAll(/, max=\d+/g, "")
    .replaceAll(/(?<=\r\n)([\w-]+: .*\r\n)+/g, (fields) =>
      fields
        .split(/(?<=\n)/)
        .sort()
        .join(""),
    );

describe("requests that are answered on the bare socket", () => {
  let server: FastifyInstance;
  let host: { servedHeight: number };
  let port: number;
  /** Requests that reached Node's server. */
  let parsed: number;
  let sockets: Socket[];
  /** An upload is read only after its event `go`. */
  const gate = new EventTarget();

  /** Connects, and returns both ends. */
  async function connection(): Promise<{ readonly client: Socket; readonly own: Socket }> {
    const accepted = once(server.server, "connection");
    const client = connect({ port, host: "127.0.0.1", noDelay: true });
    client.on("error", () => undefined);
    sockets.push(client);
    const [own] = (await accepted) as [Socket];
    return { client, own };
  }

  /** Sends pieces, each after the one before has arrived. Returns all that the server says until it closes. */
  async function talk(...pieces: string[]): Promise<string> {
    const { client, own } = await connection();
    const said = buffer(client);
    for (const piece of pieces) {
      const before = own.bytesRead;
      client.write(piece, "latin1");
      while (piece !== "" && own.bytesRead === before && !own.destroyed) await setImmediate();
    }
    return timeless((await said).toString("latin1"));
  }

  beforeEach(async () => {
    const memory = new MemoryHost({ a: "content", b: "other", big: "x".repeat(60_000) }, {}).host;
    [host, sockets] = [memory, []];
    server = configureServer();
    server.put("/.smalti/upload", async ({ raw }) => {
      await once(gate, "go");
      return String((await buffer(raw)).length);
    });
    treeRoutes(server, () => memory);
    server.server.on("request", () => parsed++);
    port = await listenOn(server, { host: "127.0.0.1", port: 0 });
    for (const path of ["/t/a", "/t/big", "/t/a", "/t/big", "/t/b"])
      await talk(get(path, "Connection: close"));
    parsed = 0;
  });
  afterEach(async () => {
    for (const socket of sockets) socket.destroy();
    await server.close();
  });

  test("get the answer that the framework gives", async () => {
    const bare = await talk(hot, hot, last);
    assert.equal(parsed, 1);
    const unusual = get("/t/a", "X-Other: 1");
    assert.equal(bare, await talk(unusual, unusual, last));
    assert.equal(bare.match(/HTTP\/1.1 200 OK\r\n.*?\r\n\r\ncontent/gs)?.length, 3);
  });

  test("have the date of their second", async (t) => {
    const { client } = await connection();
    let nowMs = 0;
    setClock(t, Date, () => nowMs);
    for (const day of ["Mon, 04 Jan 2027 10:00:00 GMT", "Mon, 04 Jan 2027 10:00:01 GMT"]) {
      nowMs = Date.parse(day) + 999;
      client.write(hot);
      assert.match(
        String(await once(client, "data")),
        new RegExp(`Date: ${day}\r\n.*content$`, "s"),
      );
    }
    assert.equal(parsed, 0);
  });

  test(
    "are answered in order wherever the bytes are cut, and a body is never a request",
    tier("ci"),
    async () => {
      const withBody = get("/t/a", `Content-Length: ${hot.length}`) + hot;
      const all = [hot, hot, withBody, get("/t/b"), hot, last].join("");
      const expected = await talk(all);
      assert.deepEqual(expected.match(/(?<=\r\n\r\n)(content|other)/g), [
        ...["content", "content", "content", "other", "content", "content"],
      ]);
      for (let cut = 1; cut < 4 * hot.length; cut++)
        assert.equal(await talk(all.slice(0, cut), all.slice(cut)), expected, `cut at ${cut}`);
    },
  );

  test("are only those that Node's parser reads alike", tier("ci"), async () => {
    const odd = fc.constantFrom(
      ...["\r", "\n", "\r\n", " ", "\t", ":", "\0", "\x7f", "\xe9", "0", "?", "/", ""],
      ...["Host: b\r\n", "Range: bytes=0-1\r\n", "Accept: a/json\r\n", "Expect: 100-continue\r\n"],
      ...["connection: Close\r\n", "Connection: keep-alive, close\r\n", "Content-Length: 1\r\n"],
    );
    const lineStarts = [hot.indexOf("Host"), hot.indexOf("User"), hot.length - 2];
    const place = fc.oneof(fc.nat(hot.length - 1), fc.constantFrom(...lineStarts));
    const isAlike = fc.property(place, fc.nat(2), odd, async (at, dropped, put) => {
      const request = hot.slice(0, at) + put + hot.slice(at + dropped) + last;
      // Only Node's parser skips an empty line before a request.
      const expected = await talk(`\r\n${request}`);
      assert.equal(await talk(request), expected);
    });
    await fc.assert(isAlike, { numRuns: draws(200, 1000, 10_000) });
  });

  test("never show an earlier height", async () => {
    const { client } = await connection();
    for (const height of [20, 21]) {
      host.servedHeight = height;
      client.write(hot);
      assert.match(String(await once(client, "data")), new RegExp(`smalti-height: ${height}\r`));
    }
  });

  test("leave one answer in memory for a client that does not read, and all arrive later", async () => {
    const { client, own } = await connection();
    let asked = 0;
    while (parsed === 0 && asked < 2000) {
      const before = own.bytesRead;
      assert.ok(own.writableLength < 61_000);
      client.write(get("/t/big"));
      asked++;
      while (own.bytesRead === before) await setImmediate();
    }
    assert.ok(parsed === 1 && asked > 1);
    client.write(last);
    const answers = String(await buffer(client));
    assert.equal(answers.match(/\r\n\r\nx{60000}HTTP/g)?.length, asked);
  });

  test("give a slow client more time, until it has its answer", async () => {
    const { client, own } = await connection();
    let asked = 0;
    for (; own.writableLength === 0; asked++) {
      const before = own.bytesRead;
      client.write(get("/t/big"));
      while (own.bytesRead === before) await setImmediate();
    }
    const idleMs = own.timeout;
    own.emit("timeout");
    assert.equal(own.timeout, server.server.timeout);
    const answers = buffer(client);
    await until(() => own.timeout === idleMs, 20_000, "the connection is idle again");
    own.emit("timeout");
    assert.equal(String(await answers).match(/\r\n\r\nx{60000}/g)?.length, asked);
    assert.equal(parsed, 0);
  });

  test("are a bounded number at once", async () => {
    const answers = await talk(hot.repeat(limits.httpPipelinedMax + 5) + last);
    assert.equal(answers.match(/200 OK/g)?.length, limits.httpPipelinedMax + 6);
    assert.equal(parsed, 6);
  });

  test("leave a silent connection to Node's server, and survive a reset", async (t) => {
    const [silent, reset] = [await connection(), await connection()];
    reset.client.write(hot);
    await once(reset.client, "data");
    reset.client.resetAndDestroy();
    await new Promise((closed) => reset.own.once("close", closed));
    await until(() => silent.own.timeout === server.server.timeout, 20_000, "Node has it");
    silent.client.write(hot + last);
    assert.equal(String(await buffer(silent.client)).match(/200 OK/g)?.length, 2);
    assert.equal(parsed, 2);
    const destroy = t.mock.method(reset.own, "destroy");
    await server.close();
    assert.equal(destroy.mock.callCount(), 0, "a closed connection is forgotten");
  });

  test("do not lift the back-pressure on an upload that follows", tier("ci"), async () => {
    const { client, own } = await connection();
    const body = Buffer.alloc(32 * 2 ** 20);
    const fields = `Content-Type: application/vnd.smalti.stream\r\nContent-Length: ${body.length}`;
    const head = `${hot}PUT /.smalti/upload HTTP/1.1\r\nHost: a\r\nConnection: close\r\n${fields}\r\n\r\n`;
    client.write(Buffer.concat([Buffer.from(head), body]));
    for (let turn = 0; turn < 200; turn++) await setImmediate();
    assert.equal(parsed, 1);
    assert.ok(own.bytesRead < 2 ** 20, `${own.bytesRead} bytes were read`);
    gate.dispatchEvent(new Event("go"));
    assert.match(String(await buffer(client)), new RegExp(`content.*\r\n${body.length}$`, "s"));
  });

  test("stay open for a minute, as others do, but only briefly while the server is crowded", async () => {
    server.server.maxConnections = 8;
    const [bare, usual, busy] = [await connection(), await connection(), await connection()];
    const timeouts = (): unknown => [bare, usual, busy].map(({ own }) => own.timeout);
    bare.client.write(hot);
    usual.client.write(get("/t/a", "X-Other: 1"));
    for (const { client } of [bare, usual])
      assert.match(String(await once(client, "data")), /Keep-Alive: timeout=65\b/);
    busy.client.write("PUT /.smalti/upload HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n");
    await until(() => parsed === 2, 20_000, "the upload has begun");
    assert.deepEqual(timeouts(), [66_000, 66_000, 120_000]);
    const fourth = await connection();
    assert.deepEqual(timeouts(), [6000, 6000, 120_000]);
    for (const { own } of [fourth, busy, usual]) await once(own.destroy(), "close");
    assert.equal(bare.own.timeout, 66_000);
  });

  test("end with the client, after idle time, and with the server", async () => {
    const [ended, idle, open] = [await connection(), await connection(), await connection()];
    const ask = async ({ client }: typeof idle): Promise<void> => {
      client.write(hot);
      await once(client, "data");
    };
    await ask(ended);
    await ask(open);
    ended.client.end();
    await once(ended.client, "close");
    server.server.keepAliveTimeout = 1;
    await ask(idle);
    await until(() => idle.own.destroyed, 20_000, "the idle connection is closed");
    assert.equal(parsed, 0);
    await ask(open);
    open.own.setTimeout(0);
    await server.close();
    assert.ok(open.own.destroyed);
  });
});
