// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Digest } from "../../../src/core/base/index.ts";
import { Fetcher, type Wanted } from "../../../src/core/pbft/fetcher.ts";

const [leader, holder, author] = [Author(0), Author(1), Author(3)];
const digest = Digest("1".repeat(64));
const named: Wanted = { digest, isNamed: true, sources: [leader, holder], delayMs: 0 };
const newFetcher = () => new Fetcher(1, { pauseMs: 250, hedgeMs: 250, hedgeMsMax: 4000 });

test("an author that sits on a fetch does not delay the fetch from the leader", () => {
  const fetcher = newFetcher();
  const offered = { ...named, isNamed: false, sources: [author] };
  assert.deepEqual(fetcher.poll([offered], 0), [author]);
  assert.deepEqual(fetcher.poll([named, offered], 1), [leader]);
});

test("a source that was slow is asked last, and only after as long as it took", () => {
  const fetcher = newFetcher();
  assert.deepEqual(fetcher.poll([named], 0), [leader]);
  fetcher.close(leader, { isUseful: false, isLarge: true }, 3000);
  const next = { ...named, digest: Digest("2".repeat(64)) };
  assert.deepEqual(
    [10_000, 12_999, 13_000].map((nowMs) => fetcher.poll([next], nowMs)),
    [[holder], [], [leader]],
  );
});

test("after a minute, a source that was slow is asked like any other", () => {
  const fetcher = newFetcher();
  fetcher.poll([named], 0);
  fetcher.close(leader, { isUseful: false, isLarge: true }, 3000);
  assert.deepEqual(fetcher.poll([{ ...named, digest: Digest("2".repeat(64)) }], 63_000), [leader]);
});
