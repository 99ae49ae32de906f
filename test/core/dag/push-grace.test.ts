// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Prng, Round } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Ref, VerifiedBlock } from "../../../src/core/dag/block.ts";
import { PeerRequests } from "../../../src/core/dag/peer-requests.ts";
import { PushGrace } from "../../../src/core/dag/push-grace.ts";

const refOf = (author: number, round: number): Ref => ({
  author: Author(author),
  round: Round(round),
  digest: sha256(Uint8Array.of(author, round)),
});

/** Returns the grace of a writer that has received blocks of these sizes from writers 1, 2, …. */
function after(sizes: readonly number[]): PushGrace {
  const grace = new PushGrace();
  grace.advance(0);
  for (const [i, bytes] of sizes.entries()) grace.onPushed(refOf(i + 1, 1), bytes);
  return grace;
}

test("under load, a missing block is requested only after its grace", () => {
  const requests = new PeerRequests(new Prng(1), 1);
  for (const author of [1, 2]) {
    const block = { ref: refOf(author, 1), wire: new Uint8Array(100_000) } as VerifiedBlock;
    requests.onInput({ type: "block", block, from: Author(author), delivery: "pushed" }, 0);
  }
  const missing = [refOf(1, 2)];
  requests.synchroniser.onReferenced(missing, Author(2));
  const countAt = (ms: number) =>
    requests.synchroniser.requests(missing, new Set([Author(2)]), ms).length;
  assert.deepEqual([0, 3999, 4000].map(countAt), [0, 0, 1]);
});

test("there is no wait for small or overtaken blocks, after a lost link, or if only a minority sends large blocks", () => {
  const large = 500_000;
  assert.equal(after([large, large, 200]).grant(refOf(1, 2)), 4000);
  assert.equal(after([200, large, large]).grant(refOf(1, 2)), 0);
  assert.equal(after([large, large, large]).grant(refOf(1, 1)), 0);
  assert.equal(after([large]).grant(refOf(1, 2)), 0);
  assert.equal(after([large, large, 200, 200, 200, 200]).grant(refOf(1, 2)), 0);
  const grace = after([large, large, large]);
  grace.forget(Author(1));
  assert.equal(grace.grant(refOf(1, 2)), 0);
});

test("an author that delays every block, or reconnects, is awaited half of the time at most", () => {
  for (const reconnects of [false, true]) {
    const grace = after([500_000, 500_000, 500_000]);
    let [nowMs, waitedMs] = [0, 0];
    for (let round = 2; round < 2000; round++) {
      const waitMs = Math.max(0, grace.grant(refOf(1, round)) - 1);
      if (reconnects) grace.forget(Author(1));
      waitedMs += waitMs;
      grace.advance(nowMs + waitMs);
      grace.onPushed(refOf(1, round), 500_000);
      nowMs += waitMs + 10;
      grace.advance(nowMs);
    }
    assert.ok(waitedMs > 4000 && waitedMs <= nowMs / 2 + 4000, `${waitedMs} of ${nowMs} ms`);
  }
});
