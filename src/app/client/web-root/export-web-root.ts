import { existsSync, mkdirSync, rmSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import { tryLock } from "../../../io/files/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { metadataNames } from "../../shared/static-layout/index.ts";
import type { FileLock } from "../directory/index.ts";
import { LocalDirectory, tryLockFile } from "../directory/index.ts";
import { type LinkedMirror, openLinkView } from "../links/index.ts";
import { isWithin, realPath } from "../local/index.ts";
import { parseDelayedTarget, type VerifiedView } from "../view/index.ts";
import { findLostFile, markDepleted, mayBeCopied } from "./depleted-trees.ts";
import type { WebRootExportOptions, WebRootLinkOptions, WebRootUpdate } from "./export-options.ts";
import { Exporter, type OpenedExport } from "./exporter.ts";
import { HookSchedule } from "./hook-schedule.ts";
import { Ownership, ownDirectoryName } from "./ownership.ts";
import { hasPendingTakedown, hasSpace, Records } from "./records.ts";
import { discardStaging } from "./staging-area.ts";

type MetadataName = (typeof metadataNames)[number];
type LockedExport = Omit<OpenedExport, "records">;
type Locked = Pick<
  LockedExport,
  "directory" | "stateDirectory" | "metadataName" | "ownership" | "lock"
>;
/** The options that need no server. */
type LocalOptions = Pick<
  WebRootExportOptions,
  "directory" | "stateDirectory" | "metadataName" | "hook" | "signal"
>;

const usage = (message: string): ConfigError => new ConfigError("USAGE", message);

/**
 * Writes trees and their proofs into a directory that any web server can serve, as `smalti export` does. If a file
 * cannot be fetched, it finishes the other trees before it throws. Throws USAGE, EXPORT_RUNNING, UNSAFE_TARGET,
 * ROLLED_BACK, TOO_MANY_DELETIONS, HOOK_FAILED, and the errors of `MirrorClient`.
 */
export async function exportWebRoot(
  given: WebRootExportOptions | WebRootLinkOptions,
): Promise<WebRootUpdate> {
  given.signal?.throwIfAborted();
  if (
    given.external !== undefined &&
    !(/^https?:\/\/[^\s?#@]+$/.test(given.external) && URL.canParse(given.external))
  )
    throw usage("--external takes the URL of the web root, such as https://mirror.example.org");
  const opening = "link" in given ? withLinkedSource(given) : Promise.resolve(given);
  const options = await besidePendingTakedown(given, opening);
  const directory = checkWebRoot(options.directory, { state: options.stateDirectory });
  const metadataName = chooseMetadataName(directory, options.metadataName);
  if (options.periodMs !== undefined) refuseProofs(join(directory, metadataName), options);
  return whileLocked({ ...options, directory, metadataName }, (locked) => {
    warnOfDroppedTrees(locked);
    return exportWhereSpaceIs(locked);
  });
}

/** Awaits the source of an export. Meanwhile, a takedown that an earlier run has left reaches the hook. */
export async function besidePendingTakedown<T>(
  options: LocalOptions,
  opening: Promise<T>,
): Promise<T> {
  // The export itself tries again, and reports a failure.
  await Promise.allSettled([opening, announceTakedown(options)]);
  return opening;
}

async function announceTakedown(options: LocalOptions): Promise<void> {
  if (options.hook === undefined) return;
  const directory = checkWebRoot(options.directory, { state: options.stateDirectory });
  const isPending = hasPendingTakedown(stateOf({ ...options, directory }));
  if (!isPending || !existsSync(join(directory, ownDirectoryName))) return;
  const metadataName = chooseMetadataName(directory, options.metadataName);
  await whileLocked({ ...options, directory, metadataName }, async (locked) => {
    const { trees = [], newest } = locked.ownership.claim ?? {};
    if (!hasSpace(locked.stateDirectory)) return;
    await withRecords(locked, async (records) => {
      markDepleted(records.ledger, directory, trees);
      if (!mayBeCopied(records.ledger, locked.ownership, trees)) return;
      const find = () => findLostFile(records.ledger, { directory, trees, isTrusted: false });
      const hook = new HookSchedule({ ...locked, records, findLostFile: find });
      await hook.announceTakedown(newest?.height ?? 0);
    });
  });
}

const idOf = (directory: string): string => sha256Text(directory).slice(0, 32);

/** Returns the private directory of one web root. */
const stateOf = ({ directory, stateDirectory }: LocalOptions): string =>
  resolve(stateDirectory, "exports", idOf(directory));

async function whileLocked<Options extends LocalOptions & Pick<Locked, "metadataName">, T>(
  options: Options,
  work: (locked: Options & Locked) => Promise<T>,
): Promise<T> {
  const lock = await lockWebRoot(options.directory);
  try {
    const ownership = new Ownership(options.directory, options.metadataName);
    return await work({ ...options, ownership, lock, stateDirectory: stateOf(options) });
  } finally {
    await lock.release();
  }
}

async function withLinkedSource(options: WebRootLinkOptions): Promise<WebRootExportOptions> {
  const { link, directory, stateDirectory, maxAgeS, logWitnesses } = options;
  checkWebRoot(directory, { state: stateDirectory });
  const freshness = { logWitnesses, ...(maxAgeS === undefined ? {} : { maxAgeS }) };
  // A takedown must not wait for the past states, which the servers may lack.
  const { view, mount } = await openLinkView(
    link,
    { stateDirectory, ...freshness },
    { skipsDelay: true },
  );
  return { ...options, ...linkedSource(view, mount, options) };
}

/** Returns what a link exports, besides `trees`. The longer waiting period applies. Throws USAGE. */
export function linkedSource(
  { client, target }: VerifiedView,
  { names: [first = ""], text: genesis }: LinkedMirror,
  { trees, periodMs: given }: Pick<WebRootExportOptions, "trees" | "periodMs">,
): Pick<WebRootExportOptions, "client" | "genesis" | "periodMs" | "trees"> {
  const periodMs = parseDelayedTarget(first)?.periodMs;
  if (target.includes("/") || (first.startsWith("@") && periodMs === undefined))
    throw usage(
      "export writes whole trees at the newest height; use the link of a tree, or: smalti get LINK",
    );
  return {
    client,
    genesis,
    periodMs: periodMs === undefined ? given : Math.max(periodMs, given ?? 0),
    trees: target === "" ? trees : [target, ...(trees ?? [])],
  };
}

/** Returns the real path of a web root. `privateDirectories` are named by their flags. Throws USAGE. */
export function checkWebRoot(
  path: string,
  privateDirectories: Readonly<Record<string, string>>,
): string {
  if (path === "") throw usage("the web root is empty; name a directory");
  const directory = realPath(path);
  if (statSync(directory, { throwIfNoEntry: false })?.isDirectory() === false)
    throw usage(`${directory} is not a directory; name the web root`);
  for (const [flag, other] of Object.entries(privateDirectories))
    if (isWithin(other, directory))
      throw usage(
        `${directory} contains the private directory ${other}, which must not be served; choose another web root, or another --${flag}`,
      );
  return directory;
}

/** With both directories, clients could find the one that is no longer renewed. */
function chooseMetadataName(directory: string, requested: MetadataName | undefined): MetadataName {
  const existing = metadataNames.filter((name) => existsSync(join(directory, name, "head")));
  const chosen = requested ?? existing[0] ?? metadataNames[0];
  const other = existing.find((name) => name !== chosen);
  if (other !== undefined)
    throw usage(
      `${join(directory, other)} has the proofs of an earlier export; rename it to ${chosen}, or remove it`,
    );
  return chosen;
}

/** Nothing in a delayed export may claim that it is current. */
function refuseProofs(metadata: string, { tracer, metadataName }: WebRootExportOptions): void {
  if (tracer !== undefined || metadataName !== undefined)
    throw usage(
      "an export with a waiting period has no trace files or proofs; remove --trace and --metadata-name",
    );
  if (existsSync(metadata))
    throw usage(
      `${metadata} has the proofs of an export without a waiting period; choose a new directory`,
    );
}

async function lockWebRoot(directory: string): Promise<FileLock> {
  const path = `${ownDirectoryName}/lock`;
  mkdirSync(directory, { recursive: true });
  new LocalDirectory(directory, { clears: "nothing" }).makeParents(path);
  const file = await tryLockFile(join(directory, path));
  // Release 0.3.0 takes only this lock.
  const socket = file && (await tryLock(`export-${idOf(directory)}`));
  if (file && socket) return { ...file, release: () => socket.release().finally(file.release) };
  await file?.release();
  throw new CodedError(
    "EXPORT_RUNNING",
    `another export is writing ${directory}; stop it, or wait until it ends`,
  );
}

function warnOfDroppedTrees({ directory, ownership, trees, onWarning }: LockedExport): void {
  for (const tree of ownership.provenTrees ?? ownership.claim?.trees ?? [])
    if (trees?.includes(tree) === false)
      onWarning?.(
        `warning: ${join(directory, tree)} loses its proofs, updates and takedowns; to keep them, add --tree ${tree}`,
      );
}

/** If the disk of the state directory is or becomes full, continues with temporary records in the web root. */
async function exportWhereSpaceIs(locked: LockedExport): Promise<WebRootUpdate> {
  const { directory, stateDirectory, onWarning } = locked;
  const temporary = join(directory, ownDirectoryName, "records");
  const removeTemporary = (): void => rmSync(temporary, { recursive: true, force: true });
  removeTemporary();
  if (!hasSpace(stateDirectory)) discardStaging(stateDirectory);
  try {
    if (hasSpace(stateDirectory)) return await exportWithRecords(locked);
  } catch (error) {
    if (hasSpace(stateDirectory)) throw error;
  }
  try {
    if (!hasSpace(temporary))
      throw new CodedError(
        "DISK_FULL",
        `${directory} and ${stateDirectory} have no space left; free some`,
      );
    onWarning?.(
      `warning: ${stateDirectory} has no space left, so this run reads every file, and restarts the grace periods; free some, or choose another --state`,
    );
    return await exportWithRecords({ ...locked, stateDirectory: temporary });
  } finally {
    removeTemporary();
  }
}

function exportWithRecords(locked: LockedExport): Promise<WebRootUpdate> {
  return withRecords(locked, (records) => {
    const exporter = new Exporter({ ...locked, records });
    return locked.follow === true ? exporter.follow() : exporter.once();
  });
}

async function withRecords<T>(
  { directory, stateDirectory, ownership }: Locked,
  work: (records: Records) => Promise<T>,
): Promise<T> {
  const records = await Records.open(
    stateDirectory,
    join(directory, ownDirectoryName),
    ownership.claim?.ledger,
  );
  let isSound = false;
  try {
    const result = await work(records);
    isSound = true;
    return result;
  } finally {
    await records.close({ isSound });
  }
}
