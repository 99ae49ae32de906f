// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { withValidity } from "../../../src/app/shared/signatures/openpgp-text.ts";

const dated = (text: string) => withValidity({ path: "Release", text }, 1, 0);
const forever = "Fri, 01 Jan 2100 00:00:00 UTC";

for (const text of [
  "Suite: a\nSHA256:\n 00 1 Packages\n\n",
  `\nSuite: a\r\nvalid-until: ${forever}\r\n`,
  "Description: a\n Valid-Until: is mentioned here\n",
])
  test(`a Release file gets its expiry: ${JSON.stringify(text)}`, () => {
    assert.match(dated(text), /^Valid-Until: Fri, 02 Jan 1970 00:00:00 UTC/m);
  });

for (const text of [
  `Valid-Until: ${forever}\nValid-Until: ${forever}\n`,
  `Valid-Until: ${forever}\nvalid-until : ${forever}\n`,
  `Suite: a\n\nValid-Until: ${forever}\n`,
  `Suite: a\rValid-Until: ${forever}\n`,
  `Origin: x\rValid-Until: decoy\nValid-Until: ${forever}\n`,
  `Date: x\njunk\nValid-Until: decoy\nValid-Until: ${forever}\n`,
  `Date: x\nValid-Until : ${forever}\n\nValid-Until: decoy\n`,
  "\rValid-Until: x\nDate: x\n",
  `Date: ${forever}\nno colon\nValid-Until: ${forever}\n`,
])
  test(`a Release file that hides its expiry from apt is refused: ${JSON.stringify(text)}`, () => {
    assert.throws(() => dated(text), { code: "UNSIGNABLE" });
  });
