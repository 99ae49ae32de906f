// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { DueGroups } from "../../../src/app/host/signing/due-groups.ts";

const paths = Array.from({ length: 3000 }, (_, i) => `file-${i}`);

function filled(most: number): DueGroups<string> {
  const due = new DueGroups<string>(most);
  for (const path of paths) if (due.accepts(path)) due.add(path, [path]);
  return due;
}

test("files that lack signatures are kept up to a limit: all of the first groups", () => {
  const due = filled(100);
  const kept = [...due.groups.values()].flat();
  assert.ok(kept.length > 0 && kept.length <= 100, `${kept.length} files`);
  const first = paths.filter((path) => DueGroups.groupOf(path) <= due.lastGroup);
  assert.deepEqual(kept.toSorted(), first.toSorted());
});

test("all files are kept if they fit, and one group always", () => {
  assert.equal([...filled(paths.length).groups.values()].flat().length, paths.length);
  const one = new DueGroups<string>(1);
  one.add("a", ["a", "b", "c"]);
  assert.deepEqual([...one.groups.values()], [["a", "b", "c"]]);
});
