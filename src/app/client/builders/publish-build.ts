// Publishing under a grant that needs several builders (`docs/guides/builders.md`).

import { isDeepStrictEqual } from "node:util";
import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import {
  type Change,
  mayApprove,
  mayWrite,
  type UpdateRecord,
  type UpdateSource,
} from "../../../core/mirror/index.ts";
import { collectPlan, type StreamedPlan, type Warn } from "../changes/index.ts";
import { filesByDigest } from "../local/index.ts";
import {
  ApprovalNeededError,
  ConflictError,
  certifiedPolicy,
  fetchChangeList,
  fetchRuleContext,
  type Published,
  refuseSecretFiles,
} from "../publish/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import { approveBuild, type Terms } from "./approve-build.ts";
import { type Comparison, compareBuilds, leafIdentity } from "./compare-builds.ts";
import { leafReader } from "./leaf-reader.ts";
import { type BuildTarget, fetchPendingBuilds, type PendingBuild } from "./pending-builds.ts";
import { withBuilders } from "./with-builders.ts";

/** Our own update. */
interface Build extends BuildTarget {
  readonly client: MirrorClient;
  readonly signer: Signer;
  readonly warn: Warn;
  readonly plan: StreamedPlan;
  readonly source: UpdateSource | undefined;
  readonly allowPrivateKeys: boolean;
  readonly onForeignKey: (path: string, kind: string) => void;
  /** Whether to submit it even if another builder's update differs. */
  readonly mayCompete: boolean;
  /** If set, a build differs only if it has other content at one of these paths. Otherwise it is merely another one. */
  readonly builtPaths?: ReadonlySet<string> | undefined;
  readonly mayHavePending: () => Promise<boolean>;
}

/** Paths in one error message, for each update that differs; and the number of such updates. */
const listedMax = { paths: 100, updates: 5 };

/**
 * Approves a pending update with the same changes, or else calls `submit`. Returns `undefined` if other builders have
 * published the same changes meanwhile. Throws BUILD_DIFFERS, and otherwise as `publishChanges`.
 */
export async function publishBuild(
  build: Build,
  submit: () => Promise<Published>,
): Promise<Published | undefined> {
  try {
    const joined = (await build.mayHavePending()) ? await joinPending(build) : undefined;
    return joined ?? (await submitAndJoin(build, submit));
  } catch (error) {
    const isDuplicate = error instanceof ConflictError && error.paths.length === 0;
    if ((isDuplicate || error instanceof ApprovalNeededError) && (await isPublished(build)))
      return undefined;
    throw error;
  }
}

/** Builders that start together each submit an update. The later ones then see the first, and approve it. */
async function submitAndJoin(build: Build, submit: () => Promise<Published>): Promise<Published> {
  try {
    return await submit();
  } catch (error) {
    const joined =
      error instanceof ApprovalNeededError ? await joinPending(build, error.id) : undefined;
    if (joined === undefined) throw error;
    return joined;
  }
}

/** Approves the oldest update with our changes. Returns `undefined` if there is none, or it is the one just `submitted`. */
async function joinPending(build: Build, submitted?: Digest): Promise<Published | undefined> {
  const [policy, rules] = await Promise.all([
    certifiedPolicy(build.trust, build.writers),
    fetchRuleContext(build.trust, build.writers),
  ]);
  if (policy === undefined || build.plan.total > limits.changesMax) return undefined;
  const candidates = (await fetchPendingBuilds(build)).filter(({ record }) =>
    isCandidate(record, build, { policy, rules }),
  );
  if (candidates.length === 0) return undefined;
  const { plan, local } = await collectPlan(build.plan);
  const reports: string[] = [];
  for (const other of candidates) {
    if (other.id === submitted) break;
    const comparison = await compareWith(other, plan.changes, build);
    if (comparison.kind === "different" && other.record.publisher !== build.signer.publicKey)
      reports.push(describeDifference(other, comparison.paths));
    if (comparison.kind !== "same") continue;
    await refuseSecretFiles(plan.changes, local, build);
    build.warn(`the same changes are pending as ${describeUpdate(other)}`);
    const content = { update: other, changes: comparison.changes, files: filesByDigest(local) };
    return withBuilders(
      await approveBuild(other.id, { ...build, content }, { policy, rules }),
      build,
    );
  }
  reportDifferences(reports, build, submitted);
  return undefined;
}

/** An approval covers the whole record, so it must claim nothing that ours would not. */
function isCandidate(
  record: UpdateRecord,
  { signer, source }: Build,
  { policy, rules }: Terms,
): boolean {
  const { publisher } = record;
  return (
    mayApprove(policy, { publisher, approver: signer.publicKey }, rules) &&
    mayWrite(policy, record, rules.tsMs) &&
    record.embargo === undefined &&
    isDeepStrictEqual(record.source, source)
  );
}

/** An update that cannot be read must not stop the other builders. */
async function compareWith(
  other: PendingBuild,
  ours: readonly Change[],
  { client, writers, tree, plan, warn, builtPaths }: Build,
): Promise<(Comparison & { readonly changes: Uint8Array }) | { readonly kind: "unrelated" }> {
  try {
    const { list, bytes } = await fetchChangeList(other.record, writers);
    if (list.stage !== undefined) return { kind: "unrelated" };
    const comparison = await compareBuilds(ours, list.changes, {
      ours: leafReader(client, tree, plan.baseHeight),
      theirs: leafReader(client, tree, Math.min(list.baseHeight, plan.baseHeight)),
    });
    if (comparison.kind !== "different" || builtPaths === undefined)
      return { ...comparison, changes: bytes };
    const theirs = new Set(list.changes.map(({ path }) => path));
    const paths = comparison.paths.filter((path) => builtPaths.has(path) && theirs.has(path));
    return paths.length === 0 ? { kind: "unrelated" } : { ...comparison, paths, changes: bytes };
  } catch (error) {
    if (!(error instanceof Error && "code" in error)) throw error;
    warn(`warning: cannot compare with ${describeUpdate(other)}: ${error.message}`);
    return { kind: "unrelated" };
  }
}

function describeUpdate({ id, record }: PendingBuild): string {
  return `update ${id.slice(0, 16)} by ${record.publisher.slice(0, 16)}`;
}

function describeDifference(other: PendingBuild, paths: readonly string[]): string {
  const lines = paths.slice(0, listedMax.paths).map((path) => JSON.stringify(path));
  if (paths.length > lines.length) lines.push(`… and ${paths.length - lines.length} more`);
  return [`this build differs from ${describeUpdate(other)} in:`, ...lines].join("\n  ");
}

function reportDifferences(
  reports: readonly string[],
  { mayCompete, warn }: Build,
  submitted: Digest | undefined,
): void {
  if (reports.length === 0) return;
  const text = reports.slice(0, listedMax.updates).join("\n");
  if (mayCompete) return submitted === undefined ? undefined : warn(`warning: ${text}`);
  const advice =
    submitted === undefined
      ? "nothing was signed; if this build is the right one, offer it to the other builders with --propose"
      : `nothing was approved; this build was submitted at the same time, and waits as update ${submitted.slice(0, 16)}`;
  throw new CodedError("BUILD_DIFFERS", `${text}\n${advice}`);
}

async function isPublished({ client, tree, plan }: Build): Promise<boolean> {
  const { height } = await client.newestHead();
  if (height === plan.baseHeight) return false;
  const leafAt = leafReader(client, tree, height);
  for await (const { path, leaf } of plan.changes())
    if (leafIdentity(await leafAt(path)) !== leafIdentity(leaf)) return false;
  return true;
}
