import { Author, type Digest, limits } from "../../core/base/index.ts";
import { read } from "../../core/codec/index.ts";
import { consensusVerifier } from "../../core/committee/index.ts";
import {
  type Commit,
  type CommitHeaders,
  commitDigest,
  commitHeadersShape,
  type DagConfig,
  type DagSetting,
  type Decision,
  dagSettingOf,
  decideFrom,
  encodeCommit,
  Graph,
  isAbstention,
  refKey,
  type Vertex,
  verifySignedHeader,
  votesOf,
} from "../../core/dag/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { askJson, getBytes, ResponseError, rowsIn, textIn } from "./request.ts";

/** Limits on the commits that are loaded, the rounds that are shown, and the rounds that those commits may span. */
const commitsMax = 256;
const roundsMax = 64;
const spanMax = 4096;
/** The number of heights whose position in the order is shown. */
const statesMax = 50;
/** Time after which the page yields to other work, milliseconds. */
const sliceMs = 50;

/** The number of rounds after the last commit that are considered. */
const aheadMax = 8;

const commitsIn = (commitHeaders: readonly CommitHeaders[]): readonly Commit[] =>
  commitHeaders.flatMap(({ commit }) => commit ?? []);

/** The newest rounds, decided again from the votes. */
export interface Votes {
  readonly setting: DagSetting;
  readonly graph: Graph<Vertex>;
  readonly rounds: readonly number[];
  readonly decisions: readonly Decision[];
  /** Key of a leader's block → the commit that the writers signed for it. */
  readonly commits: ReadonlyMap<string, Commit>;
  /** Index of a commit → the heights that it published, according to one host. */
  readonly states: ReadonlyMap<number, string>;
  /** The number of commits that this page recounted, and how many of them came out differently. */
  readonly decided: number;
  readonly different: number;
}

/** Loads the newest commits from a host, and decides them again. `undefined` if the network runs no DAG. */
export async function loadVotes(url: string, trust: Trust): Promise<Votes | undefined> {
  const setting = dagSettingOf(trust.network.consensus.configured);
  if (setting === undefined) return undefined;
  const { commit } = await askJson(`${url}/.smalti/status.json`);
  const first = trust.network.parent?.at.commit.index ?? 0;
  const after = Math.max(first, Number(commit) - commitsMax);
  const wire = await getBytes(`${url}/.smalti/v1/commits?after=${after}&tell=headers`);
  const commitHeaders = read(wire, commitHeadersShape, "commits");
  if (!commitHeaders.ok || commitHeaders.value.length < 2) return undefined;
  const states = await loadStates(url, commitHeaders.value).catch(() => new Map<number, string>());
  return { ...(await recount(commitHeaders.value, setting, trust)), states };
}

/** A state has the time of the commit that published it. */
async function loadStates(
  url: string,
  commitHeaders: readonly CommitHeaders[],
): Promise<ReadonlyMap<number, string>> {
  const json = await askJson(`${url}/.smalti/v1/heights?limit=${statesMax}`);
  const byTime = new Map(commitsIn(commitHeaders).map(({ tsMs, index }) => [tsMs, index]));
  const states = new Map<number, string>();
  for (const row of rowsIn(json, "heights").slice(0, statesMax)) {
    const index = byTime.get(Number(row["tsMs"]));
    if (index !== undefined) states.set(index, `${Number(row["height"])}, ${textIn(row, "tree")}`);
  }
  return states;
}

/**
 * Returns how many of the commits are certified: each names its predecessor, and more than f writers voted for the last
 * of them.
 */
function countCertified(
  commits: readonly Commit[],
  voters: ReadonlyMap<string, ReadonlySet<number>>,
  { network }: Trust,
): number {
  let certified = 0;
  let previous: Digest | undefined;
  for (const [i, commit] of commits.entries()) {
    if (previous !== undefined && commit.prev !== previous) return certified;
    previous = commitDigest(encodeCommit(commit));
    const votes = voters.get(`${commit.index} ${previous}`)?.size ?? 0;
    if (votes > network.faults.f) certified = i + 1;
  }
  return certified;
}

