import { setTimeout as sleep } from "node:timers/promises";
import { refuseAllSecrets } from "../../app/client/publish/index.ts";
import { codeOf } from "../../core/base/index.ts";
// Plans an update, sends it, and prints the result: the part that `publish`, `import`, `rm`, `cp` and `rollback` share.

import { open, writeFile } from "node:fs/promises";
import { filesNeededToDelete, refuseMassDeletion } from "../../app/client/local/index.ts";
import {
  fetchNewestReceipt,
  listEmbargoes,
  type Published,
  publishEmbargoed,
  publishStream,
  refuseForeignKey,
  type StreamOptions,
} from "../../app/client/publish/index.ts";
import {
  type EpochTrust,
  type MirrorClient,
  NoHonestServerError,
  sortByResponsiveness,
} from "../../app/client/verify/index.ts";
import { ConfigError, formatLink } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Signer } from "../../core/crypto/index.ts";
import { isTreeName, releasedTreeName, sealedTreeName } from "../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../core/proof/index.ts";
import { probePendingBuilds } from "../builders/pending-builds.ts";
import { publishBuild } from "../builders/publish-build.ts";
import { warnOfWaitingRelease } from "../diagnostics/lost-releases.ts";
import { loadRoleKey, openClient, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import type { PrivateKeysFlag } from "../lib/private-keys-flag.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import type { LocalFlags, Remote } from "./compared.ts";
import { refuseUngranted, warnOfUnusableKey } from "./early-refusal.ts";
import { isNewNetwork } from "./listed-changes.ts";
import type { LocalChanges } from "./local-changes.ts";
import { collectPlan, planStream, type StreamedPlan } from "./publish-plan.ts";
import {
  printEmbargoed,
  printPlan,
  printPublished,
  printUnchanged,
  UploadView,
  witnessNotes,
} from "./publish-report.ts";
import { refuseTakenDownRelease } from "./taken-down-changes.ts";
import { reportPendingReasons } from "./waiting-notes.ts";

export interface UpdateFlags extends LocalFlags, PrivateKeysFlag {
  /** Whether the update has no local side. */
  readonly isEdit?: boolean;
  /** Largest fraction of a tree's files that may be deleted at once, 0 to 1. */
  readonly maxDelete?: number;
  /** Whether `maxDelete` protects even the smallest tree from an empty directory. */
  readonly refusesEmptyDirectory?: boolean;
  readonly receipt?: string;
  /** Whether to submit a build that differs from another builder's. */
  readonly propose?: boolean;
  /** The mirror in the download link. Default: the writer that received the update. */
  readonly linkMirror?: string;
  /** How long to wait for the writers to check `source`, seconds. */
  readonly timeoutS?: number;
}

/** Delays between requests for the first state of servers that are about to serve one, milliseconds. */
const headRetriesMs = [0, 250, 1000];

/**
 * Returns the newest state, or `undefined` if no server has a valid one. Rejects on a stale or contradictory state, so
 * that nothing is published on top of it. An update that deletes needs a state unless the network is new: the tree
 * would look empty, and the deletions would count as done.
 */
function fetchBaseHead(
  client: MirrorClient,
  prefetch: string,
  options: UpdateFlags,
): Promise<VerifiedHead | undefined> {
  const isDeleting = options.delete === true && options.dryRun !== true;
  const attempt = ([delayMs, ...later]: readonly number[]): Promise<VerifiedHead | undefined> =>
    client.newestHead({ prefetch }).catch(async (error: unknown) => {
      if (!(error instanceof NoHonestServerError)) throw error;
      if (!isDeleting || (await isNewNetwork(client.servers))) return undefined;
      if (delayMs === undefined) throw error;
      await sleep(delayMs);
      return attempt(later);
    });
  const pendingHead = attempt(headRetriesMs);
  // The caller awaits it only after reading the directory. Until then, a rejection must count as handled.
  pendingHead.catch(() => undefined);
  return pendingHead;
}

/** How long it is known which writers respond, milliseconds. */
const rankingValidMs = 5000;

/** Finds the writers that respond while the update is planned, which saves a round trip if planning is quick. */
function rankWriters(
  writers: readonly string[],
): () => Promise<{ readonly writers: readonly string[]; readonly keepOrder: boolean }> {
  const [startedMs, ranked] = [performance.now(), sortByResponsiveness(writers)];
  return async () =>
    performance.now() - startedMs < rankingValidMs
      ? { writers: await ranked, keepOrder: true }
      : { writers, keepOrder: false };
}

/** Publishes the changes that `findChanges` returns, or with `--dry-run` shows them. */
export async function updateTree(
  tree: string,
  options: UpdateFlags,
  findChanges: (remote: Remote) => Promise<LocalChanges>,
): Promise<void> {
  const { trust, client } = await openClient(options);
  const pendingHead = fetchBaseHead(client, tree, options);
  const rankedWriters = rankWriters(selectServers(options, trust));
  let key: ReturnType<typeof loadRoleKey> | undefined;
  const loadKey = (): ReturnType<typeof loadRoleKey> => (key ??= loadRoleKey(options, "publisher"));
  const remote = { client, trust, tree, head: pendingHead, loadKey };
  const cancelWarning = warnOfUnusableKey(remote, options);
  const probing = new AbortController();
  const mayHavePending = probePendingBuilds(
    { trust, tree, writers: selectServers(options, trust) },
    probing.signal,
  );
  let changes: LocalChanges | undefined;
  try {
    changes = await findChanges(remote).finally(cancelWarning);
    const head = await pendingHead;
    const planning = { tree, baseHeight: head?.height ?? 0, delete: options.delete === true };
    const plan = await planStream(changes, planning);
    if (options.embargo !== undefined) await refuseTakenDownRelease(plan.changes(), remote);
    else if (plan.total > 0) await warnOfWaitingRelease(remote, head);
    if (options.dryRun === true) return await dryRun(plan, remote, options);
    if (plan.total === 0) {
      await writeEarlierReceipt({ tree, head, trust, client }, options);
      return printUnchanged(plan, options);
    }
    const [{ deleted }, { maxDelete: share = 0.5 }] = [plan.counts, options];
    refuseEmptyDirectory(tree, changes, options);
    const total = await changes.countFiles(filesNeededToDelete(deleted, share));
    refuseMassDeletion(deleted, { total, where: JSON.stringify(tree), share });
    const { signer } = await loadKey();
    if (options.embargo !== undefined) await checkEmbargoAllowed(tree, trust, options);
    await checkReceiptFile(options);
    const { allowPrivateKeys = false } = options;
    const sender = {
      trust,
      ...(await rankedWriters()),
      signer,
      client,
      mayHavePending,
      allowPrivateKeys,
      onForeignKey: foreignKeyHandler(options),
    };
    await send(plan, sender, options);
  } finally {
    probing.abort();
    changes?.close();
  }
}

/** Who publishes, and through which writers. */
interface Sender {
  readonly trust: EpochTrust;
  readonly writers: readonly string[];
  readonly keepOrder: boolean;
  readonly client: MirrorClient;
  readonly mayHavePending: () => Promise<boolean>;
  readonly signer: Signer;
  readonly allowPrivateKeys: boolean;
  readonly onForeignKey: (path: string, kind: string) => void;
}

/** Maximum number of warnings about private keys in one update. */
const keyWarningsMax = 20;

/** Keys in another archive only get a warning: a test fixture upstream must not stop a mirror's updates. */
function foreignKeyHandler({ isThirdParty }: UpdateFlags): Sender["onForeignKey"] {
  if (isThirdParty !== true) return refuseForeignKey;
  let count = 0;
  return (path, kind) => {
    if (++count > keyWarningsMax) return;
    const more = count === keyWarningsMax ? "; further keys are not listed" : "";
    printStderr(
      `warning: ${JSON.stringify(path)} of the source contains ${kind}, which is mirrored unless --exclude leaves it out${more}`,
    );
  };
}

async function send(plan: StreamedPlan, sender: Sender, options: UpdateFlags): Promise<void> {
  const { embargo: untilMs } = options;
  try {
    if (untilMs === undefined) await publishNow(plan, sender, options);
    else await publishLater(plan, sender, { ...options, untilMs });
  } catch (error) {
    // Searching all files beforehand would read them twice in every run.
    if (codeOf(error) === "KEY_UNSAFE") await refuseAllSecrets(plan.changes(), sender);
    throw error;
  }
}

async function publishNow(plan: StreamedPlan, sender: Sender, options: UpdateFlags): Promise<void> {
  const { tree, baseHeight, total: count } = plan;
  const [upload, startedAt] = [new UploadView(), performance.now()];
  const stopReporting = reportPendingReasons(sender.trust, {
    tree,
    publisher: sender.signer.publicKey,
    isUploading: () => upload.isUploading,
  });
  const submit = (): Promise<Published> =>
    publishStream({
      ...sender,
      ...upload.listeners,
      ...witnessOptions(options),
      tree,
      baseHeight,
      count,
      changes: plan.changes(),
      onStaged: (staged) => upload.noteStaged(staged, count),
    });
  // Edits and imports are not builds: a newer one is expected to differ.
  const mayCompete =
    options.propose === true || options.isEdit === true || options.isThirdParty !== undefined;
  const publishing = publishBuild(
    { ...sender, tree, plan, source: options.source, mayCompete },
    submit,
  );
  const published = await warnIfInterrupted(tree, publishing).finally(() => {
    stopReporting();
    upload.stop();
  });
  if (published === undefined) return reportOvertaken(plan, sender, options);
  await saveReceipt(published, options);
  const place = {
    mirror: options.linkMirror ?? published.writer,
    identity: sender.trust.network.group,
  };
  printPublished(plan, published, {
    link:
      plan.path === undefined
        ? undefined
        : formatLink({ ...place, target: `${tree}/${plan.path}` }),
    writers: sender.trust.network.writers.length,
    seconds: (performance.now() - startedAt) / 1000,
    isJson: options.output === "json",
    isToSeveral: upload.isToSeveral,
  });
}

/** Reports a plan that other builders have published meanwhile. */
async function reportOvertaken(
  plan: StreamedPlan,
  sender: Sender,
  options: UpdateFlags,
): Promise<void> {
  const head = await sender.client.newestHead();
  await writeEarlierReceipt({ ...sender, tree: plan.tree, head }, options);
  const counts = { added: 0, changed: 0, deleted: 0 };
  printUnchanged({ ...plan, baseHeight: head.height, counts }, options);
}

async function publishLater(
  plan: StreamedPlan,
  sender: Sender,
  options: UpdateFlags & { readonly untilMs: number },
): Promise<void> {
  const release = { ...sender, ...(await collectPlan(plan)), untilMs: options.untilMs };
  // Imported lazily: it loads the threshold-signing code, which other updates do not need.
  await (await import("../threshold-keys/signing-obstacles.ts")).warnIfUnsignable(release);
  const upload = new UploadView();
  const sealed = await withTemporaryDirectory(
    "an encrypted copy of the changed files",
    (directory) => publishEmbargoed({ ...release, ...upload.listeners, directory }),
  ).finally(() => upload.stop());
  await saveReceipt(sealed, options);
  printEmbargoed(plan, sealed, options);
}

/** Shows what publishing would do, which includes refusing a secret, or a change without a grant. */
async function dryRun(plan: StreamedPlan, remote: Remote, options: UpdateFlags): Promise<void> {
  const policy = { ...options, onForeignKey: foreignKeyHandler(options) };
  await refuseAllSecrets(plan.changes(), policy);
  if (plan.total > 0) await refuseUngranted(plan.changes(), remote, options);
  await printPlan(plan, options);
}

/** Prints a warning if a signal ends the command while an update is in flight, since the update cannot be recalled. */
function warnIfInterrupted<T>(tree: string, publishing: Promise<T>): Promise<T> {
  const signals = ["SIGINT", "SIGTERM"] as const;
  const stop = (): void => {
    for (const signal of signals) process.off(signal, warn);
  };
  const warn = (signal: NodeJS.Signals): void => {
    stop();
    printStderr(
      `\nsmalti: interrupted, but the update may still be published: see smalti log ${tree}, or run this again`,
    );
    process.kill(process.pid, signal);
  };
  for (const signal of signals) process.on(signal, warn);
  return publishing.finally(stop);
}

/**
 * Checks that a tree can get an embargo. Two releases of one tree nearly always change the same files, so the later one
 * would be refused when its embargo ends.
 */
async function checkEmbargoAllowed(
  tree: string,
  trust: Trust,
  options: UpdateFlags,
): Promise<void> {
  if (!isTreeName(sealedTreeName(tree, "00000000")))
    throw new ConfigError("USAGE", "with --embargo, a tree name can have at most 55 characters");
  const embargoes = await listEmbargoes(trust, selectServers(options, trust));
  const first = embargoes.find(
    (embargo) => releasedTreeName(embargo.tree) === tree && embargo.phase !== "void",
  );
  if (first === undefined) return;
  throw new CodedError(
    "CONFLICT",
    `${tree} already has an embargoed release; lift or withdraw it first: smalti embargo withdraw ${first.id.slice(0, 16)}`,
  );
}

async function saveReceipt({ receipt }: Published, { receipt: file }: UpdateFlags): Promise<void> {
  if (file !== undefined) await writeFile(file, `${JSON.stringify(receipt, null, 2)}\n`);
}

/** Throws a system error now if the receipt file is not writable, before the update is published. */
async function checkReceiptFile({ receipt }: UpdateFlags): Promise<void> {
  if (receipt !== undefined) await (await open(receipt, "a")).close();
}

/** When there is nothing to publish, saves the receipt of the update that produced the tree's current content. */
async function writeEarlierReceipt(
  context: {
    readonly tree: string;
    readonly head: VerifiedHead | undefined;
    readonly trust: Trust;
    readonly client: MirrorClient;
  },
  options: UpdateFlags,
): Promise<void> {
  const { tree, head, trust, client } = context;
  const { receipt: file } = options;
  if (file === undefined || (await client.rootOf(head, tree)) === undefined) return;
  const { receipt, verified } = await fetchNewestReceipt(
    trust,
    selectServers(options, trust),
    tree,
  );
  if ((await client.rootOf(verified.state, tree)) !== (await client.rootOf(head, tree)))
    throw new CodedError(
      "WRONG_PROOF",
      `the servers returned no receipt for the current content of ${tree}; try other servers with --from`,
    );
  await writeFile(file, `${JSON.stringify(receipt, null, 2)}\n`);
}

function witnessOptions({
  source,
  timeoutS = 30,
}: UpdateFlags): Pick<StreamOptions, "source" | "onWitnessed" | "witnessTimeoutMs"> {
  if (source === undefined) return {};
  return { source, onWitnessed: witnessNotes(), witnessTimeoutMs: timeoutS * 1000 };
}

function refuseEmptyDirectory(
  tree: string,
  { isDirectoryEmpty }: LocalChanges,
  { refusesEmptyDirectory, maxDelete }: UpdateFlags,
): void {
  if (refusesEmptyDirectory !== true || !isDirectoryEmpty || maxDelete === 1) return;
  throw new CodedError(
    "TOO_MANY_DELETIONS",
    `the directory has no files to publish, and may not be mounted; nothing was changed. To delete the files of ${JSON.stringify(tree)}: --max-delete 100%`,
  );
}
