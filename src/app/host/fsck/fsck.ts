import { realpath } from "node:fs/promises";
import { join } from "node:path";
import type { PublicKey } from "../../../core/base/index.ts";
import { hasCode } from "../../../core/base/index.ts";
import { type Lock, loadKeyFile, lockStore, nodeFiles } from "../../../io/files/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { type BlobStoreOptions, openBlobStore } from "../../../io/storage/index.ts";
import type { FsckReport } from "../../shared/api/index.ts";
import { type Config, type Home, homeOf, loadConfig } from "../config/index.ts";
import { MirroredTrees } from "../retention/index.ts";
import {
  Archive,
  migrateData,
  openExistingState,
  readDataFormat,
  refuseMissingContent,
  SnapshotFiles,
  type StorageBackend,
} from "../store/index.ts";
import { OperatorChoices, takedownVerdict, WithheldContent } from "../takedown/index.ts";
import { checkData } from "./data-check.ts";
import { pieceFetcher, repair } from "./repair.ts";
import { requestCheck } from "./request-check.ts";

interface FsckOptions {
  /** Set to fetch missing and damaged content. `isChosen` is true if the operator named the servers. */
  readonly repair: { readonly servers: readonly string[]; readonly isChosen: boolean } | undefined;
  /** Called with the number of files checked so far. */
  readonly onFiles: (files: number) => void;
  /** Returns the options with which the host opens its blob store. */
  readonly blobOptions: (config: Config, home: Home, key: PublicKey) => Promise<BlobStoreOptions>;
  /** Whether no other host can restore its data. */
  readonly isIrreplaceable: (host: {
    config: Config;
    home: Home;
    key: PublicKey;
  }) => Promise<boolean>;
  readonly openState: StorageBackend["openState"];
}

/**
 * Checks the data of the host in `directory`. A running host does the work itself, and repairs from its usual sources.
 * Throws IDENTITY_IN_USE if the process that has the host's identity cannot do that; CONFIG_*, STORAGE_*.
 */
export async function fsck(directory: string, options: FsckOptions): Promise<FsckReport> {
  const config = await loadConfig(directory);
  const home = homeOf(directory, config);
  const { publicKey } = await loadKeyFile(join(home.keysDirectory, "node.json"), "node");
  let lock: Lock;
  try {
    lock = await lockStore(home.dataDirectory, publicKey);
  } catch (error) {
    const isInUse = hasCode(error, "IDENTITY_IN_USE");
    const report = isInUse ? await checkRunning(config, home, options) : undefined;
    if (report === undefined) throw error;
    return report;
  }
  try {
    if (await options.isIrreplaceable({ config, home, key: publicKey }))
      await refuseMissingContent(home.dataDirectory);
    const blobOptions = await options.blobOptions(config, home, publicKey);
    return await checkStopped(home, { config, blobOptions }, options);
  } finally {
    await lock.release();
  }
}

async function checkRunning(
  { admin }: Config,
  { dataDirectory }: Home,
  { repair: sources, onFiles }: FsckOptions,
): Promise<FsckReport | undefined> {
  if (sources?.isChosen === true)
    throw new StorageError(
      "IDENTITY_IN_USE",
      "a running host repairs from its usual sources; omit --from, or stop the host first",
    );
  const directory = await realpath(dataDirectory).catch(() => dataDirectory);
  const request = { directory, repair: sources !== undefined };
  return requestCheck(`http://${admin.listen}`, request, onFiles);
}

async function checkStopped(
  home: Home,
  { config, blobOptions }: { readonly config: Config; readonly blobOptions: BlobStoreOptions },
  { repair: sources, onFiles, openState }: FsckOptions,
): Promise<FsckReport> {
  if ((await readDataFormat(home.dataDirectory)) === 0)
    throw new StorageError(
      "STORAGE_OLD_FORMAT",
      `${home.dataDirectory} was written by an earlier release: start the host, which migrates it, and check again`,
    );
  const state = await openExistingState(home.dataDirectory, async (path) => {
    await migrateData(home.dataDirectory);
    return openState(path);
  });
  const blobs = await openBlobStore(join(home.dataDirectory, "blobs"), state, blobOptions).catch(
    async (error: unknown) => {
      await state.close();
      throw error;
    },
  );
  try {
    const { served: holding } = new MirroredTrees(config.mirror.trees, state, {
      isNew: false,
      hasAdoptionQuota: config.durability.room > 0,
    });
    const archive = new Archive(state);
    const [newest] = archive.heights(2 ** 47);
    const choices = await OperatorChoices.load(home, config);
    const takedowns = new WithheldContent(archive, choices, () => newest?.height ?? 0);
    blobs.erasure.refuse(
      (digest) => takedowns.isWithheldEverywhere(digest) && blobs.state(digest) !== "suspect",
      (digest) => takedownVerdict(digest, state),
    );
    const report = await checkData({
      state,
      blobs,
      holding,
      takedowns,
      fetch: sources && ((wanted) => repair(blobs, wanted, sources.servers)),
      snapshots: new SnapshotFiles(nodeFiles, home.dataDirectory),
      fetchPiece: sources && pieceFetcher(sources.servers),
      signal: new AbortController().signal,
      onFiles,
    });
    // On a full disk the report is still true, and the host finds the suspects again.
    if (sources !== undefined) await state.flushed();
    return report;
  } finally {
    await blobs.close();
    await state.close();
  }
}
