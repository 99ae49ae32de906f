// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { Bans } from "../../../src/app/host/node/roles/bans.ts";
import type { LogRequest } from "../../../src/app/host/store/index.ts";
import { PeerRequestQueue } from "../../../src/app/host/sync/peer-request-queue.ts";
import { Author } from "../../../src/core/base/index.ts";

const question = (peer: number, after: number): LogRequest => ({
  type: "serve-range",
  link: { peer: Author(peer), session: 1 },
  after,
});

describe("requests answered from disk", () => {
  test("each peer has a short queue of its own, and one request at a time", async () => {
    const begun: string[] = [];
    const ends: (() => void)[] = [];
    const answers = new PeerRequestQueue((asked) => {
      begun.push(`${asked.link.peer} ${asked.type === "serve-range" ? asked.after : ""}`);
      return new Promise((resolve) => ends.push(() => resolve(0)));
    });
    const taken = [1, 2, 3, 4, 5, 6, 7].map((after) => answers.enqueue(question(1, after)));
    assert.deepEqual(taken, [true, true, true, true, true, false, false]);
    assert.equal(answers.enqueue(question(2, 1)), true);
    assert.deepEqual(begun, ["1 1", "2 1"]);
    for (let i = 0; i < 8; i++) {
      for (const end of ends.splice(0)) end();
      await turn();
    }
    assert.deepEqual(begun, ["1 1", "2 1", "1 2", "1 3", "1 4", "1 5"]);
    assert.equal(answers.enqueue(question(1, 8)), true);
    assert.equal(begun.at(-1), "1 8");
  });

  test("a request is not served again while its response is in transit", async (t) => {
    let nowMs = 0;
    t.mock.method(performance, "now", () => nowMs);
    const respond = t.mock.fn(async () => 1000);
    const answers = new PeerRequestQueue(respond);
    const servedAt = async (ms: number, ...afters: number[]): Promise<number> => {
      nowMs = ms;
      for (const after of afters) answers.enqueue(question(1, after));
      await turn();
      return respond.mock.callCount();
    };
    const counts = [await servedAt(0, 5, 5, 5), await servedAt(999, 5), await servedAt(1000, 5)];
    assert.deepEqual([...counts, await servedAt(1001, 6)], [1, 1, 2, 3]);
  });
});

test("the ban of a peer doubles up to 300 s, and starts at 5 s again after a quiet hour", () => {
  const bans = new Bans();
  let nowMs = 0;
  const next = (): number => bans.next(Author(1), nowMs);
  const seconds = Array.from({ length: 8 }, () => {
    const forMs = next();
    nowMs += forMs;
    return forMs / 1000;
  });
  assert.deepEqual(seconds, [5, 10, 20, 40, 80, 160, 300, 300]);
  nowMs += 3_599_999;
  assert.equal(next() / 1000, 300);
  nowMs += 300_000 + 3_600_000;
  assert.equal(next() / 1000, 5);
  assert.equal(bans.next(Author(2), nowMs) / 1000, 5);
});
