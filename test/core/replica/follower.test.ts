// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, World } from "../../../sim/index.ts";
import { cosign, leaseOf, writeNote } from "../../../src/core/crypto/index.ts";
import type { DueRecord } from "../../../src/core/mirror/index.ts";
import {
  type FollowerEffect,
  FollowerHost,
  initialState,
} from "../../../src/core/replica/index.ts";

const { network, signatures } = new World(planOf(1, { n: 4 }));
const own = Buffer.alloc(32, 1);
const size = 5;

/** A reader at `commit`. Its log has five leaves and the root `own`. A checkpoint is due since commit 7. */
function reader(commit: number, follows = network, more = {}): FollowerHost {
  const first = initialState(network);
  const state = {
    ...first,
    commit: { ...first.commit, index: commit },
    log: { size, hashes: [own, own] },
  };
  return new FollowerHost({
    ...more,
    network: follows,
    verifier: signatures.verifier,
    view: { get: () => undefined, changes: () => undefined },
    recovery: {
      records: [],
      state,
      due: { size, root: own, height: 0, commit: 7 } as unknown as DueRecord,
      guard: { signedUpTo: 0, checkpoint: { size: 0, root: own } },
      maySign: false,
    },
  });
}

function noteOf(root: Uint8Array, writers: readonly number[], at = size): string {
  const checkpoint = { origin: network.origin, epoch: 0, size: at, root };
  const lines = writers.map((author) => {
    const name = network.cosigners[author]?.name ?? "";
    return cosign(checkpoint, { name, signer: signatures.signer(`w${author} cosign`), timeS: 9 });
  });
  return writeNote(checkpoint, lines, network.cosigners);
}

const nothing = { commits: [], voters: [] };

/** Delivers an answer with only a note. Returns the effects, and the fault that the source is blamed for. */
function deliver(
  host: FollowerHost,
  note: string,
): { readonly effects: readonly FollowerEffect[]; readonly fault: string | undefined } {
  const { effects } = host.step({ type: "commits", source: "s", range: nothing, note });
  const taken = effects.find((effect) => effect.type === "commits-processed");
  const isEnd = effects.some(({ type }) => type === "violation");
  const others = effects.filter(({ type }) => type !== "commits-processed");
  return { effects: others, fault: isEnd ? "STATE_DIVERGED" : taken?.fault?.code };
}

const outcomeOf = (note: string, commit = 7): string => {
  const { effects, fault } = deliver(reader(commit), note);
  return fault ?? effects.map(({ type }) => type).join();
};

test("a reader certifies a root only if a quorum cosigned it and it computed the same one", () => {
  assert.equal(outcomeOf(noteOf(own, [0, 1, 2])), "state,certified", "the state there is stored");
  assert.equal(outcomeOf(noteOf(own, [0, 1])), "NO_QUORUM");
  assert.equal(outcomeOf(noteOf(own, [0, 1, 1])), "NO_QUORUM");
  assert.equal(outcomeOf(noteOf(Buffer.alloc(32, 2), [0, 1, 2])), "STATE_DIVERGED");
});

test("an answer is accepted, is the source's fault, or proves that this reader diverged", () => {
  const taken = (note: string | undefined): unknown[] => {
    const { effects } = reader(7).step({ type: "commits", source: "s", range: nothing, note });
    return effects.map((effect) =>
      effect.type === "commits-processed" ? [effect.source, effect.fault?.code] : effect.type,
    );
  };
  assert.deepEqual(taken(undefined), [["s", undefined]]);
  assert.deepEqual(taken(noteOf(own, [0, 1, 2])), ["state", "certified", ["s", undefined]]);
  assert.deepEqual(taken(noteOf(own, [0, 1])), [["s", "NO_QUORUM"]]);
  assert.deepEqual(taken(noteOf(Buffer.alloc(32, 2), [0, 1, 2])), ["violation"]);
});

test("a source that still has the last checkpoint of the epoch before is not blamed", () => {
  const next = { ...network, epoch: 1, parent: { network } } as typeof network;
  const said = (writers: readonly number[]) => deliver(reader(7, next), noteOf(own, writers));
  assert.deepEqual(said([0, 1, 2]), { effects: [], fault: undefined });
  assert.equal(said([0, 1]).fault, "OTHER_EPOCH");
});

test("a reader passes on only the verified lines of a note", () => {
  const good = noteOf(own, [0, 1, 2]);
  const [, , , , line = ""] = good.split("\n");
  const blob = Buffer.from(line.split(" ").at(-1) ?? "", "base64");
  // A known key with a false signature, dated far ahead. A reader that counted it would request no newer lease.
  const later = Buffer.from(blob);
  later.writeUIntBE(2 ** 40, 6, 6);
  const name = network.cosigners[0]?.name ?? "";
  const bent = `${good}— stranger ${blob.toString("base64")}\n— ${name} ${later.toString("base64")}\n${line}\n`;
  const said = deliver(reader(7), bent);
  assert.equal(said.fault, undefined);
  const certified = said.effects.find(({ type }) => type === "certified");
  assert.ok(certified?.type === "certified");
  assert.equal(certified.note, good);
  assert.equal(leaseOf(certified.note, network.quorum), 9);
});

test("a reader keeps the nearest checkpoint for comparison while newer ones arrive", () => {
  const host = reader(7);
  const sizes: (number | undefined)[] = [];
  for (const later of [size + 3, size + 6, size + 9]) {
    assert.equal(deliver(host, noteOf(own, [0, 1, 2], later)).fault, undefined);
    sizes.push(host.waiting?.size);
  }
  assert.deepEqual(
    sizes,
    [size + 3, size + 6, size + 9],
    "the newest checkpoint is not requested again",
  );
  assert.deepEqual(host.awaited, [size + 3, size + 9]);
});

test("checkpoints beyond the end of its epoch do not keep a reader from awaiting that end", () => {
  const host = reader(7, network, { until: { size: size + 3, commit: { index: 9 } } });
  for (const later of [size + 6, size + 3, size + 9])
    assert.equal(deliver(host, noteOf(own, [0, 1, 2], later)).fault, undefined);
  assert.deepEqual(host.awaited, [size + 3]);
});

test("a state that empty commits moved past the checkpoint is not stored for it", () => {
  assert.equal(outcomeOf(noteOf(own, [0, 1, 2]), 9), "certified");
});
