import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { unescape as decodePercent } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import { Omissions } from "../../app/client/changes/index.ts";
import { fetchAndPublish } from "../../app/client/import-run/index.ts";
import { defaultMaxDelete, excludedBy, forRsync } from "../../app/client/local/index.ts";
import { mergeUpdate } from "../../app/client/update/index.ts";
import { checkTree } from "../../app/client/view/index.ts";
import { clearLastFailure, recordLastFailure } from "../../app/host/inspection/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { currentBandwidth } from "../../app/shared/http/index.ts";
import type { FetchedPackage } from "../../app/shared/import/index.ts";
import {
  type ImportProgress,
  openSource,
  parseSourceKind,
  refuseOutage,
  type SourceOptions,
  type SourceSpec,
  savedLogin,
  sourceKinds,
  withoutLogin,
} from "../../app/shared/import/index.ts";
import { bytesText, CodedError, hasCode, limits, messageOf } from "../../core/base/index.ts";
import type { UpdateSource } from "../../core/mirror/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { homeDirectory, loadTrust, secondsFlag, withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption } from "../lib/private-keys-flag.ts";
import { progressBar } from "../lib/progress.ts";
import { addTimeoutOption } from "../lib/timeout-flag.ts";
import { deleteExcludedOption, filterIdentity, withFilter } from "./filter-flags.ts";
import { withImportCache } from "./import-cache.ts";
import { withImportMetrics } from "./import-metrics.ts";
import { type PublishFlags, publish } from "./publish-commands.ts";
import { runUpdate } from "./run-update.ts";

