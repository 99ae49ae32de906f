import { codeOf, messageOf } from "../../../core/base/index.ts";
import type { FetchedPackage } from "../../shared/import/index.ts";
import type { IndexEntry, UpstreamIndex } from "../../shared/packages/index.ts";
import {
  describeUpstream,
  formatOfPath,
  isAddedName,
  withoutMetadata,
} from "../../shared/packages/index.ts";
import { removedDirectory } from "../../shared/repository-layout/index.ts";
import type { Compare, Warn } from "../changes/index.ts";
import { compareDirectory } from "../changes/index.ts";
import { fetchProtocol, type OrderedDifference } from "../publish/index.ts";
import { ChangeSet } from "./change-set.ts";
import { type PackageContent, RepositoryEdit } from "./repository-edit.ts";

/** What an import has fetched into a directory, and how to merge it. */
export interface FetchedPackages {
  readonly directory: string;
  readonly packages: readonly FetchedPackage[];
  /** Whether versions that the registry has withdrawn stay in the index. */
  readonly isKeeping: boolean;
}

/** The first protocol version that no writer of 0.4.0 runs. */
const witnessedGuardSince = 6;

interface Merge {
  readonly edit: RepositoryEdit;
  readonly isKeeping: boolean;
  readonly warn: Warn;
  /** Throws, unless the import may skip what it cannot take. */
  readonly refuse: (error: unknown) => void;
  readonly contentOf: (path: string) => Promise<PackageContent | undefined>;
}

/** Adds the fetched versions to a repository, and follows the registry's withdrawals. It deletes no package. */
export function compareImport(
  { directory, packages, isKeeping }: FetchedPackages,
  { isWitnessed }: { readonly isWitnessed: boolean },
): Compare {
  return ChangeSet.comparing(async (changes, remote, options) => {
    const differences: OrderedDifference[] = [];
    const { close, localFile, treeRoot } = await compareDirectory(
      { name: directory, path: "" },
      remote,
      { ...options, delete: false, into: differences },
    );
    close?.();
    const edit = await RepositoryEdit.open(remote, "", changes);
    // Writers of 0.4.0 would not witness the marker that locks out their release.
    if (isWitnessed && (await fetchProtocol(remote.trust, remote.writers())) < witnessedGuardSince)
      edit.guard(false);
    const staged = new Map(
      differences.flatMap(({ path, after }) => (after ? [[path, after]] : [])),
    );
    const contentOf = async (path: string): Promise<PackageContent | undefined> => {
      const leaf = staged.has(path) ? staged.get(path) : await edit.files.file(path);
      return leaf?.kind === "file"
        ? { leaf, file: staged.has(path) ? localFile?.(path) : undefined }
        : undefined;
    };
    const refuse = (error: unknown): void => {
      if (options.strict === true || !/^(SOURCE|VERSION_EXISTS)$/.test(codeOf(error))) throw error;
      remote.warn(`warning: skipped: ${messageOf(error)}`);
    };
    await edit.prepare(packages.flatMap(({ files }) => files));
    for (const one of packages)
      await mergePackage(one, { edit, isKeeping, warn: remote.warn, refuse, contentOf });
    await edit.finish();
    return { treeRoot, localFiles: packages.length };
  });
}

/** A registry cannot withdraw what may be another one's package. But if the repository has that, it must have the versions. */
async function checkLeftOut(fetched: FetchedPackage, merge: Merge): Promise<void> {
  const upstream = describeUpstream(fetched);
  if ((await merge.edit.list(upstream.directory)).length > 0)
    await refuseUnknown(fetched, upstream, merge);
}

async function mergePackage(fetched: FetchedPackage, merge: Merge): Promise<void> {
  if (fetched.isLeftOut) return checkLeftOut(fetched, merge);
  const { edit, isKeeping, warn } = merge;
  const upstream = describeUpstream(fetched);
  const { index, format, offers } = upstream;
  if (await isAddedName(index, edit, offers))
    return warn(`note: left out, since that name was added to this repository: ${fetched.name}`);
  const listed = new Map(await format.read(index, edit));
  await refuseUnknown(fetched, upstream, merge);
  for (const [path, old] of listed) {
    const offer = offers.get(path);
    if (offer === undefined)
      warn(
        `note: the registry has withdrawn ${JSON.stringify(path)}; ${isKeeping ? "it stays" : "its file stays, but it leaves the index"}`,
      );
    edit.enter({
      index,
      path,
      text: offer || isKeeping ? upstream.refresh(old, offer?.text) : undefined,
    });
  }
  await addOffers(upstream, { files: new Set(fetched.files), listed }, merge);
}

/** Adds the fetched files, and lists those again whose withdrawal has ended. */
async function addOffers(
  { index, offers, directory, describes }: UpstreamIndex,
  {
    files,
    listed,
  }: { readonly files: ReadonlySet<string>; readonly listed: ReadonlyMap<string, string> },
  merge: Merge,
): Promise<void> {
  const { edit, refuse } = merge;
  const stored = await edit.files.leaves(directory);
  const hasReturned = async (path: string, text: string): Promise<boolean> => {
    const leaf = listed.has(path) ? undefined : stored.get(path);
    return (
      leaf?.kind === "file" &&
      !(await edit.isTakenDown(path, leaf)) &&
      describes(text, leaf.digest, () => edit.read(path))
    );
  };
  for (const [path, { source, text }] of offers)
    if (files.has(source) || (await hasReturned(path, text)))
      await addVersion(
        { index, path, text },
        { source: files.has(source) ? source : path, isListed: listed.has(path) },
        merge,
      ).catch(refuse);
}

/** What neither the registry nor this repository has ever had is probably mistyped. */
async function refuseUnknown(
  { absences }: FetchedPackage,
  { directory, hasVersion }: UpstreamIndex,
  { edit, refuse }: Merge,
): Promise<void> {
  for (const { version, error, isFault, matches } of absences) {
    const names = [
      ...(await edit.list(directory)),
      ...(await edit.list(`${removedDirectory}/${directory}`)),
    ];
    const known = names.filter((name) => version === undefined || hasVersion(name, version));
    const paths = known.map((name) => `${directory}/${name}`);
    if (isFault || known.length === 0 || (matches && (await contradicts(paths, matches, edit))))
      refuse(error);
  }
}

/** Whether the repository has some of these files, and none with a hash from the lock file. */
async function contradicts(
  paths: readonly string[],
  matches: NonNullable<FetchedPackage["absences"][number]["matches"]>,
  edit: Merge["edit"],
): Promise<boolean> {
  let hasOther = false;
  for (const path of paths) {
    const file = await edit.files.file(path);
    if (file !== undefined && (await matches(file.digest, () => edit.read(path)))) return false;
    hasOther ||= file !== undefined;
  }
  return hasOther;
}

async function addVersion(
  entry: IndexEntry,
  { source, isListed }: { readonly source: string; readonly isListed: boolean },
  { edit, warn, contentOf }: Merge,
): Promise<void> {
  const { path } = entry;
  const content = await contentOf(source);
  if (
    content === undefined ||
    (isListed && (await edit.files.file(path))?.digest === content.leaf.digest)
  )
    return;
  if (formatOfPath(path) === undefined)
    return warn(`skipped, since installers do not use it: ${JSON.stringify(path)}`);
  if (await edit.isTakenDown(path, content.leaf))
    return warn(`skipped, since it was taken down: ${JSON.stringify(path)}`);
  const metadata = await contentOf(`${source}.metadata`);
  await edit.add({ ...content, path, metadata });
  edit.enter(metadata === undefined ? { ...entry, text: withoutMetadata(entry.text) } : entry);
}
