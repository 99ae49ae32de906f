// The library's functions for package repositories. In each, `target` is a `TREE[/DIR]`. An edit is one update with its
// indices, which is repeated for ten minutes while other publishers are faster.

import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { RepositorySettings } from "../../shared/repository-layout/index.ts";
import { type Compare, parseAddress, refuseUngrantedKey } from "../changes/index.ts";
import {
  compareAdoption,
  comparePackageRemoval,
  comparePromotion,
  comparePruning,
  compareSettings,
  compareYank,
  type ListedPackage,
  listRepository,
  type PackageOptions,
  type PackageSelection,
  type Promotion,
  RepositoryFiles,
  readArchive,
  readPackages,
  readSettings,
  type SettingsChange,
  type Yank,
} from "../repository/index.ts";
import { collectUploads } from "../upload-registry/index.ts";
import { type MirrorClient, newestHeadIfAny } from "../verify/index.ts";
import { additionUpdate, repositoryUpdate } from "./package-updates.ts";
import {
  type PublishDirectoryOptions,
  type PublishDirectoryResult,
  sessionOf,
} from "./publish-directory.ts";
import { type TreeUpdate, updateTree } from "./update-tree.ts";

/** Who edits a repository. */
export interface RepositoryOptions
  extends Pick<
    PublishDirectoryOptions,
    "trust" | "signer" | "writers" | "signal" | "onProgress" | "onWarning" | "dryRun"
  > {
  /** A secret key of the local GnuPG, for a repository that is signed with one. */
  readonly gpgKey?: string | undefined;
}

/** Who adds packages, and where. The options of `smalti add` keep their meaning. */
export interface AddPackagesOptions
  extends PackageOptions,
    RepositoryOptions,
    Pick<PublishDirectoryOptions, "propose"> {}

/** Who adds the uploads of a command, and what else that command may reach. */
export interface AddUploadsOptions extends AddPackagesOptions {
  /** Each is a `HOST` or `HOST:PORT`, as for `--allow-host`. */
  readonly allowHosts?: readonly string[] | undefined;
}

type Editor = Omit<RepositoryOptions, "gpgKey"> &
  Pick<SettingsChange, "gpgKey"> &
  Pick<PackageOptions, "dateS">;

async function run(update: TreeUpdate, options: Editor): Promise<PublishDirectoryResult> {
  options.signal?.throwIfAborted();
  const session = {
    ...sessionOf(options),
    gpgKey: options.gpgKey || undefined,
    latestDateS: () => options.dateS,
  };
  const result = await updateTree(session, update);
  return {
    ...result.plan.counts,
    published: result.kind === "published" ? result.published : undefined,
  };
}

const edit = async (
  target: string,
  compare: (directory: string) => Compare,
  options: Editor,
): Promise<PublishDirectoryResult> =>
  run(repositoryUpdate(target, compare, { dryRun: options.dryRun === true }), options);

/**
 * Adds package files to the repository at `target`, a `TREE[/DIR]`, as `smalti add` does: in one update with their
 * indices, which it repeats for ten minutes while other publishers are faster. Throws BAD_PACKAGE, VERSION_EXISTS,
 * FOREIGN_INDEX, UNSIGNABLE, and otherwise as {@link publishDirectory}.
 */
export async function addPackages(
  files: readonly string[],
  target: string,
  options: AddPackagesOptions,
): Promise<PublishDirectoryResult> {
  options.signal?.throwIfAborted();
  return run(
    additionUpdate({ packages: await readPackages(files, options) }, target, options),
    options,
  );
}

/**
 * Runs a shell command, such as `npm publish`, against a temporary registry, and adds what it uploads. Throws
 * COMMAND_FAILED, and otherwise as {@link addPackages}.
 */
export async function addUploads(
  command: string,
  target: string,
  options: AddUploadsOptions,
): Promise<PublishDirectoryResult> {
  const session = sessionOf(options);
  const { client, warn } = session;
  if (options.dryRun !== true)
    await refuseUngrantedKey({ ...session, tree: parseAddress(target).tree }, {});
  const repository = await openRepository(client, target);
  const directory = await mkdtemp(join(tmpdir(), "smalti-"));
  try {
    const uploads = await collectUploads(command, repository, { ...options, directory, warn });
    return await run(additionUpdate(uploads, target, options), options);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/**
 * Continues the archive that reprepro, aptly or `createrepo_c` has written into a directory. A signed one needs `gpgKey`:
 * its key, or `false` if the writers sign with one that its users have. Throws BAD_LOCAL_TREE, and otherwise as {@link addPackages}.
 */
export async function adoptRepository(
  directory: string,
  target: string,
  options: Omit<RepositoryOptions, "gpgKey"> & Pick<SettingsChange, "gpgKey">,
): Promise<PublishDirectoryResult> {
  const archive = await readArchive(directory, sessionOf(options).warn);
  return edit(target, (inTree) => compareAdoption(archive, inTree, options.gpgKey), options);
}

/** Lists Debian packages of one suite in another too, without an upload. Throws NOT_FOUND, and otherwise as {@link addPackages}. */
export function promotePackages(
  target: string,
  options: RepositoryOptions & Promotion,
): Promise<PublishDirectoryResult> {
  return edit(target, (directory) => comparePromotion(directory, options), options);
}

/** Takes packages out of a repository, or out of one suite. Throws as {@link promotePackages}. */
export function removePackages(
  target: string,
  options: RepositoryOptions & PackageSelection & { readonly packages: readonly string[] },
): Promise<PublishDirectoryResult> {
  return edit(target, (directory) => comparePackageRemoval(directory, options), options);
}

/** Keeps the newest `keep` versions of each package, and those that clients install by default or by a tag. Throws as {@link promotePackages}. */
export function prunePackages(
  target: string,
  options: RepositoryOptions & PackageSelection & { readonly keep: number },
): Promise<PublishDirectoryResult> {
  return edit(target, (directory) => comparePruning(directory, options), options);
}

/** Marks a Python release as yanked: installers then take it only if it is pinned. Throws as {@link promotePackages}. */
export function yankRelease(
  target: string,
  options: RepositoryOptions & Yank,
): Promise<PublishDirectoryResult> {
  return edit(target, (directory) => compareYank(directory, options), options);
}

/** Changes the settings of a repository, and the `Release` of all its suites. Throws as {@link addPackages}. */
export function configureRepository(
  target: string,
  settings: SettingsChange,
  options: RepositoryOptions,
): Promise<PublishDirectoryResult> {
  const gpgKey = settings.gpgKey ?? options.gpgKey;
  return edit(target, (directory) => compareSettings(directory, settings), { ...options, gpgKey });
}

/** Opens the newest state of a repository. */
export async function openRepository(
  client: MirrorClient,
  target: string,
): Promise<RepositoryFiles> {
  const { tree, path: directory } = parseAddress(target);
  return new RepositoryFiles({ client, head: await newestHeadIfAny(client), tree, directory });
}

/** Returns the verified packages of a repository: by name, and with the newest version first. Throws NOT_FOUND. */
export async function listPackages(
  client: MirrorClient,
  target: string,
  selection: PackageSelection = {},
): Promise<readonly ListedPackage[]> {
  return listRepository(await openRepository(client, target), selection);
}

/** Returns the verified settings of a repository. */
export async function repositorySettings(
  client: MirrorClient,
  target: string,
): Promise<RepositorySettings> {
  return readSettings(await openRepository(client, target));
}
