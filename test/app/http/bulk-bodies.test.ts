// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { readFrames } from "../../../src/app/shared/http/index.ts";
import { bigEndian } from "../../../src/core/base/index.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";

async function framesOf(body: Uint8Array, pieceBytes: number): Promise<Buffer[]> {
  const frames: Buffer[] = [];
  for await (const frame of readFrames(inPieces(body, pieceBytes), 20)) frames.push(frame);
  return frames;
}

const framed = (bytes: Uint8Array): Buffer => Buffer.concat([bigEndian(bytes.length, 4), bytes]);

test("records are the same however their body is cut, and a body must end with one", () =>
  fc.assert(
    fc.property(
      fc.array(fc.uint8Array({ maxLength: 20 }), { minLength: 1 }),
      fc.integer({ min: 1, max: 60 }),
      async (records, pieceBytes) => {
        const body = Buffer.concat(records.map(framed));
        const wanted = records.map((one) => Buffer.from(one));
        assert.deepEqual(await framesOf(body, pieceBytes), wanted);
        for (const wrong of [body.subarray(0, -1), bigEndian(1, 4), framed(Buffer.alloc(21))])
          await assert.rejects(framesOf(wrong, pieceBytes), { code: "MALFORMED" });
      },
    ),
  ));
