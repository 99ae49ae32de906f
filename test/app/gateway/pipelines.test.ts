// Tier: quick
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { configureServer, listenOn } from "../../../src/app/host/gateway/index.ts";
import { takeJson } from "../../../src/app/host/gateway/responses.ts";
import { limits } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";

test("pipelined requests run one at a time, and all are answered", async () => {
  const server = configureServer();
  const begun: (() => void)[] = [];
  let most = 0;
  let running = 0;
  server.get("/slow", async () => {
    most = Math.max(most, ++running);
    await new Promise<void>((end) => begun.push(end));
    running--;
    return "done\n";
  });
  server.put("/body", async (request) => {
    let length = 0;
    for await (const piece of request.raw) length += (piece as Buffer).length;
    return `${length}\n`;
  });
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  const socket = connect(port, "127.0.0.1");
  try {
    await once(socket, "connect");
    let received = "";
    socket.on("data", (piece: Buffer) => {
      received += piece.toString();
    });
    const answers = (): number => received.split("HTTP/1.1 200").length - 1;
    const asked = 500;
    socket.write("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n".repeat(asked));
    const body = "x".repeat(300_000);
    socket.write(`PUT /body HTTP/1.1\r\nHost: a\r\nContent-Length: ${body.length}\r\n`);
    socket.write(`Content-Type: application/vnd.smalti.stream\r\n\r\n${body}`);
    await until(() => begun.length >= 1, 60_000, "the requests have begun");
    // Any further request would begin now.
    await sleep(100);
    assert.equal(begun.length, 1);
    for (let i = 0; i < 2000 && answers() < asked + 1; i++) {
      begun.shift()?.();
      await sleep(1);
    }
    assert.equal(answers(), asked + 1);
    assert.equal(most, 1);
    assert.match(received, /\n300000\n$/, "the body after the pipelined requests arrives whole");
  } finally {
    socket.destroy();
    await server.close();
  }
});

test("the error for a malformed request never replaces or enters an earlier response", async () => {
  const server = configureServer();
  server.get("/begun", (_, reply) => {
    reply.hijack();
    reply.raw.writeHead(200, { "content-length": 1000 }).write("some");
  });
  let pending = (): void => undefined;
  server.get("/pending", (_, reply) => {
    reply.hijack();
    pending();
  });
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  /** Returns all bytes received if a malformed request follows this one. */
  const receivedAfter = async (path: string): Promise<string> => {
    const socket = connect(port, "127.0.0.1");
    let received = "";
    const isPending = new Promise<void>((resolve) => {
      pending = resolve;
    });
    socket.write(`GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`);
    await (path === "/begun" ? once(socket, "readable") : isPending);
    socket.write("no HTTP\r\n\r\n");
    socket
      .on("error", () => undefined)
      .on("data", (piece: Buffer) => {
        received += piece.toString();
      });
    await once(socket, "close");
    return received;
  };
  try {
    assert.match(await receivedAfter("/begun"), /^HTTP\/1.1 200 OK\r\n.*\r\n\r\nsome$/s);
    assert.equal(await receivedAfter("/pending"), "");
    const alone = connect(port, "127.0.0.1", () => alone.write("no HTTP\r\n\r\n"));
    const [answer] = (await once(alone, "data")) as [Buffer];
    assert.match(answer.toString(), /^HTTP\/1.1 400 /);
  } finally {
    await server.close();
  }
});

