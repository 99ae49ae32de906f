// Tier: quick
import assert from "node:assert/strict";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { fetchHops } from "../../../src/app/client/verify/index.ts";
import { readList } from "../../../src/app/shared/static-layout/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { signRefounding } from "../../../src/core/proof/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { anna, ben, lost, verifier } from "../../support/mirror/lost-network.ts";

test("a fetch of hops ends with its total time, and keeps those that it has verified", async (t) => {
  const { network, document } = lost();
  const totalMs = 123_456;
  const timers = t.mock.method(globalThis, "setTimeout");
  const server = createServer(({ url = "" }, response) => {
    if (url.includes("from=0")) response.end(encode([signRefounding(document, [anna, ben])]));
    else timers.mock.calls.find((call) => call.arguments[1] === totalMs)?.arguments[0]();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const hops = await fetchHops(url, { network, verifier }, { totalMs });
  assert.deepEqual(
    hops.map(({ to }) => to.epoch),
    [1],
  );
});

test("after a response that is too slow, hops are fetched a few at a time", async (t) => {
  const { network, document } = lost();
  const timeoutMs = 123_456;
  const timers = t.mock.method(globalThis, "setTimeout");
  const limits: (string | null)[] = [];
  const url = await serveFor(t, (request, response) => {
    const query = new URLSearchParams(request.url);
    limits.push(query.get("limit"));
    if (query.has("limit"))
      response.end(
        encode(query.get("from") === "0" ? [signRefounding(document, [anna, ben])] : []),
      );
    else timers.mock.calls.find((call) => call.arguments[1] === 2 * timeoutMs)?.arguments[0]();
  });
  const hops = await fetchHops(url, { network, verifier }, { timeoutMs });
  assert.deepEqual([hops.length, limits], [1, [null, "4", "4"]]);
});

test("a static list ends with the first page that lacks items", async (t) => {
  const read = t.mock.fn(async (ref) => ({
    children: Array(256).fill(ref === "top" ? "page" : null),
  }));
  const { done } = await readList(read as never, "top" as never).next();
  assert.deepEqual([done, read.mock.callCount()], [true, 2]);
});
