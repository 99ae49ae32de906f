// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { type AcceptedBatch, segmentOf } from "../../../src/core/consensus/index.ts";
import { cosign, writeNote } from "../../../src/core/crypto/index.ts";
import type { SizedCosignature } from "../../../src/core/replica/cosigning.ts";
import { FollowerHost, initialState } from "../../../src/core/replica/index.ts";
import { Replica } from "../../../src/core/replica/replica.ts";
import { castOf, digestOf, rootOfText } from "../../support/mirror/evidence-cast.ts";

const { network, verifier, signer } = castOf();
const view = { get: () => undefined, changes: () => undefined };
const otherRoot = rootOfText("another log");
const recovery = {
  records: [],
  state: initialState(network),
  due: undefined,
  guard: { signedUpTo: 0, checkpoint: { size: 0, root: otherRoot } },
  maySign: true,
};

const nameOf = (author: number): string => network.cosigners[author]?.name ?? "";

function cosignature(author: number, size: number, root = otherRoot): SizedCosignature {
  const by = { name: nameOf(author), signer: signer(`w${author} cosign`), timeS: 9 };
  const { signature } = cosign({ origin: network.origin, epoch: 0, size, root }, by);
  return { size, root, timeS: 9, signature };
}

/** A writer whose log grows by two leaves with each batch, so its checkpoints have even sizes. */
function writer(): { replica: Replica; execute(): readonly { readonly type: string }[] } {
  const self = { author: Author(0), cosignSigner: signer("w0 cosign") };
  const replica = new Replica({ network, verifier, view, recovery, ...self });
  const execute = (): readonly { readonly type: string }[] => {
    const index = replica.state.commit.index + 1;
    const segments = [segmentOf(0, [Uint8Array.of(1)])];
    const batch = {
      index,
      digest: digestOf(`batch ${index}`),
      tsMs: replica.state.tsMs + 2000,
      payloads: [{ author: Author(1), segments, tickets: [] }],
    };
    return replica.accept(batch as unknown as AcceptedBatch, 0);
  };
  return { replica, execute };
}

const halts = (effects: readonly { readonly type: string }[]): boolean =>
  effects.some(({ type }) => type === "violation");

for (const size of [2, 3])
  test(`a writer halts once a quorum cosigned another log of ${size} leaves`, () => {
    const { replica, execute } = writer();
    execute();
    execute();
    const halted = [1, 1, 2, 3].map((author) =>
      halts(replica.onCosignature(Author(author), cosignature(author, size))),
    );
    assert.deepEqual(halted, [false, false, false, true]);
  });

test("a writer that lags compares the cosignatures when it reaches their size", () => {
  const { replica, execute } = writer();
  for (const author of [1, 2, 3]) replica.onCosignature(Author(author), cosignature(author, 3));
  assert.deepEqual([halts(execute()), halts(execute())], [false, true]);
});

test("forged cosignatures halt no writer", () => {
  const { replica, execute } = writer();
  execute();
  for (const author of [1, 2, 3])
    assert.ok(!halts(replica.onCosignature(Author(author), cosignature(1, 1))));
});

test("a reader halts at a certified checkpoint of a size at which it had none", () => {
  const state = { ...recovery.state, log: { size: 4, hashes: [rootOfText("own")] } };
  const reader = new FollowerHost({ network, verifier, view, recovery: { ...recovery, state } });
  const lines = [0, 1, 2].map((author) => ({ ...cosignature(author, 3), name: nameOf(author) }));
  const checkpoint = { origin: network.origin, epoch: 0, size: 3, root: otherRoot };
  const note = writeNote(checkpoint, lines, network.cosigners);
  const range = { commits: [], voters: [] };
  assert.ok(halts(reader.step({ type: "commits", source: "s", range, note }).effects));
});
