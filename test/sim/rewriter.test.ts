// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { Rewriter } from "../../sim/adversaries/rewrite.ts";
import { decodeMessage, faultKinds, planOf, runPlan } from "../../sim/index.ts";
import { forgedSignature } from "../../sim/kernel/crypto.ts";
import { equalBytes, Prng } from "../../src/core/base/index.ts";
import { blockFromWire } from "../../src/core/dag/index.ts";

/** The frames of a short run without faults. */
async function framesOf(consensus: "dag" | "pbft" | "collector"): Promise<Uint8Array[]> {
  const plan = planOf(1, { consensus, n: 4, cheats: 0, off: faultKinds, stormMs: 1000 });
  const frames: Uint8Array[] = [];
  await runPlan({ ...plan, everyMs: 200 }, ({ links }) => {
    links.onFrame = ({ frame }) => void frames.push(frame);
  });
  return frames;
}

for (const consensus of ["dag", "pbft", "collector"] as const)
  test(`the rewriter sees the fields of every large frame of ${consensus}`, async () => {
    const rewriter = new Rewriter(new Prng(1));
    const frames = (await framesOf(consensus)).filter(({ length }) => length > 64);
    assert.ok(frames.length > 100);
    // Of bytes that it cannot decode, it only flips a bit.
    const isResized = (frame: Uint8Array): boolean =>
      Array.from({ length: 1000 }).some(() => rewriter.rewrite(frame, []).length !== frame.length);
    assert.ok(frames.every(isResized));
  });

function decodedBlock(frame: Uint8Array) {
  const message = decodeMessage(frame);
  if (!message.ok || message.value.type !== "block") return undefined;
  const block = blockFromWire(message.value.wire);
  return block.ok ? block.value : undefined;
}

test("the rewriter alters each field of a block, keeps the block well-formed, and signs it", async () => {
  const frames = (await framesOf("dag")).filter((frame) => decodedBlock(frame)?.segments.length);
  const rewriter = new Rewriter(new Prng(1));
  const altered = new Set<string>();
  for (let i = 0; i < 2000; i++) {
    const frame = frames[i % frames.length] ?? assert.fail();
    const [old = assert.fail(), next] = [frame, rewriter.rewrite(frame, [5])].map(decodedBlock);
    if (next === undefined || !equalBytes(next.signed.signature, forgedSignature)) continue;
    for (const [name, value] of Object.entries(old.header))
      if (!isDeepStrictEqual(value, Reflect.get(next.header, name))) altered.add(name);
  }
  const fields = "author commitVotes epoch group parents payload round tsMs";
  assert.equal([...altered].sort().join(" "), fields);
});
