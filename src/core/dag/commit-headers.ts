import { limits } from "../base/index.ts";
import { fields, list, optional, type Shape, type Value } from "../codec/index.ts";
import {
  type Block,
  blockParts,
  type SignedHeader,
  signedHeaderShape,
  signedHeaderValue,
} from "./block.ts";
import { type Commit, commitShape, commitValue } from "./commit.ts";
import type { CommitRange } from "./commit-range.ts";

/**
 * A commit with the signed headers of the blocks that it orders: enough to decide the order again. Without a commit, the
 * headers are the newest ones of a writer, some of which no commit orders yet.
 */
export interface CommitHeaders {
  readonly commit: Commit | undefined;
  readonly headers: readonly SignedHeader[];
}

/** Leaves the payload out of a range. */
export function commitHeadersValue({ commits }: CommitRange): Value {
  return commits.flatMap(({ commit, blocks = [] }) => {
    const headers = blocks.flatMap((wire) => blockParts(wire)?.signed ?? []);
    return headers.length === 0 ? [] : [[commitValue(commit), headers.map(signedHeaderValue)]];
  });
}

/** The signed headers of some blocks. */
export function headersValue(blocks: readonly Block[]): Value {
  return blocks.map(({ signed }) => signedHeaderValue(signed));
}

/** Reads an untrusted {@link commitHeadersValue}, and verifies only its form. */
export const commitHeadersShape: Shape<readonly CommitHeaders[]> = list((value, what) => {
  const [commit, headers] = fields(2)(value, what);
  return {
    commit: optional(commitShape)(commit, `${what}.commit`) ?? undefined,
    headers: list(signedHeaderShape, limits.commitBlocksMax)(headers, `${what}.headers`),
  };
}, limits.syncCommitsMax + 1);
