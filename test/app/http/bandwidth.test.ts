// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { sendThroughBuffer } from "../../../src/app/host/gateway/files/stream-response.ts";
import {
  configureServer,
  limitContentRate,
  listenOn,
} from "../../../src/app/host/gateway/index.ts";
import {
  blobRoute,
  bulkBlobsRoute,
  partRoute,
  restRoute,
} from "../../../src/app/shared/api/index.ts";
import {
  createBandwidth,
  enforceMinimumRate,
  getBytes,
  parseRate,
  sendRequest,
  setTransferTimeout,
  withBandwidth,
} from "../../../src/app/shared/http/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

const content = randomBytes(20_000);

/** Serves `content` in each of the three ways in which a host responds, and by path. Echoes uploads. */
async function serve(t: TestContext, { outbound } = createBandwidth(0, 0)): Promise<string> {
  const server = configureServer();
  t.after(() => server.close());
  limitContentRate(server, () => outbound);
  server.get(blobRoute.route, (_, reply) => reply.send(content));
  server.get(bulkBlobsRoute.route, (_, reply) => reply.send(Readable.from([content])));
  server.get(partRoute.route, (request, reply) =>
    sendThroughBuffer(request, reply, async function* () {
      yield content;
    }),
  );
  server.get(restRoute.route, (_, reply) => reply.send(Readable.from([content])));
  server.get("/tree/file", (_, reply) => reply.send(content));
  server.get("/silent", () => new Promise(() => undefined));
  server.put("/echo", ({ raw }) => buffer(raw));
  return `http://127.0.0.1:${await listenOn(server, { host: "127.0.0.1", port: 0 })}`;
}

test("rates have the syntax and the units of rsync", () => {
  const rates = {
    0: 0,
    20: 20_480,
    "20k": 20_480,
    "1.5M": 1_572_864,
    "1GiB": 2 ** 30,
    "2MB": 2e6,
    "512b": 512,
  };
  for (const [text, rate] of Object.entries(rates)) assert.equal(parseRate(text), rate, text);
  for (const text of ["", "-1", "fast", "1e3", "5T", "0.1", "1 M"])
    assert.equal(parseRate(text), undefined, text);
});

test("a limiter passes 50 ms of its rate at a time", async () => {
  const lengths: number[] = [];
  for await (const slice of createBandwidth(160_000, 0).inbound.pace([content]))
    lengths.push(slice.length);
  assert.deepEqual(lengths, [8000, 8000, 4000]);
});

test("waiting for our own limit counts against neither a deadline nor the minimum rate", async (t) => {
  let [nowMs, isDone] = [0, false];
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => nowMs);
  const onDeadline = t.mock.fn();
  const advance = async (): Promise<void> => {
    await setImmediate();
    nowMs += 10;
    t.mock.timers.tick(10);
  };
  const bandwidth = createBandwidth(20_000, 0);
  const download = (): Promise<Buffer> =>
    buffer(enforceMinimumRate(bandwidth.inbound.pace([content]), { bytesPerMs: 64, lagMs: 100 }));
  const bodies = withBandwidth(bandwidth, () => {
    setTransferTimeout(onDeadline, 500);
    return Promise.all([download(), download()]);
  }).finally(() => {
    isDone = true;
  });
  while (!isDone) await advance();
  assert.deepEqual(await bodies, [content, content]);
  assert.equal(Math.round(nowMs / 500), 4, "both downloads share the rate");
  assert.equal(onDeadline.mock.callCount(), 0);
  for (let i = 0; i < 100; i++) await advance();
  assert.equal(onDeadline.mock.callCount(), 1);
});

test("a silent server still misses its deadline under a limit", async (t) => {
  const url = `${await serve(t)}/silent`;
  const download = (): Promise<Buffer> => getBytes(url, 1, { deadlineMs: 50 });
  await assert.rejects(withBandwidth(createBandwidth(1000, 1000), download), { code: "TOO_SLOW" });
});

test("a server that has sent everything is not idle while the limit holds back its last bytes", async (t) => {
  let end = (): void => undefined;
  const url = await serveFor(t, (_, response) => {
    response.write(content);
    end = () => void response.end();
  });
  const { body } = await withBandwidth(createBandwidth(200_000, 0), () => sendRequest(url));
  let length = 0;
  for await (const slice of body) {
    length += slice.length;
    if (length < content.length) continue;
    end();
    while (!body.complete) await setImmediate();
    body.emit("timeout");
  }
  assert.equal(length, content.length);
});

test("uploads and downloads are limited, and only within the scope", async (t) => {
  const url = `${await serve(t)}/echo`;
  const bandwidth = createBandwidth(100_000, 100_000);
  const paceIn = t.mock.method(bandwidth.inbound, "pace");
  const pace = t.mock.method(bandwidth.outbound, "pace");
  const headers = { "content-type": "application/vnd.smalti.stream" };
  for (const body of [content, Readable.from([content])]) {
    const upload = (): Promise<Buffer> =>
      getBytes(url, content.length, { method: "PUT", headers, body });
    assert.deepEqual(await withBandwidth(bandwidth, upload), content);
  }
  await getBytes(url, content.length, { method: "PUT", headers, body: content });
  assert.deepEqual([pace.mock.callCount(), paceIn.mock.callCount()], [2, 2]);
});

test("a host limits content by digest, and not files by path", async (t) => {
  const bandwidth = createBandwidth(0, 200_000);
  const pace = t.mock.method(bandwidth.outbound, "pace");
  const url = await serve(t, bandwidth);
  const counts: number[] = [];
  const byDigest = [blobRoute, bulkBlobsRoute, partRoute, restRoute].map(({ route }) => route);
  for (const route of ["/tree/file", ...byDigest]) {
    assert.deepEqual(await getBytes(url + route, content.length), content);
    counts.push(pace.mock.callCount());
  }
  assert.deepEqual(counts, [0, 1, 2, 3, 4]);
});
