// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodeEvidence,
  judge,
  judgeForOrder,
  judgeOrdered,
  restsOnFormerWriters,
  stateTag,
  wrongVerdict,
} from "../../../src/core/accountability/index.ts";
import type { Digest, Result } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { successorOf } from "../../../src/core/committee/index.ts";
import { readNote } from "../../../src/core/crypto/index.ts";
import { decodeStateBody } from "../../../src/core/mirror/index.ts";
import type { StateProof } from "../../../src/core/proof/index.ts";
import { misbehaviours } from "../../support/mirror/evidence-cases.ts";
import { castOf, digestOf, published, served } from "../../support/mirror/evidence-cast.ts";

const cast = castOf();
const { network, verifier } = cast;
const lie = misbehaviours["wrong-answer"](cast);
const codeOf = (result: Result<unknown>): string => (result.ok ? "ok" : result.error.code);
const at = (protocol: number, of = network) => ({
  network: of,
  verifier,
  ordered: { protocol, tsMs: 0 },
});

test("a receipt for a path that could hit another one's cached response convicts nobody", () => {
  assert.ok(lie.kind === "wrong-answer");
  const receipt = served(cast, { path: "/alpha/x%20/alpha/a%20file" });
  const wire = encodeEvidence(network, { ...lie, receipt });
  const results = [judge(wire, at(4)), judgeForOrder(wire, at(4)), judge(wire, at(5))];
  assert.deepEqual(results.map(codeOf), ["ok", "NOT_ORDERABLE", "NOT_PROVEN"]);
  assert.equal(wrongVerdict(wire, cast)?.culprit, receipt.claim.key);
});

/** Evidence of the same lie by a host whose receipt names this state. */
function naming(trees: Digest | undefined, change = (same: StateProof) => same): Uint8Array {
  assert.ok(lie.kind === "wrong-answer");
  const receipt = served(cast, { ...lie.receipt.claim, ...stateTag({ trees }) });
  return encodeEvidence(network, { ...lie, receipt, proof: change(lie.proof) });
}
const state = decodeStateBody(published(cast).body);
assert.ok(state.ok);
const { trees } = state.value;

test("version 5 orders only receipts that name their state, which older versions refuse", () => {
  const wires = [encodeEvidence(network, lie), naming(trees)];
  const codes = (check: typeof judgeOrdered, protocol: number): readonly string[] =>
    wires.map((wire) => codeOf(check(wire, at(protocol))));
  for (const check of [judgeForOrder, judgeOrdered]) {
    assert.deepEqual(codes(check, 4), ["ok", "NOT_PROVEN"]);
    assert.deepEqual(codes(check, 5), ["NOT_ORDERABLE", "ok"]);
  }
});

test("a host that was led to another history is not convicted by the certified one", () => {
  for (const other of [digestOf("a fork"), undefined])
    assert.equal(codeOf(judge(naming(other), cast)), "NOT_PROVEN");
});

test("no version orders a receipt whose state only an ended committee vouches for", () => {
  const note = readNote(published(cast).note);
  assert.ok(note.ok);
  const { size, root } = note.value.checkpoint;
  const code = (end: { size: number; root: Uint8Array }): string => {
    const parent = { network, at: { ...end, note: "" } };
    const later = { ...network, epoch: 1, parent } as Network;
    const old = codeOf(judgeForOrder(encodeEvidence(network, lie), at(4, later)));
    assert.equal(codeOf(judgeOrdered(naming(trees), at(5, later))), old);
    return old;
  };
  assert.equal(code({ size, root }), "ok", "the last checkpoint of its epoch");
  assert.equal(code({ size: size + 1, root }), "NOT_ORDERABLE");
  assert.equal(code({ size, root: new Uint8Array(32) }), "NOT_ORDERABLE");
});

test("evidence has no room for other content, and padding costs no signature check", () => {
  assert.ok(lie.kind === "wrong-answer");
  const paddings: readonly ((proof: StateProof) => StateProof)[] = [
    (proof) => ({ ...proof, nodes: [...proof.nodes, Buffer.from("a file")] }),
    (proof) => ({ ...proof, nodes: [...proof.nodes, ...proof.nodes] }),
    (proof) => ({ ...proof, note: `${proof.note}— somebody ${btoa("a file")}\n` }),
    (proof) => ({ ...proof, note: `${proof.note}${proof.note.split("\n").at(-2)}\n` }),
  ];
  const verify = (): never => assert.fail("verified a signature");
  const idle = { verifier: { ...verifier, verify } };
  for (const pad of paddings) {
    const old = encodeEvidence(network, { ...lie, proof: pad(lie.proof) });
    assert.equal(codeOf(judgeOrdered(old, at(4))), "ok", "as release 0.3.0 executes it");
    assert.equal(codeOf(judgeForOrder(old, { ...at(4), ...idle })), "NOT_ORDERABLE");
    assert.equal(codeOf(judgeOrdered(naming(trees, pad), { ...at(5), ...idle })), "NOT_ORDERABLE");
  }
});

test("version 5 orders an invalid block only while its author is a writer", () => {
  const wire = encodeEvidence(network, misbehaviours["invalid-block"](cast));
  const later = { ...network, epoch: 1, writers: [], parent: { network, at: {} } } as never;
  const results = [at(5), at(4, later), at(5, later)].map((context) => judgeOrdered(wire, context));
  assert.deepEqual(results.map(codeOf), ["ok", "ok", "NOT_ORDERABLE"]);
});

test("after the first epoch an invalid header convicts nobody, since a rival committee may accept it", () => {
  const configuration = { ...network.configuration, epoch: 1 };
  const commit = { index: 1, digest: network.group };
  const end = { size: 1, root: new Uint8Array(32), note: "", commit };
  const next = successorOf(network, { configuration, at: end, tsMs: network.startMs });
  assert.ok(next.ok);
  const evidence = misbehaviours["invalid-block"]({ ...cast, network: next.value });
  const wire = encodeEvidence(next.value, evidence);
  const results = [
    judgeOrdered(wire, at(4, next.value)),
    judgeForOrder(wire, at(4, next.value)),
    judgeOrdered(wire, at(5, next.value)),
  ];
  assert.deepEqual(results.map(codeOf), ["ok", "NOT_ORDERABLE", "NOT_PROVEN"]);
});

test("clients ignore a receipt with the old tag if only former writers vouch for the state", () => {
  const later = { ...network, epoch: 1, parent: { network, at: { size: 99 } } } as never;
  const isIgnored = (wire: Uint8Array, known: Network): boolean => {
    const verdict = judge(wire, cast);
    assert.ok(verdict.ok);
    return restsOnFormerWriters(verdict.value, known);
  };
  const old = encodeEvidence(network, lie);
  const ignored = [isIgnored(old, network), isIgnored(old, later), isIgnored(naming(trees), later)];
  assert.deepEqual(ignored, [false, true, false]);
});
