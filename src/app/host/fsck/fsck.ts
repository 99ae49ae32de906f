import { createHash } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { type Digest, equalBytes, limits, readBigEndian } from "../../../core/base/index.ts";
import { append, emptyFrontier, rootOf } from "../../../core/crypto/index.ts";
import { type Holding, stateKeys } from "../../../core/mirror/index.ts";
import { loadKeyFile, lockIdentity } from "../../../io/files/index.ts";
import { type BlobStore, BucketError, StorageError } from "../../../io/ports/index.ts";
import { type BlobStoreOptions, openBlobStore } from "../../../io/storage/index.ts";
import { ContentClient } from "../../client/trees/index.ts";
import { stallMs } from "../../shared/http/index.ts";
import { type Home, homeOf, loadConfig } from "../config/index.ts";
import { LargeContent } from "../content/index.ts";
import { blobsOf, outside } from "../node/index.ts";
import { decodeKept, Holdings, isKept, type Kept, walkTrees } from "../retention/index.ts";
import { Archive, formatOf, type PinnedTrees, stageIn } from "../store/index.ts";
import { openLog } from "../telemetry/index.ts";

/** Data that do not match the log. */
interface FsckProblem {
  readonly kind: "log" | "height" | "directory" | "file";
  /** Depending on `kind`: a size of the log or the index of a leaf, a height, or a digest. */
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

type Note = (problem: Omit<FsckProblem, "isRepaired">) => void;

/**
 * Checks a stopped host's data from the log down to every byte: the leaves against the certified root, the directories
 * of each height, and the SHA-256 of each file. If `servers` are given, fetches missing and damaged content from them.
 * Throws IDENTITY_IN_USE while the host runs; CONFIG_*, STORAGE_*.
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
    const blobs = await blobsOf(config, home, publicKey);
    return await checked(home, {
      ...options,
      blobs,
      trees: config.mirror.trees,
      hasRoom: config.durability.room > 0,
    });
  } finally {
    await lock.release();
  }
}

async function checked(
  home: Home,
  options: NonNullable<Parameters<typeof fsck>[1]> & {
    readonly trees: readonly string[];
    readonly hasRoom: boolean;
    readonly blobs: BlobStoreOptions;
  },
): Promise<FsckReport> {
  if ((await formatOf(home.dataDirectory)) === 0)
    throw new StorageError(
      "STORAGE_OLD_FORMAT",
      `${home.dataDirectory} is of an earlier release: start the host once, which migrates it, then stop it and check again`,
    );
  const names = await readdir(home.dataDirectory).catch((): string[] => []);
  const hasRun = names.includes("log");
  if (hasRun && !names.includes("state")) throw withoutState(home);
  const state = await outside.openState(join(home.dataDirectory, "state"));
  const blobs = await openBlobStore(join(home.dataDirectory, "blobs"), state, options.blobs).catch(
    async (error: unknown) => {
      await state.close();
      throw error;
    },
  );
  try {
    if (hasRun && stageIn(state) === undefined) throw withoutState(home);
    const archive = new Archive(state);
    const problems: FsckProblem[] = [];
    const note: Note = (problem) => problems.push({ ...problem, isRepaired: false });
    const complete = readBigEndian(state.get(stateKeys.complete) ?? new Uint8Array(0));
    const leaves = checkLog(archive, note);
    const kept = decodeKept(state.get(stateKeys.kept));
    const { served: holding } = new Holdings(options.trees, state, {
      isNew: false,
      hasRoom: options.hasRoom,
    });
    const found = checkTrees(archive, { complete, kept, holding }, note);
    const damaged = await checkFiles(blobs, found.files, options.onFile);
    const repaired = await repair(blobs, damaged, options.servers ?? []);
    for (const [digest, { detail }] of damaged)
      problems.push({ kind: "file", what: digest, detail, isRepaired: repaired.has(digest) });
    const bytes = [...found.files.values()].reduce((sum, size) => sum + size, 0);
    await state.flushed();
    return {
      leaves,
      heights: complete,
      directories: found.directories,
      files: found.files.size,
      bytes,
      problems,
    };
  } finally {
    await blobs.close();
    await state.close();
  }
}

function withoutState({ dataDirectory }: Home): StorageError {
  return new StorageError(
    "STORAGE_STATE_CORRUPT",
    `${dataDirectory} has no state: start the host, which rebuilds it, then stop it and check again`,
  );
}

/** Checks that the leaves below the newest checkpoint yield its root. Returns their number. */
function checkLog(archive: Archive, note: Note): number {
  const head = archive.certified();
  if (head === undefined) return 0;
  const { size, root } = head.due;
  let frontier = emptyFrontier;
  for (let index = 0; index < size; index++) {
    const leaf = archive.leaf(index);
    if (leaf === undefined) {
      note({ kind: "log", what: String(index), detail: "the leaf is missing" });
      return size;
    }
    frontier = append(frontier, leaf).frontier;
  }
  if (!equalBytes(rootOf(frontier), root))
    note({
      kind: "log",
      what: String(size),
      detail: "the leaves do not yield the certified root",
    });
  return size;
}

interface Found {
  readonly directories: number;
  /** Digest → size, bytes. */
  readonly files: ReadonlyMap<Digest, number>;
}

/** Visits every directory of the complete heights once, and lists the files of the heights whose content is kept. */
function checkTrees(
  archive: Archive,
  {
    complete,
    kept,
    holding,
  }: { readonly complete: number; readonly kept: Kept; readonly holding: Holding },
  note: Note,
): Found {
  const check = new TreeCheck(archive, holding);
  for (let height = 1; height <= complete; height++) {
    const record = archive.height(height);
    if (record === undefined)
      note({ kind: "height", what: String(height), detail: "its record is missing" });
    else check.visit(record, isKept(kept, height));
  }
  for (const [what, height] of check.damaged)
    note({ kind: "directory", what, detail: `missing or damaged, first at height ${height}` });
  return { directories: check.directories, files: check.files };
}

class TreeCheck {
  readonly #archive: Archive;
  /** Bound: one call: the directory nodes of kept heights; a `Set` holds 16.7 million. */
  readonly #whole = new Set<Digest>();
  /** Bound: one call: the directory nodes of heights that are not kept; a `Set` holds 16.7 million. */
  readonly #forgotten = new Set<Digest>();
  /** Bound: one call: one per kept file; a `Map` holds 16.7 million. */
  readonly files = new Map<Digest, number>();
  /** Unreadable directory → the first height that has it. Bound: one call: the damaged directories of one host. */
  readonly damaged = new Map<Digest, number>();

