// The updates that wait for builders. No proof covers that list, so a claim counts only if more than f writers make it.

import { setTimeout as sleep } from "node:timers/promises";
import {
  CodedError,
  fromBase64,
  isPublicKey,
  limits,
  type PublicKey,
} from "../../../core/base/index.ts";
import { readUpdate, type SignedUpdate } from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { groupsOf } from "../../../core/split/index.ts";
import { call, pendingEndpoint, pendingInTreeEndpoint } from "../../shared/api/index.ts";
import { agreementThreshold } from "../publish/index.ts";
import { requestQuorum } from "../verify/index.ts";

/** The writers to ask, and the tree to ask about, unless all trees are meant. */
interface Query {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly tree?: string;
}

export interface BuildTarget extends Query {
  readonly tree: string;
}

/** A pending update whose signature is verified. */
export interface PendingBuild extends SignedUpdate {
  readonly approvedBy: ReadonlySet<PublicKey>;
  /** The median of the writers' claims. */
  readonly missingApprovals: number;
  /** The number of updates before it in the order of acceptance. */
  readonly position: number;
}

/** A row of one writer's list. */
interface Claim {
  readonly record: string;
  readonly approvedBy: readonly string[];
  readonly missingApprovals: number;
  readonly position: number;
}

/** Honest writers disagree while one lags, so differing lists are fetched again. */
const retry = { attemptsMax: 4, pauseMs: 250 };
const timeoutMs = 3000;
/** How long an empty list stays valid, milliseconds. */
const emptyValidMs = 5000;

/** The claims about each encoded record, at most one per writer, and the number of writers that responded. */
interface Claims {
  readonly byRecord: readonly (readonly Claim[])[];
  readonly responses: number;
}

async function fetchClaims(
  { writers, tree }: Query,
  options?: { readonly signal: AbortSignal; readonly remainingMs: number },
): Promise<Claims> {
  const request = async (writer: string, signal: AbortSignal): Promise<readonly Claim[]> => {
    const { pending } = await (tree === undefined
      ? call(writer, pendingEndpoint, {}, { signal })
      : call(writer, pendingInTreeEndpoint, { tree }, { signal, timeoutMs }));
    const claims = new Map<string, Claim>();
    for (const row of pending.slice(0, limits.pendingUpdatesMax))
      claims.set(row.record, { ...row, position: claims.size });
    return [...claims.values()];
  };
  const lists = await requestQuorum(writers, request, options);
  const byRecord = new Map<string, readonly Claim[]>();
  for (const claim of lists.flat())
    byRecord.set(claim.record, [...(byRecord.get(claim.record) ?? []), claim]);
  return { byRecord: [...byRecord.values()], responses: lists.length };
}

async function fetchAgreed(
  query: Query,
): Promise<{ readonly builds: readonly PendingBuild[]; readonly isKnown: boolean }> {
  const threshold = agreementThreshold(query.trust, query.writers);
  for (let attempt = 1; ; attempt++) {
    const { byRecord, responses } = await fetchClaims(query);
    if (byRecord.every(({ length }) => length >= threshold) || attempt === retry.attemptsMax) {
      const builds = byRecord.flatMap((claims) => agreedBuild(claims, threshold, query) ?? []);
      return {
        builds: builds.sort((a, b) => a.position - b.position),
        isKnown: responses >= threshold,
      };
    }
    await sleep(retry.pauseMs);
  }
}

/** Returns the pending updates of a tree, oldest first; none if too few writers respond. */
export async function fetchPendingBuilds(target: BuildTarget): Promise<readonly PendingBuild[]> {
  return (await fetchAgreed(target)).builds;
}

/** Returns the pending updates of all trees, oldest first. Throws NO_SERVER if too few writers respond. */
export async function listPendingUpdates(query: Query): Promise<readonly PendingBuild[]> {
  const { builds, isKnown } = await fetchAgreed(query);
  if (isKnown) return builds;
  throw new CodedError(
    "NO_SERVER",
    "too few writers responded to tell which updates are pending; see: smalti status",
  );
}

/** Counts before it verifies, so that f writers cannot make a client verify thousands of signatures. */
function agreedBuild(
  claims: readonly Claim[],
  threshold: number,
  { trust, tree }: Query,
): PendingBuild | undefined {
  const agreed = claims.toSorted((a, b) => a.position - b.position)[threshold - 1];
  if (agreed === undefined) return undefined;
  const wire = fromBase64(agreed.record) ?? new Uint8Array(0);
  const update = readUpdate(wire, groupsOf(trust.network), trust.verifier);
  if (!update.ok || update.value.record.tree !== (tree ?? update.value.record.tree))
    return undefined;
  const votes = new Map<string, number>();
  for (const key of claims.flatMap(({ approvedBy }) => [...new Set(approvedBy)]))
    votes.set(key, (votes.get(key) ?? 0) + 1);
  const approvers = [...votes].flatMap(([key, count]) => (count >= threshold ? [key] : []));
  const counts = claims.map((claim) => claim.missingApprovals).sort((a, b) => a - b);
  return {
    ...update.value,
    approvedBy: new Set(approvers.filter(isPublicKey)),
    missingApprovals: counts[counts.length >> 1] ?? 1,
    position: agreed.position,
  };
}

/**
 * Asks for pending updates while the update is planned, so that a sole publisher waits for no extra round trip. The
 * returned function tells whether there may be any. Every publish waits for it, so it ignores f writers that are slow or
 * claim more. A builder that misses an update here finds it after submitting its own.
 */
export function probePendingBuilds(target: BuildTarget, stop: AbortSignal): () => Promise<boolean> {
  const threshold = agreementThreshold(target.trust, target.writers);
  const probe = (): Promise<boolean> =>
    fetchClaims(target, { signal: stop, remainingMs: 0 }).then(
      ({ byRecord }) => byRecord.some(({ length }) => length >= threshold),
      () => false,
    );
  const startedMs = performance.now();
  const first = probe();
  return () => (performance.now() - startedMs < emptyValidMs ? first : probe());
}
