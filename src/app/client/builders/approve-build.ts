import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest, type RuleContext } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import { missingApprovals, type Policy, signApproval } from "../../../core/mirror/index.ts";
import { approveEndpoint, call } from "../../shared/api/index.ts";
import {
  ApprovalNeededError,
  agreementThreshold,
  ConflictError,
  type Published,
  RefusedError,
  resubmit,
  type SignedContent,
  submitWithFailover,
} from "../publish/index.ts";
import { agreedRefusal, requestQuorum } from "../verify/index.ts";
import { type BuildTarget, fetchPendingBuilds, type PendingBuild } from "./pending-builds.ts";

const timeoutMs = 60_000;
const pollMs = 200;

interface Builder extends BuildTarget {
  readonly signer: Signer;
  /** Its own copy of the update's files. The writers may have erased theirs while the update waited. */
  readonly content?: SignedContent;
}

/** What decides whose approval counts. */
export interface Terms {
  readonly policy: Policy;
  readonly rules: RuleContext;
}

/** Signs a pending update, and returns its receipt. Throws {@link ApprovalNeededError} if it needs further builders. */
export async function approveBuild(
  id: Digest,
  builder: Builder,
  terms: Terms | undefined,
): Promise<Published> {
  const { signer } = builder;
  for (const endMs = performance.now() + timeoutMs; performance.now() < endMs;) {
    await sendApproval(id, builder);
    await sleep(pollMs);
    const build = (await fetchPendingBuilds(builder)).find((other) => other.id === id);
    if (build?.approvedBy.has(signer.publicKey) === true)
      throw new ApprovalNeededError(id, countMissing(build, terms));
    const published = build === undefined ? await awaitOutcome(id, builder) : undefined;
    if (published !== undefined) return published;
  }
  throw new CodedError(
    "NO_QUORUM",
    `the writers have not ordered the approval of ${id.slice(0, 16)}; see smalti status, and run the same command again`,
  );
}

/** Sends the approval to all writers, because a single one could accept it and drop it. */
async function sendApproval(id: Digest, { trust, writers, signer }: Builder): Promise<void> {
  const body = Buffer.from(signApproval(id, signer));
  const errors: unknown[] = [];
  const accepted = await requestQuorum(writers, (writer, signal) =>
    call(writer, approveEndpoint, {}, { body, signal }).catch((error: unknown) => {
      errors.push(error);
      throw error;
    }),
  );
  const refusal = agreedRefusal(errors, agreementThreshold(trust, writers));
  // An update that is not found has its outcome.
  if (accepted.length === 0 && refusal !== undefined && refusal.code !== "NOT_FOUND") throw refusal;
}

/** A network without a certified state has no `terms` yet. */
function countMissing(build: PendingBuild, terms: Terms | undefined): number {
  const signatures = { publisher: build.record.publisher, approvedBy: build.approvedBy };
  const missing = terms && missingApprovals(terms.policy, signatures, terms.rules);
  return Math.max(1, missing ?? build.missingApprovals);
}

/** Returns `undefined` if some writers have yet to see the approval. */
async function awaitOutcome(
  id: Digest,
  { trust, writers, tree, content }: Builder,
): Promise<Published | undefined> {
  try {
    const settled = await (content === undefined
      ? submitWithFailover(trust, { writers, id }, async () => undefined)
      : resubmit({ trust, writers, ...content }));
    const { outcome, conflicts } = settled.verified;
    if (outcome === "conflict") throw new ConflictError(tree, conflicts);
    if (outcome !== "published") throw new RefusedError(outcome);
    return { uploadedBytes: 0, ...settled };
  } catch (error) {
    if (error instanceof ApprovalNeededError) return undefined;
    throw error;
  }
}
