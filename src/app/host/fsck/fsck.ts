import { createHash } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { type Digest, equalBytes, limits, readBigEndian } from "../../../core/base/index.ts";
import { append, emptyFrontier, rootOf } from "../../../core/crypto/index.ts";
import { type MirroredSet, stateKeys } from "../../../core/mirror/index.ts";
import { loadKeyFile, lockIdentity } from "../../../io/files/index.ts";
import { type BlobStore, BucketError, StorageError } from "../../../io/ports/index.ts";
import { type BlobStoreOptions, openBlobStore } from "../../../io/storage/index.ts";
import { ContentClient } from "../../client/trees/index.ts";
import { defaultTimeoutMs } from "../../shared/http/index.ts";
import { type Home, homeOf, loadConfig } from "../config/index.ts";
import { LargeContent } from "../content/index.ts";
import { blobStoreOptions, defaultPorts } from "../node/index.ts";
import {
  decodeRetained,
  isHeightRetained,
  MirroredTrees,
  type RetainedHeights,
  walkTrees,
} from "../retention/index.ts";
import { Archive, type PinnedTrees, readDataFormat, readGroupEpoch } from "../store/index.ts";
import { openLog } from "../telemetry/index.ts";

/** Data that do not match the certified transparency log. */
interface FsckProblem {
  readonly kind: "log" | "height" | "directory" | "file";
  /** Depending on `kind`: a size of the transparency log or the index of a leaf, a height, or a digest. */
  readonly what: string;
  readonly detail: string;
  readonly isRepaired: boolean;
}

/** What a check of a data directory found and repaired. */
export interface FsckReport {
  readonly leaves: number;
  readonly heights: number;
  readonly directories: number;
  readonly files: number;
  readonly bytes: number;
  readonly problems: readonly FsckProblem[];
}

type ReportProblem = (problem: Omit<FsckProblem, "isRepaired">) => void;

/**
 * Checks a stopped host's data from the transparency log down to every byte: the leaves against the certified root, the
 * directories of each height, and the SHA-256 of each file. If `servers` are given, fetches missing and damaged content
 * from them. Throws IDENTITY_IN_USE while the host runs; CONFIG_*, STORAGE_*.
 */
export async function fsck(
  directory: string,
  options: {
    readonly servers?: readonly string[];
    readonly onFile?: (done: number, total: number) => void;
  } = {},
): Promise<FsckReport> {
  const config = await loadConfig(directory);
  const home = homeOf(directory, config);
  const { publicKey } = await loadKeyFile(join(home.keysDirectory, "node.json"), "node");
  const lock = await lockIdentity(publicKey);
  try {
    const blobs = await blobStoreOptions(config, home, publicKey);
    return await checkDataDirectory(home, {
      ...options,
      blobs,
      trees: config.mirror.trees,
      hasAdoptionQuota: config.durability.room > 0,
    });
  } finally {
    await lock.release();
  }
}

