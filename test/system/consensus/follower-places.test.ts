// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { call, neighboursEndpoint } from "../../../src/app/shared/api/index.ts";
import { startNet, until } from "../../support/hosts/net.ts";

test("a reader takes one place at a writer, however many epochs pass", async (t) => {
  const net = await startNet({ writers: 4, readers: 1 });
  t.after(() => net.stop());
  // It follows two of the four in each epoch, so in three epochs it follows one of them twice.
  for (const epoch of [1, 2, 3]) {
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    const isThere = async (): Promise<boolean> =>
      (await net.host("r0").tryStatus())?.epoch === epoch;
    await until(isThere, 60_000, `the reader is in epoch ${epoch}`);
  }
  const reports = net.writers.map(({ http }) => call(http, neighboursEndpoint, {}));
  const taken = (await Promise.all(reports)).map(({ followers }) => followers);
  assert.equal(Math.max(...taken), 1);
});