test("too many waiting requests close connections of their sender only", async (t) => {
  const server = configureServer();
  const replies: (() => void)[] = [];
  server.get("/wait", (_, reply) => void replies.push(() => void reply.send("late")));
  server.get("/", async () => "next");
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const send = (localAddress: string, count: number) => {
    const socket = connect({ port, host: "127.0.0.1", localAddress }).on("error", () => undefined);
    socket.write(
      `GET /wait HTTP/1.1\r\nHost: a\r\n\r\n${"GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(count)}`,
    );
    return socket.resume();
  };
  let received = "";
  send("127.0.0.2", 1000).on("data", (bytes) => {
    received += bytes;
  });
  const long = send("127.0.0.1", limits.httpPipelineLengthMax);
  await until(() => long.destroyed, 60_000, "the long pipeline is closed");
  const many = Array.from({ length: 40 }, () => send("127.0.0.1", 900));
  await until(
    () => many.filter(({ destroyed }) => destroyed).length >= 7,
    60_000,
    "the excess is closed",
  );
  for (const socket of many) socket.destroy();
  for (const reply of replies) reply();
  await until(() => received.split("next").length === 1001, 60_000, "the other client is served");
});

const head = (line: string, ...fields: string[]) =>
  `${[`${line} HTTP/1.1`, "Host: a", ...fields].join("\r\n")}\r\n\r\n`;
const chunked = (type: string) => [
  `Content-Type: application/${type}`,
  "Transfer-Encoding: chunked",
];

const trailers = `${head("GET /", ...chunked("json"))}0\r\n${"a:b\r\n".repeat(950)}\r\n`;

for (const [kind, connections, text] of [
  ["trailers", 1, trailers.repeat(1000)],
  ["requests that Node answers itself", 1, head("GET /") + head("GET /", "Expect: x").repeat(1100)],
  [
    "unfinished bodies",
    110,
    `${head("POST /", ...chunked("octet-stream"))}fffff\r\n${"x".repeat(1e6)}`,
  ],
] as const)
  test(`${kind} are bounded`, async (t) => {
    const server = configureServer();
    server.all("/", (_, reply) => void reply.hijack());
    const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
    t.after(() => server.close());
    const sockets = Array.from({ length: connections }, () => connect(port, "127.0.0.1"));
    for (const socket of sockets)
      socket
        .on("error", () => undefined)
        .resume()
        .write(text);
    await until(() => sockets.some(({ destroyed }) => destroyed), 30_000, "a connection is closed");
  });

test("a stream that is consumed may exceed the budget of all bodies", async (t) => {
  const server = configureServer();
  server.post("/", ({ raw }) => raw.reduce((sum, { length }) => sum + length, 0));
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const body = Buffer.alloc(limits.httpRequestMemoryBytesMax + 1);
  const headers = { "content-type": "application/vnd.smalti.stream" };
  const response = await fetch(`http://127.0.0.1:${port}/`, { method: "POST", headers, body });
  assert.equal(await response.json(), body.length);
});

test("a JSON body waits as text, and its request keeps nothing once it is parsed", async (t) => {
  const server = configureServer();
  server.post("/", async (request) => [request.body, takeJson(request), request.body]);
  t.after(() => server.close());
  const headers = { "content-type": "application/json" };
  for (const [body, fields] of [
    ['{"a":[]}', { a: [] }],
    ["null", {}],
    ["{", {}],
  ] as const)
    assert.deepEqual((await server.inject({ method: "POST", url: "/", headers, body })).json(), [
      body,
      fields,
      null,
    ]);
});

test("a handler that outlasts its connection keeps no pipelined request in memory", async (t) => {
  setFlagsFromString("--expose-gc");
  const collectGarbage = runInNewContext("gc");
  const server = configureServer();
  const held: unknown[] = [];
  server.get("/", (_, reply) => void held.push(reply));
  const port = await listenOn(server, { host: "127.0.0.1", port: 0 });
  t.after(() => server.close());
  const parsed: WeakRef<object>[] = [];
  server.server.on("request", (request) => parsed.push(new WeakRef(request)));
  const socket = connect(port, "127.0.0.1");
  socket.write(head("GET /").repeat(50));
  await until(() => parsed.length === 50 && held.length === 1, 10_000, "all are parsed");
  socket.resetAndDestroy();
  const isFreed = (): boolean => {
    collectGarbage();
    return parsed.filter((request) => request.deref()).length === held.length;
  };
  await until(isFreed, 10_000, "only the running request is left");
});