async function checkDataDirectory(
  home: Home,
  options: NonNullable<Parameters<typeof fsck>[1]> & {
    readonly trees: readonly string[];
    readonly hasAdoptionQuota: boolean;
    readonly blobs: BlobStoreOptions;
  },
): Promise<FsckReport> {
  if ((await readDataFormat(home.dataDirectory)) === 0)
    throw new StorageError(
      "STORAGE_OLD_FORMAT",
      `${home.dataDirectory} was written by an earlier release: start the host once, which migrates it, then stop it and check again`,
    );
  const names = await readdir(home.dataDirectory).catch((): string[] => []);
  const hasRun = names.includes("log");
  if (hasRun && !names.includes("state")) throw missingStateError(home);
  const state = await defaultPorts.openState(join(home.dataDirectory, "state"));
  const blobs = await openBlobStore(join(home.dataDirectory, "blobs"), state, options.blobs).catch(
    async (error: unknown) => {
      await state.close();
      throw error;
    },
  );
  try {
    if (hasRun && readGroupEpoch(state) === undefined) throw missingStateError(home);
    const archive = new Archive(state);
    const problems: FsckProblem[] = [];
    const report: ReportProblem = (problem) => problems.push({ ...problem, isRepaired: false });
    const completeHeight = readBigEndian(state.get(stateKeys.complete) ?? new Uint8Array(0));
    const leaves = checkLog(archive, report);
    const retained = decodeRetained(state.get(stateKeys.retainedHeights));
    const { served: holding } = new MirroredTrees(options.trees, state, {
      isNew: false,
      hasAdoptionQuota: options.hasAdoptionQuota,
    });
    const contents = checkTrees(archive, { completeHeight, retained, holding }, report);
    const damaged = await checkFiles(blobs, contents.files, options.onFile);
    const repaired = await repair(blobs, damaged, options.servers ?? []);
    for (const [digest, { detail }] of damaged)
      problems.push({ kind: "file", what: digest, detail, isRepaired: repaired.has(digest) });
    const bytes = [...contents.files.values()].reduce((sum, size) => sum + size, 0);
    await state.flushed();
    return {
      leaves,
      heights: completeHeight,
      directories: contents.directories,
      files: contents.files.size,
      bytes,
      problems,
    };
  } finally {
    await blobs.close();
    await state.close();
  }
}

function missingStateError({ dataDirectory }: Home): StorageError {
  return new StorageError(
    "STORAGE_STATE_CORRUPT",
    `${dataDirectory} has no state: start the host, which rebuilds it, then stop it and check again`,
  );
}

/** Checks that the leaves below the newest checkpoint hash to its root. Returns their number. */
function checkLog(archive: Archive, report: ReportProblem): number {
  const head = archive.certified();
  if (head === undefined) return 0;
  const { size, root } = head.due;
  let frontier = emptyFrontier;
  for (let index = 0; index < size; index++) {
    const leaf = archive.leaf(index);
    if (leaf === undefined) {
      report({ kind: "log", what: String(index), detail: "the leaf is missing" });
      return size;
    }
    frontier = append(frontier, leaf).frontier;
  }
  if (!equalBytes(rootOf(frontier), root))
    report({
      kind: "log",
      what: String(size),
      detail: "the leaves do not hash to the certified root",
    });
  return size;
}

interface TreeContents {
  readonly directories: number;
  /** Maps each file's digest to its size in bytes. */
  readonly files: ReadonlyMap<Digest, number>;
}

/** Visits every directory of the complete heights once, and lists the files of the heights whose content is kept. */
function checkTrees(
  archive: Archive,
  {
    completeHeight,
    retained,
    holding,
  }: {
    readonly completeHeight: number;
    readonly retained: RetainedHeights;
    readonly holding: MirroredSet;
  },
  report: ReportProblem,
): TreeContents {
  const check = new TreeCheck(archive, holding);
  for (let height = 1; height <= completeHeight; height++) {
    const record = archive.height(height);
    if (record === undefined)
      report({ kind: "height", what: String(height), detail: "its record is missing" });
    else check.visit(record, isHeightRetained(retained, height));
  }
  for (const [what, height] of check.damaged)
    report({ kind: "directory", what, detail: `missing or damaged, first at height ${height}` });
  return { directories: check.directories, files: check.files };
}

class TreeCheck {
  readonly #archive: Archive;
  /** Visited directory nodes of retained heights. Bound: lives for one check; a `Set` holds 16.7 million. */
  readonly #retainedNodes = new Set<Digest>();
  /** Visited directory nodes of all other heights. Bound: lives for one check; a `Set` holds 16.7 million. */
  readonly #prunedNodes = new Set<Digest>();
  /** Sizes of the retained files. Bound: one per file, for one check; a `Map` holds 16.7 million. */
  readonly files = new Map<Digest, number>();
  /**
   * Maps each unreadable directory to the first height that has it. Bound: the host's damaged directories, for one
   * check.
   */
  readonly damaged = new Map<Digest, number>();

