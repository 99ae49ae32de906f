// One import: opens a source as its options say, and turns what it fetches into an update.

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { unescape as decodePercent } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, hasCode, messageOf } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { UpdateSource } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import type { FetchedPackage } from "../../shared/import/index.ts";
import {
  type ImportProgress,
  openSource,
  refuseOutage,
  type SourceOptions,
  type SourceSpec,
  savedLogin,
} from "../../shared/import/index.ts";
import type { Warn } from "../changes/index.ts";
import { Omissions } from "../changes/index.ts";
import { type FileLock, tryLockFile } from "../directory/index.ts";
import type { FilterRule } from "../local/index.ts";
import { defaultMaxDelete, excludedBy, forRsync } from "../local/index.ts";
import type { mergeUpdate, UpdateOptions } from "../update/index.ts";
import { fetchAndPublish } from "./import-run.ts";

/** The options of `smalti import` that decide what is fetched and published. */
export interface ImportOptions {
  readonly observers?: true | number;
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

type Options = ImportOptions & UpdateOptions & { readonly filter?: readonly FilterRule[] };

/** What an import needs from its caller. */
export interface ImportSession {
  /** The directory for fetched files. */
  readonly cache: string;
  /** Identifies the filter rules, if there are any. */
  readonly filterIdentity: string;
  readonly warn: Warn;
  loadNetwork(): Promise<Network>;
  withProgress(fetch: (progress: ImportProgress) => Promise<string>): Promise<string>;
  /** Makes the tree a copy of a directory. */
  publish(directory: string, terms: ImportTerms): Promise<void>;
  /** Adds the fetched packages to a repository. */
  merge(fetched: Parameters<typeof mergeUpdate>[0], terms: ImportTerms): Promise<void>;
}

/** The options of the update that follow from the import. */
export type ImportTerms = Pick<
  UpdateOptions,
  "delete" | "isThirdParty" | "sourcePath" | "omissions" | "importer" | "source"
>;

/** Fetches a source, and publishes it in a tree. */
export async function importOnce(
  { spec, tree }: { readonly spec: SourceSpec; readonly tree: string },
  options: Options,
  session: ImportSession,
): Promise<void> {
  const { warn } = session;
  const { keep: isKeeping = false, add: isAdding = false, observers } = options;
  const maxDelete = options.maxDelete ?? defaultMaxDelete;
  const login = spec.login?.password ? spec.login : await netrcLogin(spec, options);
  const source = await openSource(
    { ...spec, login, also: options.also },
    sourceSelection(options, warn),
  );
  const witnessed =
    observers === undefined
      ? {}
      : { source: witnessedSource(spec, observers, await session.loadNetwork()) };
  const staging = stagingDirectory(spec, tree, session.cache);
  const rules = (options.filter ?? []).map((rule) => ({
    ...rule,
    pattern: forRsync(rule.pattern),
  }));
  const filter = { rules, excludes: excludedBy(options.filter) };
  let omissions = new Omissions(warn);
  const packages = new Map<string, FetchedPackage>();
  const outcomes = new Map<string, Pick<FetchedPackage, "files" | "absences">>();
  const onPackage = (fetched: FetchedPackage): void => {
    if (fetched.isLeftOut !== true)
      outcomes.set(fetched.name, { files: fetched.files, absences: fetched.absences });
    if (isAdding) packages.set(fetched.name, fetched);
    else for (const one of fetched.absences) skipAbsent(one, options, warn);
  };
  const send = async (directory: string, terms: ImportTerms): Promise<void> => {
    refuseOutage([...outcomes.values()], maxDelete);
    if (!isAdding) return session.publish(directory, terms);
    return session.merge({ directory, packages: [...packages.values()], isKeeping }, terms);
  };
  const lock = spec.kind === "dir" ? undefined : await lockStaging(staging, warn);
  await fetchAndPublish({
    isRegistry: isRegistry(spec),
    source,
    staging,
    isKeeping,
    mayDeleteAll: maxDelete === 1,
    warn,
    isDryRun: options.dryRun === true,
    filter: session.filterIdentity,
    excludes: filter.excludes,
    isStrict: options.strict === true,
    fetch: (progress, published) => {
      omissions = new Omissions(warn);
      return session.withProgress((shown) =>
        source.fetch(
          staging,
          {
            ...shown,
            ...progress,
            filter,
            isAdding,
            maxDelete,
            onPackage,
            onOmitted: omissions.add,
          },
          published,
        ),
      );
    },
    publish: (directory, importer) =>
      send(directory, {
        delete: !isKeeping,
        isThirdParty: spec.kind !== "dir",
        sourcePath: URL.canParse(spec.url) ? decodePercent(new URL(spec.url).pathname) : undefined,
        omissions,
        importer,
        ...witnessed,
      }).catch(inTermsOfImport),
  }).finally(() => lock?.release());
}

const lockPollMs = 500;

/** Two runs would write into the same partial files, so the later one waits. */
async function lockStaging(staging: string, warn: Warn): Promise<FileLock> {
  await mkdir(dirname(staging), { recursive: true });
  for (let attempts = 0; ; await sleep(lockPollMs)) {
    const lock = await tryLockFile(`${staging}.lock`);
    if (lock !== undefined) return lock;
    if (attempts++ === 0) warn(`waiting for another import of this source, which uses ${staging}`);
  }
}

const isRegistry = ({ kind }: SourceSpec): boolean => kind === "npm" || kind === "pypi";

function skipAbsent(
  { error }: FetchedPackage["absences"][number],
  { strict }: Options,
  warn: Warn,
): void {
  if (strict !== true) return warn(`warning: skipped: ${error.message}`);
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

/**
 * The login from ~/.netrc. Not used with `--observers`, since the writers have no login. Git reads that file itself,
 * unless the address has named a user.
 */
async function netrcLogin(
  { kind, url, login }: SourceSpec,
  { observers }: ImportOptions,
): Promise<SourceSpec["login"]> {
  const usesNetrc = (kind !== "git" || login !== undefined) && observers === undefined;
  return (usesNetrc ? await savedLogin(url, login?.user) : undefined) ?? login;
}

function sourceSelection(options: ImportOptions, warn: Warn): SourceOptions {
  const { suite, component, arch, keyring, lock } = options;
  return {
    suites: suite ?? [],
    components: component ?? [],
    architectures: arch ?? [],
    packages: options.package ?? [],
    onNote: (text) => warn(`note: ${text}`),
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

/** The source that the writers must check themselves. */
function witnessedSource(
  spec: SourceSpec,
  observers: true | number,
  network: Network,
): UpdateSource {
  const { kind, url } = spec;
  const requested = observers === true ? network.quorum : observers;
  if (requested > network.writers.length)
    throw new ConfigError(
      "USAGE",
      `--observers ${requested} is more than the ${network.writers.length} writers of this network`,
    );
  return { kind, url, observers: Math.max(requested, network.quorum) };
}