  readonly #holding: Holding;

  constructor(archive: Archive, holding: Holding) {
    this.#archive = archive;
    this.#holding = holding;
  }

  get directories(): number {
    return new Set([...this.#whole, ...this.#forgotten]).size;
  }

  visit({ trees, height }: PinnedTrees, isHere: boolean): void {
    const seen = isHere ? this.#whole : this.#forgotten;
    for (const met of walkTrees(this.#archive.nodes, trees, { seen, holding: this.#holding })) {
      if (met.kind === "damaged") this.damaged.set(met.root, this.damaged.get(met.root) ?? height);
      else if (met.kind === "file" && isHere) this.files.set(met.digest, met.size);
    }
  }
}

interface Damaged {
  readonly size: number;
  readonly detail: string;
}

async function checkFiles(
  blobs: BlobStore,
  files: ReadonlyMap<Digest, number>,
  onFile: ((done: number, total: number) => void) | undefined,
): Promise<ReadonlyMap<Digest, Damaged>> {
  const damaged = new Map<Digest, Damaged>();
  let done = 0;
  for (const [digest, size] of files) {
    const detail = await faultOf(blobs, digest, size);
    if (detail !== undefined) damaged.set(digest, { size, detail });
    onFile?.(++done, files.size);
  }
  return damaged;
}

/**
 * Returns what is wrong with a blob; `undefined` if it is whole. The store forgets a damaged blob, so that it can be
 * put again.
 */
async function faultOf(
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
    // That says nothing about the blob.
    if (error instanceof BucketError) throw error;
    return error instanceof Error ? error.message : String(error);
  }
}

/** Fetches damaged blobs from `servers`, verified as they are stored. Returns those that are whole now. */
export async function repair(
  blobs: BlobStore,
  damaged: ReadonlyMap<Digest, Damaged>,
  servers: readonly string[],
): Promise<ReadonlySet<Digest>> {
  const whole = new Set<Digest>();
  if (servers.length === 0 || damaged.size === 0) return whole;
  const isSmall = ({ size }: Damaged): boolean => size <= limits.packedBlobBytesMax;
  const small = [...damaged].filter(([, one]) => isSmall(one)).map(([digest]) => digest);
  const client = new ContentClient({ servers });
  try {
    for await (const blob of client.smallBlobs(small)) {
      await blobs.putSmall([blob]);
      whole.add(blob.digest);
    }
  } catch {
    // Blobs that no server has stay reported.
  }
  for (const [digest, one] of damaged)
    if (!isSmall(one) && (await fetchLarge(blobs, { digest, size: one.size }, servers)))
      whole.add(digest);
  return whole;
}

async function fetchLarge(
  blobs: BlobStore,
  blob: { readonly digest: Digest; readonly size: number },
  servers: readonly string[],
): Promise<boolean> {
  const { signal } = new AbortController();
  const by = {
    blobs,
    signal,
    log: openLog({ level: "silent", format: "json" }, "fsck"),
    onBytes: () => undefined,
  };
  const content = new LargeContent(by);
  for (const server of servers) {
    // If this server fails, the next one may have the blob.
    await content
      .fetch(server, { ...blob, base: undefined }, { timeoutMs: stallMs })
      .catch(() => undefined);
    if (blobs.has(blob.digest)) return true;
  }
  return false;
}
