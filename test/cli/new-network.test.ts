import assert from "node:assert/strict";
import { test } from "node:test";
import { isNewNetwork } from "../../src/app/client/verify/index.ts";
import { JsonServers } from "../support/http/json-servers.ts";

test("a network is not new while its servers are about to serve a height", async (t) => {
  const servers = new JsonServers();
  t.after(() => servers.close());
  const isNew = async (status: object): Promise<boolean> =>
    isNewNetwork([await servers.serve(() => status)]);
  assert.equal(await isNew({ height: 0 }), true);
  assert.equal(await isNew({ height: 0, isBehind: true }), false);
  assert.equal(await isNew({ height: 1, isBehind: false }), false);
});

test("one server of four neither prevents the first update, nor makes a network look new", async (t) => {
  const servers = new JsonServers();
  t.after(() => servers.close());
  const isNew = async (...heights: number[]): Promise<boolean> =>
    isNewNetwork(await Promise.all(heights.map((height) => servers.serve(() => ({ height })))));
  assert.equal(await isNew(9, 0, 0, 0), true);
  assert.equal(await isNew(0, 0, 1, 1), false);
});
