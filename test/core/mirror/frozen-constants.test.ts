// Tier: ci
// Hosts with different values would diverge, so a change needs a versioned rule.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { defined } from "../../../src/core/base/index.ts";
import { constantsFileOf, constantsOf } from "../../support/frozen/constants.ts";
import { releases } from "../../support/frozen/releases.ts";

const root = fileURLToPath(new URL("../../../../", import.meta.url));

test("the constants of execution and the names of snapshots are those of the newest release", async () => {
  const release = defined(releases.at(-1), "a release");
  const released = JSON.parse(readFileSync(constantsFileOf(release.name), "utf8"));
  const current = await constantsOf(root, release.protocol);
  const changed = Object.keys(released).filter((name) => current[name] !== released[name]);
  assert.deepEqual(
    changed.map((name) => `${name}: ${current[name]} instead of ${released[name]}`),
    [],
    "Edit the file in test/frozen only for a constant that has moved, or that cannot affect the state.",
  );
});
