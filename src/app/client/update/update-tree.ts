import { setTimeout as sleep } from "node:timers/promises";
import { defined, hasCode } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { probePendingBuilds, publishBuild } from "../builders/index.ts";
import {
  collectPlan,
  type LocalChanges,
  type LocalFlags,
  type PublisherSession,
  planStream,
  type Remote,
  refuseTakenDownRelease,
  refuseUngranted,
  type StreamedPlan,
  warnOfUnusableKey,
} from "../changes/index.ts";
import {
  ConflictError,
  type Published,
  type PublishedEmbargo,
  publishEmbargoed,
  publishStream,
  refuseAllSecrets,
  type StreamOptions,
} from "../publish/index.ts";
import { fetchBaseHead, rankWriters } from "./base-state.ts";
import { refuseRepositoryDamage } from "./repository-gate.ts";
import {
  checkDeletions,
  checkEmbargoAllowed,
  type DeletionLimits,
  foreignKeyHandler,
  warnOfDeletions,
  warnOfWaitingRelease,
} from "./safeguards.ts";

/** What an update may do. */
export interface UpdateOptions extends LocalFlags, DeletionLimits {
  /** Whether the update has no local side. */
  readonly isEdit?: boolean;
  /** Whether the user has named what it deletes, as for `rm` and `rollback`. */
  readonly isRemoval?: boolean;
  /** Whether to publish private keys that are meant to be public. Never the key that signs. */
  readonly allowPrivateKeys?: boolean;
  /** Whether to submit a build that differs from another builder's. */
  readonly propose?: boolean;
  /** The paths at which another build must not differ. Default: all. */
  readonly builtPaths?: ReadonlySet<string>;
}

type Listeners = Pick<
  StreamOptions,
  "onProgress" | "onSlowWriter" | "onStaged" | "onWitnessed" | "witnessTimeoutMs"
>;
type Release = Omit<Parameters<typeof publishEmbargoed>[0], "directory"> & Pick<Remote, "trust">;

/** A publisher, and the moments of an update at which it acts. */
export interface UpdateSession extends PublisherSession {
  /** Called in a dry run, while the changes can still be read. */
  readonly onPreview?: (plan: StreamedPlan) => Promise<void>;
  /** The last moment at which a rejection prevents the update. Returns the listeners of the upload. */
  readonly beforeSending: (plan: StreamedPlan, signer: Signer) => Promise<Listeners>;
  /** Required for an embargo: calls `send` with a temporary directory for the encrypted files. */
  readonly withRelease?: (
    release: Release,
    send: (directory: string) => Promise<PublishedEmbargo>,
  ) => Promise<PublishedEmbargo>;
}

/** What has become of an update. The changes of its plan can no longer be read. */
export type UpdateResult = { readonly plan: StreamedPlan } & (
  | { readonly kind: "previewed" }
  | { readonly kind: "unchanged"; readonly head: VerifiedHead | undefined }
  | { readonly kind: "published"; readonly published: Published }
  | { readonly kind: "embargoed"; readonly published: PublishedEmbargo; readonly untilMs: number }
);

/** A tree, and how to find its changes. */
export interface TreeUpdate {
  readonly tree: string;
  readonly options: UpdateOptions;
  readonly findChanges: (remote: Remote) => Promise<LocalChanges>;
}

interface Run extends Remote, UpdateSession {
  readonly rankedWriters: ReturnType<typeof rankWriters>;
  readonly mayHavePending: () => Promise<boolean>;
}

/** How long an edit of a repository is repeated, and the longest pause: in milliseconds, and in durations of an attempt. */
const retry = { forMs: 600_000, pauseMsMax: 30_000, pauseFactorMax: 8 };

/** Publishes an update. If it edits indices that another publisher has changed first, it starts again from those. */
export async function updateTree(
  session: UpdateSession,
  update: TreeUpdate,
): Promise<UpdateResult> {
  const endMs = performance.now() + retry.forMs;
  const baseHeights: number[] = [];
  const findChanges = async (remote: Remote): Promise<LocalChanges> => {
    const changes = await update.findChanges(remote);
    if (changes.repository !== undefined) baseHeights.push((await remote.head)?.height ?? 0);
    return changes;
  };
  for (let attempt = 1; ; attempt++) {
    const startedMs = performance.now();
    try {
      return await attemptUpdate(session, { ...update, findChanges });
    } catch (error) {
      // Without a new height, the cause is no other publisher.
      const isFutile = baseHeights.length < attempt || baseHeights.at(-1) === baseHeights.at(-5);
      if (!(error instanceof ConflictError) || isFutile || startedMs > endMs) throw error;
    }
    if (attempt === 1) session.warn("another publisher has changed the indices; trying again");
    const factor = Math.min(2 ** attempt, retry.pauseFactorMax);
    await sleep(
      Math.random() * Math.min(retry.pauseMsMax, factor * (performance.now() - startedMs)),
    );
  }
}

