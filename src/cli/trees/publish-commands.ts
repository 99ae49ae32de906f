import { open, writeFile } from "node:fs/promises";
import { type Command, Option } from "commander";
import {
  contentOf,
  type EpochTrust,
  fetchNewestReceipt,
  filesNeededToDelete,
  listEmbargoes,
  type MirrorClient,
  NoHonestServerError,
  type Published,
  publishEmbargoed,
  publishStream,
  refuseMassDeletion,
  refuseSecretFiles,
  type StreamOptions,
  sortByResponsiveness,
  type Trust,
  type VerifiedHead,
} from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import type { Signer } from "../../core/crypto/index.ts";
import {
  isStagingTreeName,
  isTreeName,
  releasedTreeName,
  sealedTreeName,
  type UpdateSource,
} from "../../core/mirror/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import {
  checkTree,
  loadRoleKey,
  openClient,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption, type PrivateKeysFlag } from "../lib/private-keys-flag.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { futureTime } from "../lib/time-flag.ts";
import { warnOfUnusableKey } from "./early-refusal.ts";
import { isNewNetwork } from "./listed-changes.ts";
import { findLocalChanges, type LocalFlags } from "./local-changes.ts";
import { collectPlan, planStream, type StreamedPlan } from "./publish-plan.ts";
import {
  printEmbargoed,
  printPlan,
  printPublished,
  printUnchanged,
  UploadView,
  witnessNotes,
} from "./publish-report.ts";
import { reportPendingReasons } from "./waiting-notes.ts";

export interface PublishFlags extends LocalFlags, PrivateKeysFlag {
  readonly dryRun?: boolean;
  readonly delete?: boolean;
  /** Largest fraction of a tree's files that may be deleted at once, 0 to 1. */
  readonly maxDelete?: number;
  readonly receipt?: string;
  /** When the embargo ends, POSIX milliseconds. */
  readonly embargo?: number;
}

/** `smalti publish`: publishes a directory as a tree. */
export function publishCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("publish <dir> <tree>")
        .description("publish a directory as a tree; only changes are uploaded"),
    ),
  )
    .option("--key <file>", "key file of the publisher")
    .option("--dry-run", "show what would change")
    .option("--delete", "delete files of the tree that are not in the directory")
    .addOption(maxDeleteOption())
    .option(
      "--files-from <file>",
      "look only at the paths that this file lists, one per line; - for standard input",
    )
    .option("--from0", "the paths of --files-from are separated by NUL bytes")
    .option("--strict", "fail on paths that a tree cannot store, instead of skipping them")
    .addOption(allowPrivateKeysOption())
    .option("--checksum", "read every file, even those that look unchanged since the last run")
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .option(
      "--embargo <time>",
      "mirror the release now in encrypted form, and publish it at this time, such as 2027-01-05T14:00Z",
      futureTime("--embargo", { withinMs: limits.embargoMs, within: "year" }),
    )
    .addOption(bwlimitOption())
    .action(withBwlimit(publish));
}

/** The option that limits the percentage of files that may be deleted at once. */
export function maxDeleteOption(): Option {
  return new Option(
    "--max-delete <percent>",
    "refuse to delete more than this percentage of the files",
  )
    .argParser((text: string): number => {
      const [, number] = /^(\d+(?:\.\d+)?)%?$/.exec(text) ?? [];
      if (number === undefined || Number(number) > 100)
        throw new ConfigError("USAGE", `--max-delete takes a percentage such as 50%, not ${text}`);
      return Number(number) / 100;
    })
    .default(0.5, "50%");
}

/**
 * Returns the newest state, or `undefined` if no server has a valid one. Rejects on a stale or contradictory state, so
 * that nothing is published on top of it. An update that deletes needs a state unless the network is new: the tree
 * would look empty, and the deletions would count as done.
 */
