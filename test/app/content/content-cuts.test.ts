// Tier: quick
import assert from "node:assert/strict";
import { createCipheriv } from "node:crypto";
import { Readable } from "node:stream";
import { test } from "node:test";
import {
  copiesMax,
  copiesTextMax,
  decodeCopies,
  encodeCopies,
} from "../../../src/app/shared/api/index.ts";
import { runInSlices } from "../../../src/app/shared/async/index.ts";
import { cutContent } from "../../../src/app/shared/chunk-sums/index.ts";
import { findCopies, renamedBases, totalLength } from "../../../src/app/shared/delta/index.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import type { Change } from "../../../src/core/mirror/index.ts";

const MiB = 1024 * 1024;
const old = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16)).update(
  Buffer.alloc(3 * MiB),
);
const cut = (...pieces: Buffer[]) => cutContent(Readable.from(pieces), 13);

test("cuts do not depend on how the content arrives", async () => {
  const cuts = await cut(old);
  assert.equal(totalLength(cuts), old.length);
  assert.deepEqual(
    await cut(old.subarray(0, 7), old.subarray(7, MiB + 1), old.subarray(MiB + 1)),
    cuts,
  );
});

test("moved ranges and runs of zeros are copied, up to the size of the base", async () => {
  const [a, b, zeros] = [old.subarray(0, MiB), old.subarray(MiB), Buffer.alloc(MiB)];
  const [base, next] = [Buffer.concat([a, zeros, b]), Buffer.concat([b, zeros, a])];
  const copies = await runInSlices(findCopies(await cut(next), await cut(base)));
  assert.ok(copies.length <= 4 && totalLength(copies) > next.length - 200_000);
  for (const { at, baseAt, length } of copies)
    assert.ok(next.subarray(at, at + length).equals(base.subarray(baseAt, baseAt + length)));
  assert.deepEqual(decodeCopies(encodeCopies(copies)), copies);
  assert.equal(
    totalLength(await runInSlices(findCopies(await cut(a, a, a), await cut(a)))),
    a.length,
  );
});

test("copies that are malformed, empty, out of range or too many are refused", () => {
  const copy = (at: number, length: number, baseAt = at) => ({ at, baseAt, length });
  const many = Array.from({ length: copiesMax + 1 }, (_, i) => copy(i, 1));
  for (const copies of [[], [copy(0, 0)], [copy(0, 1, -1)], [copy(2 ** 47, 1, 0)], many])
    assert.equal(decodeCopies(encodeCopies(copies)), undefined);
  const huge = [...Array<number>(200).fill(128), 0];
  for (const bytes of [
    [0, 0],
    [0, 0, 1, 128],
    [...huge, 0, 1],
    [0, ...huge, 1],
    [0, 0, ...huge],
  ])
    assert.equal(decodeCopies(Buffer.from(bytes).toString("base64url")), undefined);
});

test("the copies of a shuffled blob fit into a URL", async () => {
  const base = Array.from({ length: 2000 }, (_, sum) => ({ length: 2 ** 20, sum }));
  const shuffled = base.map(({ length, sum }) => ({ length, sum: (sum * 777) % base.length }));
  const copies = await runInSlices(findCopies(shuffled, base));
  assert.ok(copies.length > 500 && encodeCopies(copies).length <= copiesTextMax);
  assert.deepEqual(decodeCopies(encodeCopies(copies)), copies);
});

test("the base of a new path is its predecessor, or the only removed file of that shape", () => {
  const baseOf = (path: string, kept: string[], removed: string[] = [], size = 4 * MiB) => {
    const leaf = { kind: "file", digest: "new", size };
    const changes = [{ path, leaf }, ...removed.map((gone) => ({ path: gone }))] as Change[];
    const before = (at: string) => [...kept, ...removed].find((other) => other === at) as Digest;
    return renamedBases(changes, before).get("new" as Digest);
  };
  assert.equal(baseOf("a-1.3.iso", ["a-0.3.iso", "a-1.2.iso"]), "a-1.2.iso");
  assert.equal(baseOf("a-10-x86", ["a-9-x86"]), "a-9-x86");
  assert.equal(baseOf("a-10", ["a-09"]), "a-09");
  assert.equal(baseOf("a-2.0", [], ["a-1.7", "b-1.7"]), "a-1.7");
  assert.equal(baseOf("a-2.0", [], ["a-1.7", "a-1.6"]), undefined);
  assert.equal(baseOf("a-2", ["a-1"], [], MiB), undefined);
});
