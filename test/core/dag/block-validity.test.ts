// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author, Digest, Round } from "../../../src/core/base/index.ts";
import { encodePayload, segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  blockSigningBytes,
  type DagConfig,
  encodeHeader,
  genesisRef,
  type Header,
  headerDigest,
  type Ref,
  verifyBlock,
  wireOf,
} from "../../../src/core/dag/index.ts";
import { configOf } from "../../support/consensus/dag-forge.ts";
import { fakeSigner, fakeVerifier, ruleOf } from "../../support/consensus/dag-world.ts";

const config: DagConfig = configOf(ruleOf("three", 4, 1));
const payload = encodePayload([segmentOf(0, [Buffer.from("hello")])]);
const other = Digest("cd".repeat(32));

function refOf(round: number, author: number): Ref {
  const digest = Digest(`${author}${round}`.padEnd(64, "0"));
  return { round: Round(round), author: Author(author), digest };
}

const parents = [refOf(59, 0), refOf(59, 1), refOf(59, 2)];

const valid: Header = {
  group: config.group,
  epoch: config.epoch,
  author: Author(0),
  round: Round(60),
  tsMs: 5,
  parents,
  payload: { digest: sha256(payload), bytes: payload.length, segments: 1 },
  commitVotes: [
    { index: 3, digest: other },
    { index: 4, digest: other },
  ],
};

/** Verifies a block: `valid`, or who is at fault and why. `key` is the writer whose key signs it. */
function verdictOf(
  header: Header,
  made: { readonly key?: number; readonly payload?: Uint8Array; readonly signs?: Digest } = {},
): string {
  const bytes = encodeHeader(header);
  const signer = fakeSigner(`writer ${made.key ?? header.author}`);
  const signature = signer.sign(blockSigningBytes(made.signs ?? headerDigest(header, bytes)));
  const wire = wireOf({ bytes, signature }, made.payload ?? payload);
  const verified = verifyBlock(wire, config, fakeVerifier);
  return verified.ok ? "valid" : `${verified.error.by}: ${verified.error.code}`;
}

const withParents = (...refs: readonly Ref[]): string => verdictOf({ ...valid, parents: refs });

/** A relay's fault proves nothing against the author. An author's fault carries its signature, and convicts it. */
const relay = (code: string): string => `relay: ${code}`;
const author = (code: string): string => `author: ${code}`;

describe("the validity of a block (dag.md §3)", () => {
  const rows: Readonly<Record<string, readonly [string, () => string]>> = {
    "a valid block": ["valid", () => verdictOf(valid)],
    "signed by another writer": [relay("BAD_SIGNATURE"), () => verdictOf(valid, { key: 1 })],
    "signed for another header": [relay("BAD_SIGNATURE"), () => verdictOf(valid, { signs: other })],
    "of another group": [relay("WRONG_GROUP"), () => verdictOf({ ...valid, group: other })],
    "of another epoch": [relay("WRONG_GROUP"), () => verdictOf({ ...valid, epoch: 1 })],
    "by an unknown author": [
      relay("UNKNOWN_AUTHOR"),
      () => verdictOf({ ...valid, author: Author(4) }),
    ],
    "of round 0": [author("INVALID_HEADER"), () => verdictOf({ ...valid, round: Round(0) })],
    "without parents": [author("INVALID_HEADER"), () => withParents()],
    "without a parent quorum in the round before": [
      author("INVALID_HEADER"),
      () => withParents(refOf(59, 0), refOf(59, 1), refOf(58, 2)),
    ],
    "its own parent may be old": [
      "valid",
      () => withParents(refOf(2, 0), refOf(59, 1), refOf(59, 2), refOf(59, 3)),
    ],
    "another author's parent may not be old": [
      author("INVALID_HEADER"),
      () => withParents(...parents, refOf(9, 3)),
    ],
    "a parent at the horizon": ["valid", () => withParents(...parents, refOf(10, 3))],
    "its own parent is not the first": [
      author("INVALID_HEADER"),
      () => withParents(refOf(59, 1), refOf(59, 0), refOf(59, 2)),
    ],
    "two parents by its own author": [
      author("INVALID_HEADER"),
      () => withParents(refOf(59, 0), refOf(58, 0), refOf(59, 1), refOf(59, 2)),
    ],
    "two parents by another author": [
      author("INVALID_HEADER"),
      () =>
        withParents(refOf(59, 0), refOf(59, 1), { ...refOf(59, 1), digest: other }, refOf(59, 2)),
    ],
    "parents that are not sorted by author": [
      author("INVALID_HEADER"),
      () => withParents(refOf(59, 0), refOf(59, 2), refOf(59, 1)),
    ],
    "a parent in its own round": [
      author("INVALID_HEADER"),
      () => withParents(...parents, refOf(60, 3)),
    ],
    "a parent by an unknown author": [
      author("INVALID_HEADER"),
      () => withParents(...parents, refOf(59, 4)),
    ],
    "a parent in round 0 that is not a genesis block": [
      author("INVALID_HEADER"),
      () => {
        const first = [0, 1, 2].map((i) => genesisRef(config, Author(i)));
        const strange = { ...genesisRef(config, Author(3)), digest: other };
        return verdictOf({ ...valid, round: Round(1), parents: [...first, strange] });
      },
    ],
    "commit votes that are not in ascending order": [
      author("INVALID_HEADER"),
      () => verdictOf({ ...valid, commitVotes: valid.commitVotes.toReversed() }),
    ],
    "a payload that the header does not name": [
      relay("WRONG_PAYLOAD"),
      () => verdictOf(valid, { payload: encodePayload([segmentOf(0, [Buffer.from("HELLO")])]) }),
    ],
    "a payload of another length": [
      relay("WRONG_PAYLOAD"),
      () => verdictOf({ ...valid, payload: { ...valid.payload, bytes: payload.length + 1 } }),
    ],
    "a payload that cannot be decoded": [
      author("INVALID_PAYLOAD"),
      () => {
        const junk = Buffer.from("junk");
        const about = { digest: sha256(junk), bytes: junk.length, segments: 1 };
        return verdictOf({ ...valid, payload: about }, { payload: junk });
      },
    ],
    "a payload with another number of segments": [
      author("INVALID_PAYLOAD"),
      () => verdictOf({ ...valid, payload: { ...valid.payload, segments: 2 } }),
    ],
  };
  for (const [what, [expected, verdict]] of Object.entries(rows))
    test(`${what} → ${expected}`, () => assert.equal(verdict(), expected));
});
