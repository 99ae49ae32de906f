import { CodedError } from "../../../../core/base/index.ts";
import {
  isLastCommit,
  mayFollowCommit,
  newestBases,
  type Trust,
  type VerifiedBase,
} from "../../../../core/proof/index.ts";
import { call, refoundingBaseEndpoint } from "../../../shared/api/index.ts";
import { linkedAbort } from "../../../shared/http/index.ts";
import type { EpochTrust } from "./epoch-trust.ts";
import { fetchLeaves } from "./tiles.ts";

/** Time for a server to send its hops or its base, and to send the leaves after a commit; milliseconds. */
const reportMs = 5000;
const leavesMs = 30_000;
/** Bytes of the leaves after a commit that are accepted from one server. */
const laterBytesMax = 16 * 2 ** 20;

/** A base with the proof that its commit is the last one. */
export interface ProvenBase extends VerifiedBase {
  readonly laterLeaves: readonly Uint8Array[];
}

/**
 * Advances to the newest epoch that any of these servers, or any writer of that epoch, proves. It waits for each, since
 * a refounding loses what only the slowest one has.
 */
export async function advanceByAll(trust: EpochTrust, servers: readonly string[]): Promise<void> {
  for (let epoch = -1; epoch < trust.network.epoch;) {
    epoch = trust.network.epoch;
    const all = new Set([...servers, ...trust.network.writers.map(({ http }) => http)]);
    await Promise.allSettled(
      [...all].map((one) => trust.advance(one, { timeoutMs: reportMs, totalMs: 6 * reportMs })),
    );
  }
}

/**
 * Returns the newest state from which a network can be refounded, if a server proves one, and the servers that reported
 * no valid state of this epoch.
 */
export async function fetchNewestBase(
  trust: Trust,
  servers: readonly string[],
): Promise<{ readonly newest: ProvenBase | undefined; readonly unused: readonly string[] }> {
  const results = await Promise.allSettled(
    servers.map(async (server) => ({
      server,
      wire: await call(server, refoundingBaseEndpoint, {}, { timeoutMs: reportMs }),
    })),
  );
  const reports = newestBases(
    trust,
    results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : [])),
  );
  const unused = servers.filter((server) => !reports.some((report) => report.server === server));
  for (const report of reports) {
    const newest = await proveBase(report, servers);
    if (newest !== undefined) return { newest, unused };
    unused.push(report.server);
  }
  return { newest: undefined, unused };
}

/** Fetches the leaves after a base's commit. Returns `undefined` unless a server proves that commit to be the last. */
export async function proveBase(
  verified: VerifiedBase,
  servers: readonly string[],
): Promise<ProvenBase | undefined> {
  const stop = linkedAbort(undefined);
  const timer = setTimeout(() => stop.abort(), leavesMs);
  const proofs = servers.map(async (server) => {
    const laterLeaves = await fetchLaterLeaves(server, verified, stop.signal);
    if (isLastCommit(verified, laterLeaves)) return { ...verified, laterLeaves };
    throw new CodedError("WRONG_PROOF", `${server} does not prove the last commit`);
  });
  const proven = await Promise.any(proofs).catch(() => undefined);
  clearTimeout(timer);
  stop.abort();
  return proven;
}

/** Ends early if the leaves cannot be a proof. */
async function fetchLaterLeaves(
  server: string,
  { base, certified }: VerifiedBase,
  signal: AbortSignal,
): Promise<readonly Uint8Array[]> {
  const range = { from: base.leafIndex + 1, size: certified.checkpoint.size };
  const leaves: Uint8Array[] = [];
  let bytes = 0;
  for await (const leaf of fetchLeaves(server, range, { signal })) {
    bytes += leaf.length;
    if (bytes > laterBytesMax || !mayFollowCommit(leaf)) break;
    // A view would retain the whole response.
    leaves.push(Uint8Array.from(leaf));
  }
  return leaves;
}
