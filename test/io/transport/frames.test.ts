// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { limits, Prng } from "../../../src/core/base/index.ts";
import { FrameReader, frameHead, framed as partsOf } from "../../../src/io/transport/frames.ts";
import { cpuMs } from "../../support/cpu-time.ts";

function framed(frames: readonly Buffer[]): Buffer {
  return Buffer.concat(frames.flatMap((frame) => [frameHead(frame), frame]));
}

function readAll(stream: Buffer, cut: () => number): Buffer[] {
  const reader = new FrameReader();
  const found: Buffer[] = [];
  for (let at = 0; at < stream.length;) {
    const end = Math.min(stream.length, at + cut());
    const read = reader.push(stream.subarray(at, end));
    assert.ok("frames" in read);
    found.push(...read.frames);
    at = end;
  }
  return found;
}

describe("frames", () => {
  test("the frames do not depend on how the stream is cut", () => {
    for (let seed = 0; seed < 300; seed++) {
      const random = new Prng(seed);
      const frames = Array.from({ length: random.below(12) }, () =>
        Buffer.alloc(random.below(40), random.below(256)),
      );
      const most = 1 + random.below(60);
      const found = readAll(framed(frames), () => 1 + random.below(most));
      assert.deepEqual(found, frames, `seed ${seed}`);
    }
  });

  test("a frame above the limit is refused before its bytes are read", () => {
    const head = Buffer.alloc(4);
    head.writeUInt32BE(limits.frameBytesMax + 1, 0);
    const reader = new FrameReader();
    assert.ok("frames" in reader.push(head.subarray(0, 3)));
    assert.ok("fault" in reader.push(head.subarray(3)));
  });

  test("reading a large frame in small pieces takes linear time", () => {
    const frame = Buffer.alloc(16 * 1024 * 1024, 7);
    const begun = cpuMs();
    const found = readAll(framed([frame, frame]), () => 1400);
    assert.equal(found.length, 2);
    assert.ok(found.every((copy) => copy.equals(frame)));
    assert.ok(cpuMs() - begun < 10_000);
  });
});

test("a short frame keeps no large buffer in memory", () => {
  const reader = new FrameReader();
  const [long, short] = [Buffer.alloc(5_000_000), Buffer.from("short")];
  const read = reader.push(Buffer.concat([frameHead(long), long, frameHead(short), short]));
  assert.ok("frames" in read);
  const [first, last] = read.frames;
  assert.deepEqual([first?.length, last], [long.length, short]);
  assert.equal(last?.buffer.byteLength, short.length);
  assert.equal(partsOf(short)[0]?.buffer.byteLength, 4 + short.length);
});