function fetchBaseHead(
  client: MirrorClient,
  prefetch: string,
  options: PublishFlags,
): Promise<VerifiedHead | undefined> {
  const isDeleting = options.delete === true && options.dryRun !== true;
  const pendingHead = client.newestHead({ prefetch }).catch(async (error: unknown) => {
    if (!(error instanceof NoHonestServerError)) throw error;
    if (!isDeleting || (await isNewNetwork(client.servers))) return undefined;
    // The first update may have arrived since the first request.
    return client.newestHead({ prefetch });
  });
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

/** Options of an import whose bytes the writers check at the source themselves. */
interface ImportOptions {
  readonly source?: UpdateSource;
  readonly timeoutS?: number;
}

/** Publishes a directory as a tree and prints the result. */
export async function publish(
  directory: string,
  tree: string,
  options: PublishFlags & ImportOptions,
): Promise<void> {
  checkTree(tree);
  if (isStagingTreeName(tree))
    throw new ConfigError(
      "USAGE",
      `${tree} is the name of a staging tree, which is temporary; publish to ${releasedTreeName(tree)}`,
    );
  const { trust, client } = await openClient(options);
  const pendingHead = fetchBaseHead(client, tree, options);
  const rankedWriters = rankWriters(selectServers(options, trust));
  let key: ReturnType<typeof loadRoleKey> | undefined;
  const loadKey = (): ReturnType<typeof loadRoleKey> => (key ??= loadRoleKey(options, "publisher"));
  const remote = { client, trust, tree, head: pendingHead, loadKey };
  const cancelWarning = warnOfUnusableKey(remote, options);
  const changes = await findLocalChanges(directory, remote, options).finally(cancelWarning);
  try {
    const head = await pendingHead;
    const planning = { tree, baseHeight: head?.height ?? 0, delete: options.delete === true };
    const plan = await planStream(changes, planning);
    if (options.dryRun === true) return await dryRun(plan, options);
    if (plan.total === 0) {
      await writeEarlierReceipt({ tree, head, trust, client }, options);
      return printUnchanged(plan, options);
    }
    const [{ deleted }, { maxDelete: share = 0.5 }] = [plan.counts, options];
    const total = await changes.countFiles(filesNeededToDelete(deleted, share));
    refuseMassDeletion(deleted, { total, where: JSON.stringify(tree), share });
    const { signer } = await loadKey();
    if (options.embargo !== undefined) await checkEmbargoAllowed(tree, trust, options);
    await checkReceiptFile(options);
    const { allowPrivateKeys = false, embargo: untilMs } = options;
    const sender = { trust, ...(await rankedWriters()), signer, allowPrivateKeys };
    if (untilMs === undefined) await publishNow(plan, sender, options);
    else await publishLater(plan, sender, { ...options, untilMs });
  } finally {
    changes.close();
  }
}

/** Who publishes, and through which writers. */
interface Sender {
  readonly trust: EpochTrust;
  readonly writers: readonly string[];
  readonly keepOrder: boolean;
  readonly signer: Signer;
  readonly allowPrivateKeys: boolean;
}

async function publishNow(
  plan: StreamedPlan,
  sender: Sender,
  options: PublishFlags & ImportOptions,
): Promise<void> {
  const { tree, baseHeight, total: count } = plan;
  const [upload, startedAt] = [new UploadView(), performance.now()];
  const stopReporting = reportPendingReasons(sender.trust, {
    tree,
    publisher: sender.signer.publicKey,
    isUploading: () => upload.isUploading,
  });
  const publishing = publishStream({
    ...sender,
    ...upload.listeners,
    ...witnessOptions(options),
    tree,
    baseHeight,
    count,
    changes: plan.changes(),
    onStaged: (staged) => upload.noteStaged(staged, count),
  });
  const published = await warnIfInterrupted(tree, publishing).finally(() => {
    stopReporting();
    upload.stop();
  });
  await saveReceipt(published, options);
  printPublished(plan, published, {
    writers: sender.trust.network.writers.length,
    seconds: (performance.now() - startedAt) / 1000,
    isJson: options.output === "json",
    isToSeveral: upload.isToSeveral,
  });
}

async function publishLater(
  plan: StreamedPlan,
  sender: Sender,
  options: PublishFlags & { readonly untilMs: number },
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

/** Shows what publishing would do, which includes refusing a secret. */
async function dryRun(plan: StreamedPlan, options: PublishFlags): Promise<void> {
  for await (const change of plan.changes())
    await refuseSecretFiles([change], contentOf([change]).local, options);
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
  options: PublishFlags,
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

async function saveReceipt({ receipt }: Published, { receipt: file }: PublishFlags): Promise<void> {
  if (file !== undefined) await writeFile(file, `${JSON.stringify(receipt, null, 2)}\n`);
}

/** Throws a system error now if the receipt file is not writable, before the update is published. */
async function checkReceiptFile({ receipt }: PublishFlags): Promise<void> {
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
  options: PublishFlags,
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
}: ImportOptions): Pick<StreamOptions, "source" | "onWitnessed" | "witnessTimeoutMs"> {
  if (source === undefined) return {};
  return { source, onWitnessed: witnessNotes(), witnessTimeoutMs: timeoutS * 1000 };
}
