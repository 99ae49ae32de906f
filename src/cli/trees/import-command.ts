import { statSync } from "node:fs";
import { resolve } from "node:path";
import { type Command, InvalidArgumentError, Option } from "commander";
import {
  type ImportOptions,
  type ImportSession,
  type ImportTerms,
  importOnce,
  repeatImport,
} from "../../app/client/import-run/index.ts";
import { mergeUpdate } from "../../app/client/update/index.ts";
import { checkTree } from "../../app/client/view/index.ts";
import { clearLastFailure, recordLastFailure } from "../../app/host/inspection/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { currentBandwidth } from "../../app/shared/http/index.ts";
import {
  type ImportProgress,
  parseSourceKind,
  type SourceSpec,
  sourceKinds,
  stopPrograms,
  withoutLogin,
} from "../../app/shared/import/index.ts";
import { bytesText, hasCode, limits, messageOf } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { homeDirectory, loadTrust, secondsFlag, withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption } from "../lib/private-keys-flag.ts";
import { progressBar } from "../lib/progress.ts";
import { withCleanupOnSignal } from "../lib/signals.ts";
import { addTimeoutOption } from "../lib/timeout-flag.ts";
import { deleteExcludedOption, filterIdentity, withFilter } from "./filter-flags.ts";
import { withImportCache } from "./import-cache.ts";
import { withImportMetrics } from "./import-metrics.ts";
import { type PublishFlags, publish } from "./publish-commands.ts";
import { runUpdate } from "./run-update.ts";

interface ImportFlags extends PublishFlags, ImportOptions {
  readonly timeout: number;
  readonly every?: number;
  readonly metricsFile?: string;
  readonly cache?: string;
}

/** `smalti import`: mirrors an archive from outside the network into a tree. */
export function importCommand(program: Command): void {
  const command = withOutput(
    withTrust(
      program
        .command("import <kind> <url> <tree>")
        .description(`mirror an external archive into a tree; kinds: ${sourceKinds.join(", ")}`),
    ),
  )
    .option("--key <file>", "key file of the publisher")
    .option(
      "--observers [n]",
      "publish only if this many writers fetch the same content from the source themselves (default and minimum: a quorum)",
      observersFlag,
    );
  addTimeoutOption(
    command,
    "with --observers: how long to wait while too few writers can confirm the content at the source",
    "30s",
  );
  withFilter(command, { defersError: true })
    .addOption(deleteExcludedOption().conflicts("keep"))
    .option(
      "--every <time>",
      "keep running, and import again at this interval (15m, 1h)",
      secondsFlag,
    )
    .addOption(
      new Option(
        "--metrics-file <file>",
        "record the result of each run in this .prom file, for Prometheus",
      ).conflicts("dryRun"),
    )
    .addOption(
      new Option(
        "--add",
        "npm, pypi: add versions to a repository, and never replace or delete one",
      ).conflicts("deleteExcluded"),
    )
    .option(
      "--keep",
      "keep files in the tree that the source no longer has; with --add, keep them in the index too",
    )
    .addOption(maxDeleteOption())
    .option(
      "--no-strict",
      "skip paths that a tree cannot store, and packages that the source lacks, instead of failing",
    )
    .addOption(allowPrivateKeysOption())
    .option("--dry-run", "show what would change")
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .option("--also <url...>", "URLs in private networks that the source may redirect or link to")
    .option("--cache <dir>", "directory for fetched files (default: import/ in the home directory)")
    .option("--suite <name...>", "apt: suites to import")
    .option("--component <name...>", "apt: components (default: all)")
    .option("--arch <name...>", "apt: architectures, or source (default: all)")
    .option("--keyring <file>", "apt: keys that must have signed the suites (needs gpgv)", oneFile)
    .option(
      "--package <name...>",
      "npm: NAME[@VERSION]; pypi: NAME[==VERSION]; apt: NAME[=VERSION], with its dependencies",
    )
    .option(
      "--lock <file>",
      "npm, pypi: all packages of a lock file of npm, pnpm, Yarn or uv, a pinned requirements.txt or a pylock.toml",
      oneFile,
    )
    .addOption(bwlimitOption())
    .action(
      withBwlimit((...args: [kind: string, url: string, tree: string, flags: ImportFlags]) => {
        const [kind, url, tree, flags] = args;
        return withCleanupOnSignal(stopPrograms, () =>
          runImport(parseSource(kind, url), tree, flags),
        );
      }),
    );
}

function observersFlag(text: string): number {
  const count = Number(text);
  if (!Number.isInteger(count) || count < 1 || count > limits.committeeWritersMax)
    throw new ConfigError("USAGE", `--observers takes a number of writers, not ${text}`);
  return count;
}

function parseSource(kindText: string, address: string): SourceSpec {
  const kind = parseSourceKind(kindText);
  return { kind, ...(kind === "dir" ? { url: resolve(address) } : withoutLogin(kind, address)) };
}

