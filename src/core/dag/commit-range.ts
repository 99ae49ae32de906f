import { assert, type Digest, defined, fail, limits, ok, type Result } from "../base/index.ts";
import { bytes, fields, list, optional, type Shape, type Value } from "../codec/index.ts";
import type { Verifier } from "../crypto/index.ts";
import {
  type DagConfig,
  type SignedHeader,
  sameRef,
  signedHeaderShape,
  signedHeaderValue,
  type VerifiedBlock,
  verifyBlock,
  verifySignedHeader,
} from "./block.ts";
import { type Commit, commitDigest, commitShape, commitValue, encodeCommit } from "./commit.ts";
import type { CommitCertificate } from "./commit-votes.ts";

/**
 * Consecutive commits, and the signed headers that vote for the last one (`dag.md` §11). The first commits carry their
 * blocks, as many as one response holds. The others carry none: they extend the chain to the commit that has the votes.
 */
export interface CommitRange {
  readonly commits: readonly RangeCommit[];
  readonly voters: readonly SignedHeader[];
}

export interface RangeCommit {
  readonly commit: Commit;
  readonly blocks: readonly Uint8Array[] | undefined;
}

/**
 * Verified commits with their blocks, and the certificate of the last commit of the range. Its votes endorse the whole
 * chain below it.
 */
export interface CertifiedRange {
  readonly commits: readonly CertifiedCommit[];
  readonly certificate: CommitCertificate;
}

/** A commit that f+1 writers endorsed, with the blocks it orders. */
export interface CertifiedCommit {
  readonly commit: Commit;
  readonly bytes: Uint8Array;
  readonly digest: Digest;
  readonly blocks: readonly VerifiedBlock[];
}

export function commitRangeValue(range: CommitRange): Value {
  return [
    range.commits.map(({ commit, blocks }) => [commitValue(commit), blocks ?? null]),
    range.voters.map(signedHeaderValue),
  ];
}

const blockWire: Shape<Uint8Array> = bytes(limits.payloadBytesMax + limits.headerBytesMax + 256);

/** Reads a range from an untrusted source and verifies only its form. */
export const commitRangeShape: Shape<CommitRange> = (value, what) => {
  const [commits, voters] = fields(2)(value, what);
  return {
    commits: list((item, name) => {
      const [commit, blocks] = fields(2)(item, name);
      return {
        commit: commitShape(commit, `${name}.commit`),
        blocks:
          optional(list(blockWire, limits.commitBlocksMax))(blocks, `${name}.blocks`) ?? undefined,
      };
    }, limits.syncCommitsMax)(commits, `${what}.commits`),
    voters: list(signedHeaderShape, limits.committeeWritersMax)(voters, `${what}.voters`),
  };
};

/**
 * Verifies a range that must follow the commit `after`: the chain is unbroken, every block is the one that its commit
 * names, and f+1 distinct writers endorse the last commit. Block signatures are checked too, because a block's digest
 * does not cover its signature and this host will serve the blocks to others. Votes are counted first, so that a range
 * without enough of them is cheap to refuse.
 * Error codes: NOT_NEXT, BROKEN_CHAIN, WRONG_BLOCK, NO_QUORUM, EMPTY_RANGE.
 */
export function verifyCommitRange(
  range: CommitRange,
  after: { readonly index: number; readonly digest: Digest },
  context: {
    readonly config: DagConfig;
    readonly verifier: Verifier;
    /** A commit that is known to be certified: a range that ends with it needs no votes. */
    readonly known?: { readonly index: number; readonly digest: Digest };
  },
): Result<CertifiedRange> {
  const chain = verifyChain(range, after);
  if (!chain.ok) return chain;
  const last = chain.value.at(-1);
  if (last === undefined) return fail("EMPTY_RANGE", "no commit in the response");
  const end = { index: last.commit.index, digest: last.digest };
  const isKnown = end.index === context.known?.index && end.digest === context.known.digest;
  const voters = isKnown ? [] : validVoters(range.voters, end, context);
  const votes = voters.length;
  const needed = isKnown ? 0 : context.config.rule.f + 1;
  if (votes < needed)
    return fail("NO_QUORUM", `${votes} of the ${needed} commit votes needed are valid`);
  const commits: CertifiedCommit[] = [];
  for (const [i, { blocks: wires }] of range.commits.entries()) {
    if (wires === undefined) break;
    const link = defined(chain.value[i], "a commit of the chain");
    const blocks = verifyBlocks(link.commit, wires, context);
    if (!blocks.ok) return blocks;
    commits.push({ ...link, blocks: blocks.value });
  }
  if (commits.length === 0) return fail("EMPTY_RANGE", "no commit in the response has its blocks");
  assert(commits[0]?.commit.prev === after.digest, "a verified range continues this history");
  assert(end.index >= after.index + commits.length, "the certificate covers every commit");
  return ok({ commits, certificate: { ...end, voters } });
}

/** Checks that every commit follows the one before it, the first one `after`. Error codes: NOT_NEXT, BROKEN_CHAIN. */
function verifyChain(
  { commits }: CommitRange,
  after: { readonly index: number; readonly digest: Digest },
): Result<readonly Omit<CertifiedCommit, "blocks">[]> {
  const chain: Omit<CertifiedCommit, "blocks">[] = [];
  let last = after;
  for (const { commit } of commits) {
    if (commit.index !== last.index + 1)
      return fail("NOT_NEXT", `commit ${commit.index} does not follow ${last.index}`);
    if (commit.prev !== last.digest)
      return fail("BROKEN_CHAIN", `commit ${commit.index} continues another history`);
    const bytes = encodeCommit(commit);
    last = { index: commit.index, digest: commitDigest(bytes) };
    chain.push({ commit, bytes, digest: last.digest });
  }
  return ok(chain);
}

function verifyBlocks(
  commit: Commit,
  wires: readonly Uint8Array[],
  context: { readonly config: DagConfig; readonly verifier: Verifier },
): Result<VerifiedBlock[]> {
  const blocks: VerifiedBlock[] = [];
  if (wires.length !== commit.blocks.length)
    return fail("WRONG_BLOCK", `commit ${commit.index} lacks blocks`);
  for (const [i, ref] of commit.blocks.entries()) {
    const block = verifyBlock(wires[i] ?? new Uint8Array(0), context.config, context.verifier);
    if (!block.ok) return block;
    if (!sameRef(block.value.ref, ref))
      return fail("WRONG_BLOCK", `commit ${commit.index} names another block`);
    blocks.push(block.value);
  }
  return ok(blocks);
}

function validVoters(
  voters: readonly SignedHeader[],
  last: { readonly index: number; readonly digest: Digest },
  context: { readonly config: DagConfig; readonly verifier: Verifier },
): readonly SignedHeader[] {
  const authors = new Map<number, SignedHeader>();
  for (const signed of voters) {
    const verified = verifySignedHeader(signed, context.config, context.verifier);
    if (!verified.ok) continue;
    const { header } = verified.value;
    const endorses = header.commitVotes.some(
      (vote) => vote.index === last.index && vote.digest === last.digest,
    );
    if (endorses) authors.set(header.author, signed);
  }
  assert(authors.size <= context.config.keys.length, "every writer is counted once");
  return [...authors.values()];
}
