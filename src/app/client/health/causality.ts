import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { read } from "../../../core/codec/index.ts";
import { consensusVerifier, lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  type CommitHeaders,
  commitHeadersShape,
  dag,
  dagConfigOf,
  refKey,
  verifySignedHeader,
} from "../../../core/dag/index.ts";
import { type CausalEvent, chainBetween, vectorClocks } from "../../../core/time/index.ts";
import {
  call,
  commitsEndpoint,
  type Timeline,
  timelineEndpoint,
  updateStatusEndpoint,
} from "../../shared/api/index.ts";
import type { JsonObject } from "../../shared/http/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import { confirmedResponse } from "./confirmed-response.ts";

/** Requests the timeline of an update from the writers. Throws NO_QUORUM. */
export function fetchTimeline(id: Digest, network: Network): Promise<Timeline> {
  return confirmedResponse(network, (server, signal) =>
    call(server, timelineEndpoint, { id }, { signal }),
  );
}

/**
 * The outcome of an update or a change, as `f + 1` writers report it; `undefined` if they do not report it as finished.
 */
export function fetchOutcome(id: string, network: Network): Promise<string | undefined> {
  return confirmedResponse(network, async (server, signal) => {
    const { state, outcome, receipt } = await call(
      server,
      updateStatusEndpoint,
      { id },
      { signal },
    );
    if (state === "finished") return String(outcome);
    if (state !== "settled") return undefined;
    const { outcome: receiptOutcome, height } = (receipt ?? {}) as JsonObject;
    return height === 0
      ? String(receiptOutcome)
      : `${String(receiptOutcome)} at height ${String(height)}`;
  }).catch(() => undefined);
}

/** Whether the writers confirm that an update has an outcome. */
export async function isDone(id: string, network: Network): Promise<boolean> {
  return (await fetchOutcome(id, network)) !== undefined;
}

/**
 * The causal order of two updates: one may have caused the other, neither's writer had seen the other, or one block
 * contains both.
 */
type Relation = "before" | "after" | "concurrent" | "together";

/** How two updates relate, and the blocks through which the later writer knew of the earlier update. */
export interface CausalRelation {
  readonly relation: Relation;
  readonly chain: readonly string[];
}

/** If two updates are more batches apart than this, every writer had seen the first before it proposed the second. */
const batchesApartMax = 10 * limits.gcRounds;

/**
 * Determines the happened-before relation of two updates. A signed block names the blocks that its writer had seen, so
 * the result needs no clock. Algorithms with a primary build each batch on the previous one. Throws NO_QUORUM.
 */
export async function compareCausally(
  a: Timeline,
  b: Timeline,
  trust: EpochTrust,
): Promise<CausalRelation> {
  const withoutChain = (relation: Relation): CausalRelation => ({ relation, chain: [] });
  if (positionKey(a) === positionKey(b)) return withoutChain("together");
  const [first, last] = [a.in.commit, b.in.commit].sort((x, y) => x - y) as [number, number];
  const network = networkAt(first, trust.network);
  const usesDag = network.consensus.configured.algorithm.name === dag.name;
  if (!usesDag || last - first > batchesApartMax || networkAt(last, trust.network) !== network) {
    if (a.in.commit === b.in.commit) return withoutChain("concurrent");
    return withoutChain(a.in.commit < b.in.commit ? "before" : "after");
  }
  return confirmedResponse(trust.network, async (server, signal) => {
    const commitHeaders = await fetchHeaders(server, [first, last], signal);
    const { blocks, blockByPosition } = indexBlocks(commitHeaders, {
      network,
      verifier: trust.verifier,
    });
    const clocks = vectorClocks(blocks.values());
    const [blockA = "", blockB = ""] = [
      blockByPosition.get(positionKey(a)),
      blockByPosition.get(positionKey(b)),
    ];
    if (!clocks.has(blockA) || !clocks.has(blockB))
      throw new CodedError(
        "NOT_FOUND",
        `${server} does not have the blocks that contain these updates`,
      );
    const names = (first: string, later: string): readonly string[] =>
      chainBetween(blocks, clocks, [first, later]).map(
        ({ author, round }) => `${network.writers[author]?.name} (round ${round})`,
      );
    const forward = names(blockA, blockB);
    const backward = names(blockB, blockA);
    if (forward.length > 0) return { relation: "before", chain: forward };
    return backward.length > 0
      ? { relation: "after", chain: backward }
      : withoutChain("concurrent");
  });
}

const positionKey = ({ in: { commit, payload } }: Pick<Timeline, "in">): string =>
  `${commit}/${payload}`;

function networkAt(commit: number, newest: Network): Network {
  const start = ({ parent }: Network): number => parent?.at.commit.index ?? 0;
  return lineageOf(newest).findLast((epoch) => start(epoch) < commit) ?? newest;
}

/** Fetches the signed headers of all blocks in a range of batches. */
async function fetchHeaders(
  server: string,
  [first, last]: readonly [number, number],
  signal: AbortSignal,
): Promise<readonly CommitHeaders[]> {
  const commitHeaders: CommitHeaders[] = [];
  for (let after = first - 1; after < last;) {
    const headers = await call(server, commitsEndpoint, { after, tell: "headers" }, { signal });
    const decoded = read(headers, commitHeadersShape, "commits");
    const commits = decoded.ok ? decoded.value.filter(({ commit }) => commit !== undefined) : [];
    const next = commits.at(-1)?.commit?.index ?? after;
    commitHeaders.push(...commits);
    if (next <= after) break;
    after = next;
  }
  return commitHeaders;
}

/** Returns all blocks, parents first, and an index of those with a payload by batch and by position in the batch. */
function indexBlocks(
  commitHeaders: readonly CommitHeaders[],
  { network, verifier }: Pick<EpochTrust, "network" | "verifier">,
): {
  readonly blocks: ReadonlyMap<string, CausalEvent>;
  readonly blockByPosition: ReadonlyMap<string, string>;
} {
  const config = dagConfigOf(network);
  const blocks: CausalEvent[] = [];
  const blockByPosition = new Map<string, string>();
  for (const { commit, headers } of commitHeaders) {
    let payload = 0;
    for (const signed of headers) {
      const verified = verifySignedHeader(signed, config, consensusVerifier(network, verifier));
      if (!verified.ok) continue;
      const { ref, header } = verified.value;
      const key = refKey(ref);
      const parents = header.parents.map(refKey);
      blocks.push({ key, author: ref.author, round: ref.round, parents });
      if (header.payload.segments > 0) blockByPosition.set(`${commit?.index}/${payload++}`, key);
    }
  }
  blocks.sort((a, b) => a.round - b.round);
  return { blocks: new Map(blocks.map((block) => [block.key, block])), blockByPosition };
}
