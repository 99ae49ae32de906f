import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { type Policy, policyDigest } from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
import { call, policyEndpoint, undefinedIfMalformed } from "../../shared/api/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import { MirrorClient, newestHeadIfAny, requestAny } from "../verify/index.ts";

/** Milliseconds to retry while no server returns the certified policy: another administrator may be changing it. */
const timeoutMs = 5000;
const pauseMs = 100;

/**
 * Returns the version of the certified policy, or 0, the version of the genesis, if no server proves a state. A single
 * server could name a future version, keep the change that an administrator signs for it, and submit that change after a
 * later one has revoked the same rights.
 */
export async function policyVersion(trust: Trust, servers: readonly string[]): Promise<number> {
  return (await certifiedPolicy(trust, servers, { isPatient: true }))?.version ?? 0;
}

/**
 * Returns the policy of the newest certified state; `undefined` in a new network, or if its log has fewer than
 * `logSizeMin` leaves. A caller that signs for that policy should set `isPatient`, and so wait for a quorum.
 */
export async function certifiedPolicy(
  trust: Trust,
  servers: readonly string[],
  {
    logSizeMin = 0,
    isPatient = false,
  }: { readonly logSizeMin?: number; readonly isPatient?: boolean } = {},
): Promise<Policy | undefined> {
  const client = new MirrorClient({
    trust,
    servers,
    marks: "none",
    maxAgeS: Infinity,
    isPatient,
  });
  for (const endMs = performance.now() + timeoutMs; ; await sleep(pauseMs)) {
    const head = await newestHeadIfAny(client);
    if (head === undefined || head.logSize < logSizeMin) return undefined;
    try {
      // A server that was slow to return the state comes last.
      const ranked = client.standings.map(({ url }) => url);
      return await fetchPolicy(head, trust, ranked);
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
  }
}

/** Fetches the policy of a state. Rejects if no server has it, for example because the policy has changed since. */
export async function fetchPolicy(
  { policy: certified }: VerifiedHead,
  { network }: Trust,
  servers: readonly string[],
): Promise<Policy> {
  const { response } = await requestAny(servers, (server, signal) =>
    fetchPolicyFrom(server, { certified, network }, signal),
  );
  return response;
}

/**
 * Fetches a server's policy. Throws `ServerError` if it is not the certified one. At the start of an epoch, a server
 * may already have the next administrators while the newest certified state still has the previous ones.
 */
async function fetchPolicyFrom(
  server: string,
  { certified, network }: { readonly certified: Digest; readonly network: Network },
  signal: AbortSignal,
): Promise<Policy> {
  const claimed = await call(server, policyEndpoint, {}, { signal }).catch(undefinedIfMalformed);
  if (claimed !== undefined) {
    // A certified state is at most one epoch behind, and each attempt hashes the whole policy.
    const recentEpochs = lineageOf(network).slice(-2);
    const known = recentEpochs.map(({ configuration }) => configuration.administrators);
    for (const administrators of [claimed.administrators, ...known]) {
      const policy = { ...claimed, administrators };
      if (policyDigest(policy) === certified) return policy;
    }
  }
  throw new ServerError(server, 200, "WRONG_PROOF", "its policy is not the certified one");
}