  readonly #holding: MirroredSet;

  constructor(archive: Archive, holding: MirroredSet) {
    this.#archive = archive;
    this.#holding = holding;
  }

  get directories(): number {
    return new Set([...this.#retainedNodes, ...this.#prunedNodes]).size;
  }

  visit({ trees, height }: PinnedTrees, isRetained: boolean): void {
    const seen = isRetained ? this.#retainedNodes : this.#prunedNodes;
    for (const item of walkTrees(this.#archive.nodes, trees, { seen, holding: this.#holding })) {
      if (item.kind === "damaged")
        this.damaged.set(item.root, this.damaged.get(item.root) ?? height);
      else if (item.kind === "file" && isRetained) this.files.set(item.digest, item.size);
    }
  }
}

interface DamagedBlob {
  readonly size: number;
  readonly detail: string;
}

async function checkFiles(
  blobs: BlobStore,
  files: ReadonlyMap<Digest, number>,
  onFile: ((done: number, total: number) => void) | undefined,
): Promise<ReadonlyMap<Digest, DamagedBlob>> {
  const damaged = new Map<Digest, DamagedBlob>();
  let done = 0;
  for (const [digest, size] of files) {
    const detail = await verifyBlob(blobs, digest, size);
    if (detail !== undefined) damaged.set(digest, { size, detail });
    onFile?.(++done, files.size);
  }
  return damaged;
}

/**
 * Returns what is wrong with a blob; `undefined` if it is intact. The store drops a damaged blob from its index, so
 * that it can be stored again.
 */
async function verifyBlob(
  blobs: BlobStore,
  digest: Digest,
  size: number,
): Promise<string | undefined> {
  if (!blobs.has(digest)) return "its content is missing";
  try {
    const hash = createHash("sha256");
    for await (const piece of blobs.lend(digest, { start: 0, end: size })) hash.update(piece);
    return hash.digest("hex") === digest ? undefined : "its content has the wrong SHA-256";
  } catch (error) {
    // A failure of the bucket does not prove that the blob is damaged.
    if (error instanceof BucketError) throw error;
    return error instanceof Error ? error.message : String(error);
  }
}

/** Fetches damaged blobs from `servers`, and verifies them as they are stored. Returns the repaired ones. */
export async function repair(
  blobs: BlobStore,
  damaged: ReadonlyMap<Digest, DamagedBlob>,
  servers: readonly string[],
): Promise<ReadonlySet<Digest>> {
  const repaired = new Set<Digest>();
  if (servers.length === 0 || damaged.size === 0) return repaired;
  const isSmall = ({ size }: DamagedBlob): boolean => size <= limits.packedBlobBytesMax;
  const small = [...damaged].filter(([, blob]) => isSmall(blob)).map(([digest]) => digest);
  const client = new ContentClient({ servers });
  try {
    for await (const blob of client.smallBlobs(small)) {
      await blobs.putSmall([blob]);
      repaired.add(blob.digest);
    }
  } catch {
    // Blobs that no server has remain in the report as not repaired.
  }
  for (const [digest, blob] of damaged)
    if (!isSmall(blob) && (await fetchLarge(blobs, { digest, size: blob.size }, servers)))
      repaired.add(digest);
  return repaired;
}

async function fetchLarge(
  blobs: BlobStore,
  blob: { readonly digest: Digest; readonly size: number },
  servers: readonly string[],
): Promise<boolean> {
  const { signal } = new AbortController();
  const deps = {
    blobs,
    signal,
    log: openLog({ level: "silent", format: "json" }, "fsck"),
    onBytes: () => undefined,
  };
  const content = new LargeContent(deps);
  for (const server of servers) {
    // If this server fails, the next one may have the blob.
    await content
      .fetch(server, { ...blob, base: undefined }, { timeoutMs: defaultTimeoutMs })
      .catch(() => undefined);
    if (blobs.has(blob.digest)) return true;
  }
  return false;
}
