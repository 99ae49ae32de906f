// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, limits, type PublicKey } from "../../../src/core/base/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { onEvidence, readConviction } from "../../../src/core/mirror/governance/convictions.ts";
import { stateKeys } from "../../../src/core/mirror/index.ts";
import { encodeConviction } from "../../../src/core/mirror/records.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const keyOf = (reader: string) => sha256Text(reader) as string as PublicKey;
const textOf = (wire: Uint8Array) => Buffer.from(wire).toString();

/** Executes proofs of the form "READER OFFENCE", all of which are true. */
function replica() {
  const data = new Map<string, Uint8Array | undefined>();
  let state = { ...initialState(castOf().network), protocol: 5 };
  const get = (key: string) => data.get(key);
  const evidenceVerifier = {
    idOf: (wire: Uint8Array) => sha256Text(textOf(wire)),
    judge: (wire: Uint8Array) => {
      const offence = textOf(wire);
      const culprit = keyOf(offence.split(" ")[0] ?? "");
      return {
        ok: true,
        value: { culprit, offence, id: sha256Text(offence), misbehaviourCode: 0 },
      };
    },
  };
  const report = (proof: string, by: number): boolean => {
    const context = { state, get, evidenceVerifier };
    const effect = onEvidence(Buffer.from(proof), Author(by), context as never);
    if (effect.kind !== "taken") return false;
    state = effect.state;
    for (const [key, value] of effect.writes?.(0) ?? []) data.set(key, value);
    return true;
  };
  const fillRing = (by: number): void => {
    for (let i = 0; i < limits.readerProofsPerWriterMax; i++) report(`invented${i} a`, by);
  };
  return {
    endEpoch: () => {
      state = { ...state, readerProofs: new Map() };
    },
    data,
    report,
    fillRing,
    recordOf: (reader: string) => readConviction(keyOf(reader), { get }),
  };
}

test("a writer cannot evict a conviction that another one reported, by a second proof", () => {
  const { report, fillRing, recordOf } = replica();
  assert.ok(report("reader a", 1));
  report("reader b", 3);
  fillRing(3);
  assert.equal(recordOf("reader")?.pardon, "");
});

test("a pardoned proof stays pardoned when its slot is used again", () => {
  const { data, report, fillRing, recordOf } = replica();
  report("reader a", 1);
  const record = recordOf("reader");
  assert.ok(record);
  data.set(
    stateKeys.conviction(keyOf("reader")),
    encodeConviction({ ...record, count: 0, pardon: "a bug" }),
  );
  fillRing(1);
  assert.deepEqual([report("reader a", 1), report("reader b", 1)], [false, true]);
});

test("a new epoch uses the free slots first", () => {
  const { report, endEpoch, recordOf } = replica();
  report("reader a", 1);
  endEpoch();
  assert.ok(report("invented a", 1));
  assert.ok(recordOf("reader"));
});
