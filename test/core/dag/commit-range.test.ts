// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Digest, defined } from "../../../src/core/base/index.ts";
import { verifyCommitRange } from "../../../src/core/dag/commit-range.ts";
import {
  type CommitRange,
  type SignedHeader,
  type VerifiedBlock,
  verifySignedHeader,
} from "../../../src/core/dag/index.ts";
import { forge } from "../../support/consensus/dag-forge.ts";
import { ranNet } from "../../support/consensus/dag-siege.ts";
import { fakeVerifier } from "../../support/consensus/dag-world.ts";

const { net, range } = ranNet((k) => `m${k}`);
const { config } = net;
const machine = defined(net.faces[1], "a writer").machine;
const start = { index: 0, digest: defined(range.commits[0], "a commit").commit.prev };

/** Verifies the range with `change` applied: `valid`, or the code of the fault. */
function verdictOf(change: Partial<CommitRange>, after = start): string {
  const verified = verifyCommitRange({ ...range, ...change }, after, {
    config,
    verifier: fakeVerifier,
  });
  return verified.ok ? "valid" : verified.error.code;
}

function authorOf(signed: SignedHeader): number {
  const verified = verifySignedHeader(signed, config, fakeVerifier);
  assert.ok(verified.ok);
  return verified.value.header.author;
}

/** The header of a block in which `author` votes for this commit. */
function votingFor(author: number, index: number, digest: Digest): SignedHeader {
  const newest = defined(machine.blocks.newestOf(author as never), "a block") as VerifiedBlock;
  const { round, parents } = newest.header;
  return forge(config, { author, round, parents, commitVotes: [{ index, digest }] }).signed;
}

const [first, second, third] = range.commits;
const rest = range.commits.slice(1);
const bare = rest.map(({ commit }) => ({ commit, blocks: undefined }));
assert.ok(first !== undefined && second !== undefined && third !== undefined);
const last = defined(range.commits.at(-1), "a last commit").commit;
const other = Digest("cd".repeat(32));
const [one, two] = range.voters;
assert.ok(one !== undefined && two !== undefined);

describe("a range of certified commits (dag.md §11)", () => {
  const rows: Readonly<Record<string, readonly [string, () => string]>> = {
    "a valid range": ["valid", () => verdictOf({})],
    "with f+1 voters": ["valid", () => verdictOf({ voters: [one, two] })],
    "with too few voters": ["NO_QUORUM", () => verdictOf({ voters: [one] })],
    "with one voter twice": ["NO_QUORUM", () => verdictOf({ voters: [one, one, one] })],
    "with a voter for another commit of that index": [
      "NO_QUORUM",
      () => verdictOf({ voters: [one, votingFor(authorOf(two), last.index, other)] }),
    ],
    "with a voter for an earlier commit": [
      "NO_QUORUM",
      () => verdictOf({ voters: [one, votingFor(authorOf(two), last.index - 1, last.prev)] }),
    ],
    "with a voter whose signature is by another writer": [
      "NO_QUORUM",
      () => verdictOf({ voters: [one, { ...two, signature: one.signature }] }),
    ],
    "with blocks for the first commit only": [
      "valid",
      () => verdictOf({ commits: [first, ...bare] }),
    ],
    "without any blocks": [
      "EMPTY_RANGE",
      () => verdictOf({ commits: [{ ...first, blocks: undefined }, ...rest] }),
    ],
    "without commits": ["EMPTY_RANGE", () => verdictOf({ commits: [] })],
    "with a gap": ["NOT_NEXT", () => verdictOf({ commits: [first, third] })],
    "that does not follow the host's last commit": [
      "NOT_NEXT",
      () => verdictOf({ commits: range.commits.slice(1) }),
    ],
    "of another history": ["BROKEN_CHAIN", () => verdictOf({}, { index: 0, digest: other })],
    "that lacks a block": [
      "WRONG_BLOCK",
      () => verdictOf({ commits: [{ ...first, blocks: first.blocks?.slice(1) }, ...rest] }),
    ],
    "with blocks that the commit does not name": [
      "WRONG_BLOCK",
      () =>
        verdictOf({
          commits: [{ ...first, blocks: second.blocks?.slice(0, first.blocks?.length) }, ...rest],
        }),
    ],
  };
  for (const [what, [expected, verdict]] of Object.entries(rows))
    test(`${what} → ${expected}`, () => assert.equal(verdict(), expected));
});
