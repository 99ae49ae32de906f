// Tier: quick
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { cases, staticOnlyCases } from "../../../testing/clients/index.ts";

const duties = {
  get: "print the file",
  absent: "report it as provably absent",
  refuse: "refuse",
} as const;

test("docs/spec/cases.md lists all cases of smalti conformance", () => {
  const groups = Object.entries({ ...cases, "Only with `--static`": staticOnlyCases }).map(
    ([about, group]) => {
      const rows = group.map(({ name, must }) => `| ${name} | ${duties[must]} |`);
      return `## ${about}\n\n| case | a client must |\n|---|---|\n${rows.join("\n")}\n`;
    },
  );
  const head =
    "# Cases for clients\n\n`smalti conformance COMMAND` tests a client in these situations ([write a client](client.md)). `smalti cat`, `smalti light`, `smalti/client` and `client.py` pass. With `--static`, the servers are [static mirrors](static-mirrors.md).\n";
  const page = [head, ...groups].join("\n");
  const place = new URL("../../../../docs/spec/cases.md", import.meta.url);
  if (process.env["UPDATE"] !== undefined) writeFileSync(place, page);
  assert.equal(readFileSync(place, "utf8"), page, "run again with UPDATE=1");
  const names = Object.values(cases).flatMap((group) => group.map(({ name }) => name));
  assert.equal(new Set(names).size, names.length, "each case has a name of its own");
});
