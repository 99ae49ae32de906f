// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { concatBytes, PieceList } from "../../../src/core/base/index.ts";

test("a body takes one piece for every 4096 bytes at most, however it is divided", async () => {
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(0, 1, 100, 4095, 9000), { size: "large" }), (lengths) => {
      const sent = lengths.map((length, i) => new Uint8Array(length).fill(i));
      const list = new PieceList();
      for (const piece of sent) list.push(piece);
      assert.ok(list.pieces.length <= 1 + list.length / 4096);
      assert.ok(Buffer.from(concatBytes(list.pieces)).equals(concatBytes(sent)));
    }),
  );
});
