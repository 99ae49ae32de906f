// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import { algorithms, consensusOf } from "../../../src/app/shared/genesis/index.ts";
import { judge } from "../../../src/core/accountability/index.ts";
import { fromHex } from "../../../src/core/base/index.ts";
import { encode, type Value } from "../../../src/core/codec/index.ts";
import { networkOf } from "../../../src/core/committee/index.ts";
import { member } from "../../support/mirror/committee-cast.ts";

/** Evidence of misbehaviour in the DAG (0, 1), in PBFT (16) and with a collector (18), as anybody can write it. */
const half = (byte: number): Value => [new Uint8Array(32).fill(byte), new Uint8Array(64)];
const bodies: readonly (readonly [code: number, body: Value])[] = [
  [0, [0, 0, 5, half(1), half(2)]],
  [1, [[new Uint8Array(40), new Uint8Array(64)], null]],
  [16, [0, 0, 1, 0, 5, half(1), half(2)]],
  [18, [0, 0, 1, 0, 5, half(1), half(2)]],
];

test("evidence of another algorithm's misbehaviour convicts nobody and crashes no host", () => {
  const { verifier } = createSignatures(false);
  let judged = 0;
  for (const consensus of ["dag", "pbft", "collector"] as const) {
    const genesis = {
      name: "x",
      timeMs: 1,
      ...consensusOf(4, { consensus }),
      administrators: [],
      publishers: [],
      writers: ["w0", "w1", "w2", "w3"].map((name) => member(name)),
    };
    const network = networkOf(genesis, algorithms);
    assert.ok(network.ok);
    for (const [code, body] of bodies) {
      const wire = encode([1, fromHex(network.value.group), code, body]);
      const verdict = judge(wire, { network: network.value, verifier });
      assert.equal(verdict.ok, false);
      if (!verdict.ok && verdict.error.code === "NOT_PROVEN") judged++;
    }
  }
  assert.ok(judged >= 8, "most evidence can be read, and proves nothing");
});