interface ImportFlags extends PublishFlags {
  readonly observers?: true | number;
  readonly timeout: number;
  readonly every?: number;
  readonly metricsFile?: string;
  readonly cache?: string;
  readonly add?: boolean;
  readonly keep?: boolean;
  readonly suite?: readonly string[];
  readonly component?: readonly string[];
  readonly arch?: readonly string[];
  readonly keyring?: string;
  readonly package?: readonly string[];
  readonly lock?: string;
  readonly also?: readonly string[];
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
  withFilter(command)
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
    .option("--keyring <file>", "apt: keys that must have signed the suites (needs gpgv)")
    .option(
      "--package <name...>",
      "npm: NAME[@VERSION]; pypi: NAME[==VERSION]; apt: NAME[=VERSION], with its dependencies",
    )
    .option(
      "--lock <file>",
      "npm, pypi: all packages of a lock file of npm, pnpm, Yarn or uv, a pinned requirements.txt or a pylock.toml",
    )
    .addOption(bwlimitOption())
    .action(
      withBwlimit((...args: [kind: string, url: string, tree: string, flags: ImportFlags]) => {
        const [kind, url, tree, flags] = args;
        return runImport(parseSource(kind, url), tree, flags);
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
  const { every, observers, metricsFile: path } = flags;
  refuseOtherKinds(spec, flags);
  if (spec.kind === "git") warnOfGitLimits(flags);
  if (observers !== undefined && spec.login !== undefined)
    throw new ConfigError(
      "USAGE",
      "the writers cannot check a source that needs a password; omit --observers",
    );
  const once = (): Promise<void> =>
    withImportCache(flags, (cache) => importOnce(spec, tree, { ...flags, cache })).then(
      () => (flags.dryRun ? undefined : clearLastFailure(homeDirectory(flags), tree)),
      async (error: unknown) => {
        const isTrial = flags.dryRun === true || hasCode(error, "USAGE");
        if (!isTrial) await recordLastFailure(homeDirectory(flags), error, tree);
        throw error;
      },
    );
  const run = path === undefined ? once : await withImportMetrics({ path, tree }, once);
  if (every === undefined) return run();
  if (every < 1 || !Number.isFinite(every))
    throw new ConfigError("USAGE", "--every takes a duration of at least 1s");
  for (;;) {
    // The source or the network may recover: report the error and try again after the interval.
    await run().catch((error: unknown) => printStderr(`smalti: ${messageOf(error)}`));
    for (const ms of splitDelay(every * 1000)) await sleep(ms);
  }
}

/** The options that only some kinds of sources have. */
const kindsByOption: readonly (readonly [keyof ImportFlags, readonly SourceSpec["kind"][]])[] = [
  ["add", ["npm", "pypi"]],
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

const isRegistry = ({ kind }: SourceSpec): boolean => kind === "npm" || kind === "pypi";

function warnOfGitLimits(flags: ImportFlags): void {
  if (currentBandwidth().inbound.bytesPerSecond > 0)
    printStderr("smalti: git has no rate limit, so --bwlimit limits only the upload");
  if (flags.filter !== undefined)
    printStderr(
      "warning: patterns have no effect on the files of commits: every clone gets the whole history",
    );
}

/** Longest delay that `setTimeout` supports, milliseconds. A longer one fires at once. */
const timerMsMax = 2 ** 31 - 1;

/** Splits a duration into delays that timers support, milliseconds. */
export function* splitDelay(ms: number): Generator<number> {
  for (let remaining = ms; remaining > 0; remaining -= timerMsMax)
    yield Math.min(remaining, timerMsMax);
}

async function importOnce(
  spec: SourceSpec,
  tree: string,
  flags: ImportFlags & { readonly cache: string },
): Promise<void> {
  const login = spec.login?.password ? spec.login : await netrcLogin(spec, flags);
  const source = await openSource({ ...spec, login, also: flags.also }, sourceSelection(flags));
  const from = await witnessedSource(spec, flags);
  const staging = stagingDirectory(spec, tree, flags.cache);
  const { keep: isKeeping = false, ...options } = flags;
  const rules = (flags.filter ?? []).map((rule) => ({ ...rule, pattern: forRsync(rule.pattern) }));
  const filter = { rules, excludes: excludedBy(flags.filter) };
  let omissions = new Omissions(printStderr);
  const isAdding = flags.add === true;
  const packages = new Map<string, FetchedPackage>();
  const outcomes = new Map<string, Pick<FetchedPackage, "files" | "absences">>();
  const onPackage = (fetched: FetchedPackage): void => {
    outcomes.set(fetched.name, { files: fetched.files, absences: fetched.absences });
    if (isAdding) packages.set(fetched.name, fetched);
    else for (const one of fetched.absences) skipAbsent(one, flags);
  };
  const send = async (directory: string, all: PublishFlags): Promise<void> => {
    refuseOutage([...outcomes.values()], flags.maxDelete ?? defaultMaxDelete);
    if (!isAdding) return publish(directory, tree, all);
    return runUpdate(
      mergeUpdate({ directory, packages: [...packages.values()], isKeeping }, tree, all),
      all,
    );
  };
  await fetchAndPublish({
    isRegistry: isRegistry(spec),
    source,
    staging,
    isKeeping,
    warn: printStderr,
    isDryRun: flags.dryRun === true,
    filter: filterIdentity(flags),
    excludes: filter.excludes,
    isStrict: flags.strict === true,
    fetch: (progress, published) => {
      omissions = new Omissions(printStderr);
      // A local directory is read in place.
      const label = flags.output === "json" || spec.kind === "dir" ? undefined : spec.url;
      return withProgress(label, (shown) =>
        source.fetch(
          staging,
          { ...shown, ...progress, filter, isAdding, onPackage, onOmitted: omissions.add },
          published,
        ),
      );
    },
    publish: (directory, importer) =>
      send(directory, {
        ...options,
        delete: !isKeeping,
        isThirdParty: spec.kind !== "dir",
        sourcePath: URL.canParse(spec.url) ? decodePercent(new URL(spec.url).pathname) : undefined,
        timeoutS: flags.timeout,
        omissions,
        importer,
        ...(from === undefined ? {} : { source: from }),
      }).catch(inTermsOfImport),
  });
}

function skipAbsent({ error }: FetchedPackage["absences"][number], { strict }: ImportFlags): void {
  if (strict !== true) return printStderr(`warning: skipped: ${error.message}`);
  throw new CodedError("SOURCE", `${error.message}; to import the others, add --no-strict`);
}

/** An import deletes unless it is told to keep. */
function inTermsOfImport(error: unknown): never {
  if (!hasCode(error, "KIND_CHANGED")) throw error;
  throw new CodedError(
    "KIND_CHANGED",
    messageOf(error).replace(/publish with --delete$/, "omit --keep"),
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

/**
 * The login from ~/.netrc. Not used for git, which reads that file itself, or with `--observers`, since the writers
 * have no login.
 */
async function netrcLogin(
  { kind, url, login }: SourceSpec,
  { observers }: ImportFlags,
): Promise<SourceSpec["login"]> {
  const usesNetrc = kind !== "git" && observers === undefined;
  return (usesNetrc ? await savedLogin(url, login?.user) : undefined) ?? login;
}

/** The source that the writers must check themselves; `undefined` without `--observers`. */
async function witnessedSource(
  spec: SourceSpec,
  flags: ImportFlags,
): Promise<UpdateSource | undefined> {
  const { observers } = flags;
  if (observers === undefined) return undefined;
  const { kind, url } = spec;
  const { network } = await loadTrust(flags);
  const requested = observers === true ? network.quorum : observers;
  if (requested > network.writers.length)
    throw new ConfigError(
      "USAGE",
      `--observers ${requested} is more than the ${network.writers.length} writers of this network`,
    );
  return { kind, url, observers: Math.max(requested, network.quorum) };
}

function sourceSelection(flags: ImportFlags): SourceOptions {
  const { suite, component, arch, keyring, lock } = flags;
  return {
    suites: suite ?? [],
    components: component ?? [],
    architectures: arch ?? [],
    packages: flags.package ?? [],
    onNote: (text) => printStderr(`note: ${text}`),
    ...(keyring === undefined ? {} : { keyring: resolve(keyring) }),
    ...(lock === undefined ? {} : { lock }),
  };
}

/** The directory for fetched files: one for each source and tree, with or without a slash at the end of the address. */
function stagingDirectory({ kind, url }: SourceSpec, tree: string, base: string): string {
  const nameFor = (address: string): string =>
    createHash("sha256").update(`${kind} ${address} ${tree}`).digest("hex").slice(0, 24);
  const plain = url.replace(/\/+$/, "");
  const known = [plain, `${plain}/`].map((address) => join(base, nameFor(address)));
  return known.find((path) => existsSync(path)) ?? join(base, nameFor(plain));
}
