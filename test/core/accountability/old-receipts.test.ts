import assert from "node:assert/strict";
import { test } from "node:test";
import {
  encodeEvidence,
  judge,
  judgeForOrder,
  judgeOrdered,
  wrongVerdict,
} from "../../../src/core/accountability/index.ts";
import type { Result } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { readNote } from "../../../src/core/crypto/index.ts";
import { misbehaviours } from "../../support/mirror/evidence-cases.ts";
import { castOf, served } from "../../support/mirror/evidence-cast.ts";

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

test("an upgraded network orders only receipts with the new tag, which older versions refuse", () => {
  assert.ok(lie.kind === "wrong-answer");
  const receipt = served(cast, { ...lie.receipt.claim, isV2: true });
  const wires = [lie, { ...lie, receipt }].map((one) => encodeEvidence(network, one));
  const codes = (first: number, protocol: number): readonly string[] => {
    const of = { ...network, genesis: { ...network.genesis, protocol: first } };
    return wires.map((wire) => codeOf(judgeForOrder(wire, at(protocol, of as Network))));
  };
  assert.deepEqual(codes(4, 4), ["ok", "NOT_PROVEN"]);
  assert.deepEqual(codes(4, 5), ["NOT_ORDERABLE", "ok"]);
  assert.deepEqual(codes(5, 5), ["ok", "ok"]);
});

test("no version orders a receipt whose state only an ended committee vouches for", () => {
  assert.ok(lie.kind === "wrong-answer");
  const receipt = served(cast, { ...lie.receipt.claim, isV2: true });
  const note = readNote(lie.proof.note);
  assert.ok(note.ok);
  const { size, root } = note.value.checkpoint;
  const codes = (end: { size: number; root: Uint8Array }): readonly string[] => {
    const later = {
      ...network,
      epoch: 1,
      parent: { network, at: { ...end, note: "" } },
    } as Network;
    return [
      judgeForOrder(encodeEvidence(network, lie), at(4, later)),
      judgeOrdered(encodeEvidence(network, { ...lie, receipt }), at(5, later)),
    ].map(codeOf);
  };
  assert.deepEqual(codes({ size, root }), ["ok", "ok"], "the last checkpoint of its epoch");
  assert.deepEqual(codes({ size: size + 1, root }), ["NOT_ORDERABLE", "NOT_ORDERABLE"]);
  assert.deepEqual(codes({ size, root: new Uint8Array(32) }), ["NOT_ORDERABLE", "NOT_ORDERABLE"]);
});