async function recount(
  commitHeaders: readonly CommitHeaders[],
  setting: DagSetting,
  trust: Trust,
): Promise<Omit<Votes, "states">> {
  const claimed = commitsIn(commitHeaders);
  const span = (claimed.at(-1)?.leader.round ?? 0) - (claimed[0]?.leader.round ?? 0);
  if (span < 0 || span > spanMax) throw new ResponseError("commits", 422);
  const { graph, abstaining, voters } = await buildGraph(
    commitHeaders,
    dagConfig(trust, setting),
    trust,
  );
  const certified = claimed.slice(0, countCertified(claimed, voters, trust));
  // Without all blocks, the recount could differ even though every writer is honest.
  const hasAllBlocks = certified.every(({ blocks }) =>
    blocks.every((ref) => graph.get(refKey(ref))),
  );
  if (certified.length === 0 || !hasAllBlocks) throw new ResponseError("commits", 422);
  // The blocks before the first commit were not loaded, so the recount starts at that commit.
  const [firstCommit, ...signed] = certified;
  const { round = 1, author = Author(0) } = firstCommit?.leader ?? {};
  const n = setting.rule.n;
  const cursor = { round, rank: (((author - round) % n) + n) % n };
  const keys = signed.map(({ leader }) => refKey(leader));
  // Blocks abstain from protocol version 5 on, and only a host's word would tell the version.
  const current = compare(decideFrom({ graph: abstaining, ...setting }, cursor), keys);
  const earlier = compare(decideFrom({ graph, ...setting }, cursor), keys);
  const isEarlier =
    (earlier.different - current.different || current.decided - earlier.decided) < 0;
  const { decisions, decided, different } = isEarlier ? earlier : current;
  const rounds: number[] = [];
  for (
    let current = Math.max(round, graph.highestRound - roundsMax + 1);
    current <= graph.highestRound;
    current++
  )
    rounds.push(current);
  const commits = new Map(certified.map((commit) => [refKey(commit.leader), commit]));
  return { setting, graph, rounds, decisions, commits, decided, different };
}

/** Compares decisions with the keys of the leaders that the writers committed. */
function compare(
  decisions: readonly Decision[],
  keys: readonly string[],
): Pick<Votes, "decisions" | "decided" | "different"> {
  const committed = decisions.flatMap((one) => (one.kind === "commit" ? [one.block.key] : []));
  const decided = Math.min(committed.length, keys.length);
  const different = keys.slice(0, decided).filter((key, i) => key !== committed[i]).length;
  return { decisions, decided, different };
}

function dagConfig({ network }: Trust, setting: DagSetting): DagConfig {
  const { group, epoch, startMs, writers } = network;
  return {
    group,
    epoch,
    ...setting,
    genesisTimeMs: startMs,
    gcRounds: limits.gcRounds,
    keys: writers.map(({ blockKey }) => blockKey),
  };
}

/** Verifies every signature, in time slices. Ignores blocks with an invalid signature. */
async function buildGraph(
  commitHeaders: readonly CommitHeaders[],
  config: DagConfig,
  { network, verifier }: Trust,
): Promise<{
  readonly graph: Graph<Vertex>;
  /** The same blocks, with their abstentions. */
  readonly abstaining: Graph<Vertex>;
  /** Index and digest of a commit → the writers that voted for it. */
  readonly voters: ReadonlyMap<string, ReadonlySet<number>>;
}> {
  const [graph, abstaining] = [new Graph<Vertex>(), new Graph<Vertex>()];
  const voters = new Map<string, Set<number>>();
  const last = (commitsIn(commitHeaders).at(-1)?.leader.round ?? 0) + aheadMax;
  const seen = new Set<Digest>();
  let sinceMs = performance.now();
  for (const signed of commitHeaders.flatMap(({ headers }) => headers)) {
    if (performance.now() - sinceMs > sliceMs) {
      await new Promise((done) => setTimeout(done));
      sinceMs = performance.now();
    }
    const verified = verifySignedHeader(signed, config, consensusVerifier(network, verifier));
    if (!verified.ok || seen.has(verified.value.ref.digest)) continue;
    const { ref, header } = verified.value;
    // A Byzantine writer may sign a block of a round far ahead, to keep this page busy.
    if (ref.round > last) continue;
    seen.add(ref.digest);
    for (const { index, digest } of header.commitVotes) {
      const key = `${index} ${digest}`;
      voters.set(key, (voters.get(key) ?? new Set<number>()).add(ref.author));
    }
    const { parents, tsMs } = header;
    const vertex = { ref, key: refKey(ref), parents, votes: votesOf(ref, parents), tsMs };
    graph.add(vertex);
    abstaining.add({ ...vertex, abstains: isAbstention(tsMs) });
  }
  return { graph, abstaining, voters };
}
