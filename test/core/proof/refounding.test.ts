// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import { splitWrites } from "../../../src/app/host/store/epochs/split-writes.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { encodeLeaf, encodeState, stateKeys } from "../../../src/core/mirror/index.ts";
import { encodeConviction } from "../../../src/core/mirror/records.ts";
import {
  addRefoundingSignatures,
  isAliveAfter,
  readRefounding,
  signRefounding,
} from "../../../src/core/proof/index.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import {
  anna,
  ben,
  cleo,
  lost,
  member,
  requestOf,
  stranger,
  verifier,
} from "../../support/mirror/lost-network.ts";

function founded(network: Network, wire: Uint8Array): Network {
  const said = readRefounding({ network, verifier }, wire);
  assert.ok(said.ok, said.ok ? "" : said.error.detail);
  return said.value.network ?? assert.fail("enough administrators signed");
}

describe("only administrators can refound a network", () => {
  test("a refounding needs the threshold of administrators, and strangers do not count", () => {
    const { network, document } = lost();
    const one = signRefounding(document, [anna, stranger]);
    const said = readRefounding({ network, verifier }, one);
    assert.ok(said.ok);
    assert.deepEqual([said.value.signers, said.value.network], [[anna.publicKey], undefined]);
    const two = addRefoundingSignatures(one, [cleo]);
    assert.ok(two.ok);
    assert.equal(founded(network, two.value).epoch, 1);
    const none = readRefounding({ network, verifier }, signRefounding(document, [stranger]));
    assert.ok(!none.ok && none.error.code === "NOT_ADMINISTRATOR");
  });

  test("a refounding needs signatures by the keys of new writers", () => {
    const { network, document } = lost();
    const wire = signRefounding({ ...document, joining: document.joining.slice(1) }, [anna, ben]);
    const said = readRefounding({ network, verifier }, wire);
    assert.ok(!said.ok && said.error.code === "NOT_POSSESSED");
  });

  test("repeated join requests cost no further signature checks", () => {
    const { network, document } = lost();
    const first = document.joining[0] ?? assert.fail();
    const wrong = { ...requestOf(network, 9), member: first.member };
    const checksFor = (copies: number): number => {
      let checks = 0;
      const counting: typeof verifier = {
        verify: (...args) => ++checks > 0 && verifier.verify(...args),
      };
      const joining = [...Array(copies).fill(wrong), ...document.joining];
      readRefounding(
        { network, verifier: counting },
        signRefounding({ ...document, joining }, [anna]),
      );
      return checks;
    };
    assert.equal(checksFor(50), checksFor(1));
  });

  test("a refounding from a commit that is not in the certified log is refused", () => {
    const { network, document } = lost();
    const leaf = encodeLeaf({
      kind: "commit",
      index: 3,
      digest: sha256(Buffer.from("three")),
      tsMs: 5,
    });
    const said = readRefounding(
      { network, verifier },
      signRefounding({ ...document, leaf }, [anna, ben]),
    );
    assert.ok(!said.ok && said.error.code === "WRONG_PROOF");
  });

  test("a committee that certified a later checkpoint is not lost", () => {
    const { network, log, document } = lost();
    const next = founded(network, signRefounding(document, [anna, ben]));
    assert.equal(isAliveAfter(next, document.note, verifier), false);
    log.add(Buffer.from("more"));
    assert.equal(isAliveAfter(next, log.note(), verifier), true);
    assert.equal(
      isAliveAfter(network, log.note(), verifier),
      false,
      "this network was not refounded",
    );
  });

  test("convictions before the checkpoint stay, and later ones are dropped", () => {
    const { network, log, document } = lost();
    const next = founded(network, signRefounding(document, [anna, ben]));
    const store = new SimStateStore((work) => queueMicrotask(work));
    const state = { ...initialState(network), log: log.frontier };
    const conviction = {
      count: 1,
      evidence: network.group,
      misbehaviourCode: 1,
      tsMs: 5,
      pardon: "",
    };
    const [early, late] = [1, 2].map((i) => stateKeys.conviction(member(i).nodeKey)) as [
      string,
      string,
    ];
    store.write([
      [stateKeys.certifiedState, encodeState(state)],
      [early, encodeConviction({ ...conviction, leaf: 1 })],
      [late, encodeConviction({ ...conviction, leaf: 2 })],
    ]);
    const gone = splitWrites(store, next).flatMap(([key, value]) => (value ? [] : [key]));
    assert.deepEqual([gone.includes(early), gone.includes(late)], [false, true]);
  });

  test("a split keeps no evidence or later records, which its members may know to different extents", () => {
    const { network, log, document } = lost();
    const next = founded(network, signRefounding(document, [anna, ben]));
    const at = { ...next.parent?.at, refounded: undefined };
    const group = { ...next, epoch: 0, parent: { ...next.parent, at } } as never;
    const keys = [
      stateKeys.evidence(network.group),
      stateKeys.offence(network.group),
      stateKeys.appended(1),
    ];
    const goneAt = (protocol: number): boolean[] => {
      const store = new SimStateStore((work) => queueMicrotask(work));
      const state = encodeState({ ...initialState(network), log: log.frontier, protocol });
      store.write(
        [[stateKeys.certifiedState, state]],
        keys.map((key) => [key, new Uint8Array(1)]),
      );
      const writes = new Map(splitWrites(store, group));
      return keys.map((key) => writes.has(key));
    };
    assert.deepEqual([...goneAt(4), ...goneAt(5)], [false, false, false, true, true, true]);
  });

  test("a committee that certified nothing can be replaced too, from where it began", () => {
    const { network, document } = lost();
    const next = founded(network, signRefounding(document, [anna, ben]));
    const again = {
      ...document,
      epoch: 1,
      configuration: {
        ...document.configuration,
        epoch: 2,
        members: [4, 5, 6, 7].map((i) => member(i)),
      },
      joining: [requestOf(network, 7)],
      timeMs: document.timeMs + 1,
    };
    const third = founded(next, signRefounding(again, [ben, cleo]));
    assert.deepEqual([third.epoch, third.parent?.at.size], [2, 2]);
    // Another host has the same checkpoint with other cosignatures.
    const parent = next.parent ?? assert.fail();
    const elsewhere = { ...next, parent: { ...parent, at: { ...parent.at, note: "its own" } } };
    assert.equal(founded(elsewhere, signRefounding(again, [ben, cleo])).epoch, 2);
  });
});
