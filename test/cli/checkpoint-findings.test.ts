// Tier: quick
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { checkpointFindings } from "../../src/app/client/health/checkpoint-findings.ts";
import { JsonServers } from "../support/http/json-servers.ts";

const servers = new JsonServers();
after(() => servers.close());

test("a checkpoint that more than f writers cannot certify is a problem, and a busy writer is not", async (t) => {
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  let polls = 0;
  const busy = await servers.serve(() => ({ logSize: ++polls, dueSize: polls + 1 }));
  const stuck = await servers.serve(() => {
    nowMs += 2000;
    return { logSize: 3, dueSize: 5 };
  });
  const findingsOf = (...urls: string[]) =>
    checkpointFindings({
      quorum: 3,
      writers: urls.map((http, i) => ({ name: `w${i}`, http })),
    } as never);
  assert.deepEqual(await findingsOf(busy, busy, busy, stuck), []);
  assert.match((await findingsOf(busy, busy, stuck, stuck))[0]?.why ?? "", /^w2, w3: no quorum/);
});
