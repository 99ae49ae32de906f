// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { decodeMessage, encodeMessage } from "../../../sim/index.ts";
import { fuzz, plainMessages } from "../../support/consensus/wire-fuzz.ts";
import { draws } from "../../support/scope.ts";

const file = new URL("../../../../test/campaign/wire-corpus.json", import.meta.url);
const corpus = (JSON.parse(readFileSync(file, "utf8")) as string[]).map((hex) =>
  Buffer.from(hex, "hex"),
);
/** Takes some seconds. `npm run fuzz` runs for as long as it is told to. */
const frames = draws(200, 3000, 8000);

test("the fuzzer starts with every kind of message", () => {
  const types = plainMessages().map((message) => {
    const read = decodeMessage(encodeMessage(message));
    assert.ok(read.ok, `${message.type} reads`);
    return read.value.type;
  });
  assert.equal(new Set(types).size, 20);
});

test(`${frames} mutated frames break no assertion or bound, and rounds continue`, () => {
  const { found, corpus: reached } = fuzz({ seed: 1, corpus, isOver: (done) => done >= frames });
  assert.equal(found?.why, undefined);
  assert.ok(reached.length > corpus.length + 20, "the fuzzer finds new behaviour");
});
