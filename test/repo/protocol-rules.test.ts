// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { introducedIn } from "../support/protocol-rules.ts";

/** `docs/operating/upgrade.md` summarises the earlier versions. */
const firstListed = 5;

test("docs/spec/protocol-versions.md has one row for each rule, under its version, with a before and an after", () => {
  const page = new URL("../../../docs/spec/protocol-versions.md", import.meta.url);
  const sections = readFileSync(page, "utf8")
    .split(/^## Version /m)
    .slice(1);
  const listed = sections.flatMap((section) =>
    [...section.matchAll(/^\| `(\w+)` \|(.*)$/gm)].map(([, rule, cells = ""]) => {
      assert.match(cells, /^( [A-Z[][^|]+\. \|){2}$/, `${rule} has two cells of sentences`);
      return `${Number.parseInt(section, 10)} ${rule}`;
    }),
  );
  const rules = [...introducedIn()].filter(([, version]) => version >= firstListed);
  assert.deepEqual(listed.sort(), rules.map(([rule, version]) => `${version} ${rule}`).sort());
});
