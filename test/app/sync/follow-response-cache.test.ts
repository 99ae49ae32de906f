// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, World } from "../../../sim/index.ts";
import { FollowResponseCache } from "../../../src/app/host/sync/follow-response-cache.ts";

const { network } = new World(planOf(1, { n: 4 }));

test("followers at the same position share one answer until there are newer commits", async () => {
  let made = 0;
  let isBroken = false;
  const commits = {
    tip: { index: 10, bytes: new Uint8Array(0) },
    protocolAt: () => network.consensus,
    range: async () => {
      made++;
      if (isBroken) throw new Error("the disk");
      return { commits: [], voters: [] };
    },
  };
  const answers = new FollowResponseCache(commits);
  const all = await Promise.all(Array.from({ length: 100 }, () => answers.after(3, undefined)));
  assert.equal(made, 1);
  assert.equal(new Set(all).size, 1);
  await answers.after(3, "note");
  assert.equal(made, 2, "an answer with a note is separate");
  commits.tip = { ...commits.tip, index: 11 };
  await answers.after(3, "note");
  assert.equal(made, 3, "there are newer commits");
  isBroken = true;
  await assert.rejects(answers.after(4, undefined));
  isBroken = false;
  await answers.after(4, undefined);
  assert.equal(made, 5, "a failed answer is not cached");
});

test("a follower does not wait in the queue of another client that asked for the same response", async () => {
  let reads = 0;
  const responses = new FollowResponseCache({
    tip: { index: 1000, bytes: new Uint8Array(0) },
    protocolAt: () => network.consensus,
    range: async () => {
      reads++;
      return { commits: [], voters: [] };
    },
  });
  const flood = Array.from({ length: 200 }, (_, i) =>
    responses.after(i, undefined, { client: "flooder" }),
  );
  await responses.after(199, undefined, { client: "writer" });
  assert.ok(reads < 20, `${reads} reads`);
  await Promise.all(flood);
});
