// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { FixedTimeout } from "../../../src/core/opinion/detector.ts";

const strict = { suspectAfterMs: 1000, deadAfterMs: 30_000 };

test("a host that repeats an old block is still late", () => {
  const detector = new FixedTimeout(strict, 0);
  detector.observe({ type: "link", isUp: true }, 0);
  detector.observe({ type: "block", round: 1 }, 0);
  detector.observe({ type: "round", round: 90 }, 10);
  for (let atMs = 500; atMs <= 5000; atMs += 500)
    detector.observe({ type: "block", round: 1 }, atMs);
  assert.equal(detector.judge(5000).opinion, "suspected");
});

test("a host whose blocks arrive is ok, although a probe went unanswered", () => {
  const detector = new FixedTimeout(strict, 0);
  detector.observe({ type: "link", isUp: true }, 0);
  for (let round = 2; round < 1000; round++) {
    detector.observe({ type: "round", round: round + 1 }, round * 100);
    if (round === 5) detector.observe({ type: "unanswered" }, round * 100);
    detector.observe({ type: "block", round }, round * 100 + 5);
    assert.equal(detector.judge(round * 100 + 6).opinion, "ok", `round ${round}`);
  }
});
