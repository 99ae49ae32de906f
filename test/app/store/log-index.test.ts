import assert from "node:assert/strict";
import { test } from "node:test";
import { LogIndex } from "../../../src/app/host/store/log/log-index.ts";

test("a restart reads from the first record of a name, also if the name is logged again", () => {
  const index = new LogIndex({} as never);
  const at = (offset: number) => ({ segment: 0, offset });
  const record = (digest: string) => ({ name: { place: 1, digest: digest.repeat(64) } }) as never;
  for (const [offset, digest] of ["a", "b", "a"].entries()) index.add(record(digest), at(offset));
  assert.deepEqual(index.replayFrom(at(3)), at(0));
});
