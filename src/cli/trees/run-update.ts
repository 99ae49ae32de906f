// Runs an update and prints its course: the part that `publish`, `import`, `rm`, `cp` and `rollback` share.

import { open, writeFile } from "node:fs/promises";
import {
  fetchEarlierReceipt,
  type TreeUpdate,
  type UpdateOptions,
  type UpdateResult,
  type UpdateSession,
  updateTree,
} from "../../app/client/update/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { ConfigError, formatLink } from "../../app/shared/genesis/index.ts";
import { defined, type PublicKey } from "../../core/base/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { type CommonOptions, loadRoleKey, openClient, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { type SelectionFlags, warnOfSlip } from "./filter-flags.ts";
import {
  printEmbargoed,
  printPlan,
  printPublished,
  printUnchanged,
  UploadView,
  witnessNotes,
} from "./publish-report.ts";
import { reportPendingReasons } from "./waiting-notes.ts";

export interface UpdateFlags extends UpdateOptions, CommonOptions, SelectionFlags {
  readonly receipt?: string;
  /** `false` for `--no-gpg-key`. */
  readonly gpgKey?: string | false;
  /** The key, if the command has read it already. */
  readonly loadedKey?: LoadedKey;
  /** Whether to print no result. */
  readonly isQuiet?: boolean;
  readonly onPublished?: (height: number) => void;
  readonly onUnchanged?: (height: number) => void;
  /** The mirror in the download link. Default: the writer that received the update. */
  readonly linkMirror?: string;
  /** How long to wait for the writers to check `source`, seconds. */
  readonly timeoutS?: number;
}

/** Publishes an update, or with `--dry-run` shows it. */
export async function runUpdate(update: TreeUpdate, flags: UpdateFlags): Promise<void> {
  const { trust, client } = await openClient(flags);
  let key = flags.loadedKey && Promise.resolve(flags.loadedKey);
  let sending: Sending | undefined;
  const session: UpdateSession = {
    trust,
    client,
    writers: () => selectServers(flags, trust),
    // The file may be a pipe.
    loadKey: () => (key ??= loadRoleKey(flags, "publisher")),
    warn: printStderr,
    onSlip: warnOfSlip,
    latestDateS: sourceDateS,
    gpgKey: (flags.gpgKey ?? process.env["SMALTI_GPG_KEY"]) || undefined,
    startReading: () => progressBar("reading", "files"),
    onPreview: (plan) => printPlan(plan, flags),
    beforeSending: async ({ tree, total }, { publicKey: publisher }) => {
      // A file that is not writable must fail before the update is published.
      if (flags.receipt !== undefined) await (await open(flags.receipt, "a")).close();
      sending?.stop();
      sending = showSending(trust, { tree, publisher }, flags);
      const { upload } = sending;
      return {
        ...upload.listeners,
        onWitnessed: witnessNotes(),
        witnessTimeoutMs: (flags.timeoutS ?? 30) * 1000,
        onStaged: (staged) => upload.noteStaged(staged, total),
      };
    },
    withRelease: async (release, send) => {
      // Imported lazily: it loads the threshold-signing code, which other updates do not need.
      await (await import("./signing-obstacles.ts")).warnIfUnsignable(release);
      return withTemporaryDirectory("an encrypted copy of the changed files", send);
    },
  };
  const result = await updateTree(session, update).finally(() => sending?.stop());
  await saveReceipt(result, session, flags);
  if (result.kind === "published") flags.onPublished?.(result.published.verified.height);
  if (result.kind === "unchanged") flags.onUnchanged?.(result.plan.baseHeight);
  if (flags.isQuiet !== true) printResult(result, trust, sending, { ...flags, ...update.options });
}

interface Sending {
  readonly upload: UploadView;
  readonly startedMs: number;
  stop(): void;
}

function showSending(
  trust: EpochTrust,
  update: { readonly tree: string; readonly publisher: PublicKey },
  { embargo }: UpdateFlags,
): Sending {
  const upload = new UploadView();
  const isUploading = (): boolean => upload.isUploading;
  const stops =
    embargo === undefined
      ? [reportPendingReasons(trust, { ...update, isUploading }), warnIfInterrupted(update.tree)]
      : [];
  const stop = (): void => {
    for (const one of stops) one();
    upload.stop();
  };
  return { upload, startedMs: performance.now(), stop };
}

/** Until the returned function is called, warns if a signal ends the command: an update cannot be recalled. */
function warnIfInterrupted(tree: string): () => void {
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
  return stop;
}

async function saveReceipt(
  result: UpdateResult,
  session: UpdateSession,
  { receipt: file }: UpdateFlags,
): Promise<void> {
  if (file === undefined || result.kind === "previewed") return;
  const found =
    result.kind === "unchanged"
      ? await fetchEarlierReceipt(session, result.plan.tree, result.head)
      : result.published;
  if (found !== undefined) await writeFile(file, `${JSON.stringify(found.receipt, null, 2)}\n`);
}

function printResult(
  result: UpdateResult,
  { network }: EpochTrust,
  sending: Sending | undefined,
  flags: UpdateFlags,
): void {
  const { plan } = result;
  if (result.kind === "previewed") return;
  if (result.kind === "unchanged") return printUnchanged(plan, flags);
  if (result.kind === "embargoed")
    return printEmbargoed(plan, result.published, { ...flags, untilMs: result.untilMs });
  const { upload, startedMs } = defined(sending, "a published update was sent");
  const place = { mirror: flags.linkMirror ?? result.published.writer, identity: network.group };
  printPublished(plan, result.published, {
    link:
      plan.path === undefined
        ? undefined
        : formatLink({ ...place, target: `${plan.tree}/${plan.path}` }),
    writers: network.writers.length,
    seconds: (performance.now() - startedMs) / 1000,
    isJson: flags.output === "json",
    isToSeveral: upload.isToSeveral,
  });
}

function sourceDateS(): number | undefined {
  const text = process.env["SOURCE_DATE_EPOCH"];
  if (!text) return undefined;
  if (/^\d{1,12}$/.test(text)) return Number(text);
  throw new ConfigError("USAGE", "SOURCE_DATE_EPOCH must be a number of seconds since 1970");
}