async function runImport(spec: SourceSpec, tree: string, flags: ImportFlags): Promise<void> {
  checkTree(tree);
  const { every, metricsFile: path } = flags;
  const counted = async (run: () => Promise<void>): Promise<() => Promise<void>> =>
    path === undefined ? run : withImportMetrics({ path, tree }, run);
  const record = async (error: unknown): Promise<never> => {
    // A command that is mistyped says nothing about the scheduled one.
    const isTrial =
      flags.dryRun === true || (hasCode(error, "USAGE") && error !== flags.filterError);
    if (!isTrial) await recordLastFailure(homeDirectory(flags), error, tree);
    throw error;
  };
  try {
    checkFlags(spec, flags);
  } catch (error) {
    return (await counted(() => record(error)))();
  }
  const run = await counted(() =>
    withImportCache(flags, (cache) =>
      importOnce({ spec, tree }, flags, sessionOf({ spec, tree, cache }, flags)),
    ).then(() => (flags.dryRun ? undefined : clearLastFailure(homeDirectory(flags), tree)), record),
  );
  if (every === undefined) return run();
  const onError = (error: unknown): void => printStderr(`smalti: ${messageOf(error)}`);
  return repeatImport(run, { intervalMs: every * 1000, onError });
}

function checkFlags(spec: SourceSpec, flags: ImportFlags): void {
  const { every = 1, observers, filterError } = flags;
  if (filterError !== undefined) throw filterError;
  refuseOtherKinds(spec, flags);
  if (spec.kind === "git") warnOfGitLimits(flags);
  if (observers !== undefined && spec.login !== undefined)
    throw new ConfigError(
      "USAGE",
      "the writers cannot check a source that needs a password; omit --observers",
    );
  if (every < 1 || !Number.isFinite(every))
    throw new ConfigError("USAGE", "--every takes a duration of at least 1s");
  for (const option of flags.every === undefined ? [] : (["lock", "keyring"] as const))
    if (statSync(flags[option] ?? "", { throwIfNoEntry: false })?.isFile() === false)
      throw new ConfigError(
        "USAGE",
        `--every reads --${option} for each import; name a file, not a pipe`,
      );
}

function sessionOf(
  {
    spec,
    tree,
    cache,
  }: { readonly spec: SourceSpec; readonly tree: string; readonly cache: string },
  flags: ImportFlags,
): ImportSession {
  const { keep: _, ...options } = flags;
  const flagsWith = (terms: ImportTerms): PublishFlags => ({
    ...options,
    timeoutS: flags.timeout,
    ...terms,
  });
  // A local directory is read in place.
  const label = flags.output === "json" || spec.kind === "dir" ? undefined : spec.url;
  return {
    cache,
    filterIdentity: filterIdentity(flags),
    warn: printStderr,
    loadNetwork: async () => (await loadTrust(flags)).network,
    withProgress: (fetch) => withProgress(label, fetch),
    publish: (directory, terms) => publish(directory, tree, flagsWith(terms)),
    merge: (fetched, terms) =>
      runUpdate(mergeUpdate(fetched, tree, flagsWith(terms)), flagsWith(terms)),
  };
}

/** The options that only some kinds of sources have. */
const kindsByOption: readonly (readonly [keyof ImportFlags, readonly SourceSpec["kind"][]])[] = [
  ["add", ["npm", "pypi"]],
  ["cache", sourceKinds.filter((kind) => kind !== "dir")],
  ["suite", ["apt"]],
  ["component", ["apt"]],
  ["arch", ["apt"]],
  ["keyring", ["apt"]],
  ["package", ["apt", "npm", "pypi"]],
  ["lock", ["npm", "pypi"]],
];

function refuseOtherKinds({ kind }: SourceSpec, flags: ImportFlags): void {
  for (const [option, kinds] of kindsByOption) {
    if (flags[option] === undefined || kinds.includes(kind)) continue;
    const advice = option === "add" ? "for other kinds, use --keep" : "remove that option";
    throw new ConfigError(
      "USAGE",
      `--${option} works with ${new Intl.ListFormat("en-GB").format(kinds)}, and not with ${kind}; ${advice}`,
    );
  }
}

function warnOfGitLimits(flags: ImportFlags): void {
  if (currentBandwidth().inbound.bytesPerSecond > 0)
    printStderr("smalti: git has no rate limit, so --bwlimit limits only the upload");
  if (flags.filter !== undefined)
    printStderr(
      "warning: patterns have no effect on the files of commits: every clone gets the whole history",
    );
}

/** Shows the progress of a fetch. With `url`, also prints how much it fetched. */
async function withProgress(
  url: string | undefined,
  fetch: (progress: ImportProgress) => Promise<string>,
): Promise<string> {
  const bar = progressBar("fetching", "bytes");
  let files = 0;
  let bytes = 0;
  const directory = await fetch({
    onFile: () => {
      files++;
    },
    onBytes: (count) => {
      bytes += count;
      bar.update(bytes, undefined);
    },
    onNote: (text) => printStderr(`note: ${text}`),
  }).finally(() => bar.stop());
  if (url !== undefined) printStderr(`${files} files fetched from ${url}, ${bytesText(bytes)}`);
  return directory;
}

/** The last one would win, and the packages of the others would be deleted or refused. */
function oneFile(file: string, earlier: string | undefined): string {
  if (earlier === undefined || earlier === file) return file;
  throw new InvalidArgumentError("It takes one file; combine them, or import into two trees.");
}
