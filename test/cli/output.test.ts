// Tier: quick
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

test("a streamed document is the same text as one that is printed at once", () => {
  const list = Array.from({ length: 5000 }, (_, i) => ({ kind: "A", path: `a/${i}` }));
  const plain = { text: "abc", absent: undefined, none: null, array: [{ a: [1] }] };
  const script = `
    import { printJsonStream } from "${new URL("../../src/cli/lib/output.js", import.meta.url)}";
    const list = Array.from({ length: 5000 }, (_, i) => ({ kind: "A", path: "a/" + i }));
    const later = (async function* () { yield* list; })();
    const plain = { text: "abc", absent: undefined, none: null, array: [{ a: [1] }] };
    await printJsonStream({ now: list.values(), ...plain, later, empty: [].values() });`;
  assert.equal(
    execFileSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" }),
    `${JSON.stringify({ now: list, ...plain, later: list, empty: [] }, null, 2)}\n`,
  );
});