/** Finds the changes, plans them, checks the plan, and sends it. */
async function attemptUpdate(
  session: UpdateSession,
  { tree, options, findChanges }: TreeUpdate,
): Promise<UpdateResult> {
  const { trust, client, writers } = session;
  const probing = new AbortController();
  // These requests run while the directory is read.
  const run: Run = {
    ...session,
    tree,
    head: fetchBaseHead(client, tree),
    rankedWriters: rankWriters(writers()),
    mayHavePending: probePendingBuilds({ trust, tree, writers: writers() }, probing.signal),
  };
  const cancelWarning = warnOfUnusableKey(run, options);
  let changes: LocalChanges | undefined;
  try {
    changes = await findChanges(run).finally(cancelWarning);
    const head = await run.head;
    const plan = await planStream(changes, {
      tree,
      baseHeight: head?.height ?? 0,
      delete: options.delete === true,
    });
    if (plan.total > 0 && changes.repository === undefined)
      await refuseRepositoryDamage(plan, run, {
        mayEnd: mayEndRepository(options),
        mayDelist: options.delete === true,
      });
    if (options.embargo !== undefined) await refuseTakenDownRelease(plan.changes(), run);
    else if (plan.total > 0) await warnOfWaitingRelease(run, head);
    if (options.dryRun === true) {
      await warnOfDeletions(plan, changes, { ...options, warn: run.warn });
      return await preview(plan, run, options);
    }
    if (plan.total === 0) return { kind: "unchanged", plan, head };
    await checkDeletions(plan, changes, options);
    return await send(plan, run, options);
  } finally {
    probing.abort();
    changes?.close();
  }
}

/** An import may have its limit lifted for the sake of its source. */
const mayEndRepository = ({ isRemoval, maxDelete, isThirdParty }: UpdateOptions): boolean =>
  isRemoval === true || (maxDelete === 1 && isThirdParty === undefined);

/** Shows what publishing would do, which includes refusing a secret, or a change without a grant. */
async function preview(
  plan: StreamedPlan,
  run: Run,
  options: UpdateOptions,
): Promise<UpdateResult> {
  await refuseAllSecrets(plan.changes(), {
    ...options,
    onForeignKey: foreignKeyHandler(run, options),
  });
  if (plan.total > 0) await refuseUngranted(plan.changes(), run, options);
  await run.onPreview?.(plan);
  return { kind: "previewed", plan };
}

/** Who signs, and through which writers. */
interface Sender extends Listeners, Pick<Run, "trust" | "client" | "warn" | "mayHavePending"> {
  readonly writers: readonly string[];
  readonly keepOrder: boolean;
  readonly signer: Signer;
  readonly allowPrivateKeys: boolean;
  readonly onForeignKey: (path: string, kind: string) => void;
}

async function send(plan: StreamedPlan, run: Run, options: UpdateOptions): Promise<UpdateResult> {
  const { trust, client, warn, mayHavePending } = run;
  const { allowPrivateKeys = false, embargo: untilMs } = options;
  const { signer } = await run.loadKey();
  if (untilMs !== undefined) await checkEmbargoAllowed(run);
  const sender = {
    trust,
    client,
    warn,
    mayHavePending,
    signer,
    allowPrivateKeys,
    onForeignKey: foreignKeyHandler(run, options),
    ...(await run.rankedWriters()),
    ...(await run.beforeSending(plan, signer)),
  };
  try {
    if (untilMs === undefined) return await publishNow(plan, sender, options);
    const release = { ...sender, ...(await collectPlan(plan)), untilMs };
    const withRelease = defined(run.withRelease, "a session that offers embargoes");
    const published = await withRelease(release, (directory) =>
      publishEmbargoed({ ...release, directory }),
    );
    return { kind: "embargoed", plan, published, untilMs };
  } catch (error) {
    // Searching all files beforehand would read them twice in every run.
    if (hasCode(error, "KEY_UNSAFE")) await refuseAllSecrets(plan.changes(), sender);
    // The writers do not say which path the grant lacks.
    if (hasCode(error, "NOT_PERMITTED")) await refuseUngranted(plan.changes(), run, options);
    throw error;
  }
}

async function publishNow(
  plan: StreamedPlan,
  sender: Sender,
  options: UpdateOptions,
): Promise<UpdateResult> {
  const { tree, baseHeight, total: count } = plan;
  const { source, builtPaths } = options;
  const submit = (): Promise<Published> =>
    publishStream({
      ...sender,
      ...(source && { source }),
      tree,
      baseHeight,
      count,
      changes: plan.changes(),
    });
  // Edits and imports are not builds: a newer one is expected to differ.
  const mayCompete =
    options.propose === true || options.isEdit === true || options.isThirdParty !== undefined;
  const published = await publishBuild(
    { ...sender, tree, plan, source, mayCompete, builtPaths },
    submit,
  );
  if (published !== undefined) return { kind: "published", plan, published };
  // Other builders have published the same changes meanwhile.
  const head = await sender.client.newestHead();
  const counts = { added: 0, changed: 0, deleted: 0 };
  return { kind: "unchanged", plan: { ...plan, baseHeight: head.height, counts }, head };
}
