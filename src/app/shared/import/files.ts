import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { lstat, mkdir, mkdtemp, readlink, realpath, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { run, transferHoursMax } from "./command.ts";
import {
  addBounded,
  connectionFlags,
  escapeModuleUrl,
  exitFilesVanished,
  exitPartialTransfer,
  listedFiles,
  reportPaths,
  transfer,
} from "./rsync/rsync.ts";
import { repair } from "./rsync/rsync-repair.ts";
import { findTemporaryFiles } from "./rsync/rsync-temporary.ts";
import {
  type Claim,
  contentMismatch,
  type ImportProgress,
  type Mismatch,
  missingAtSource,
  type Source,
  type UpdateContent,
} from "./source.ts";
import { SourceError } from "./source-error.ts";

/** Compares the files of a directory with `claims`: content, kind and executable bit. Follows no link. */
async function witnessFiles(
  directory: string,
  claims: readonly Claim[],
): Promise<readonly Mismatch[]> {
  const root = await realpath(directory);
  const mismatches: Mismatch[] = [];
  for (const claim of claims) mismatches.push(...(await witnessFile(root, claim)));
  return mismatches;
}

async function witnessFile(root: string, { path, leaf }: Claim): Promise<readonly Mismatch[]> {
  const file = join(root, path);
  const stats = await lstat(file).catch(() => undefined);
  const parent = await realpath(dirname(file)).catch(() => undefined);
  if (stats === undefined || parent !== dirname(file)) return [missingAtSource(path)];
  if (leaf.kind === "link") {
    const isSame = stats.isSymbolicLink() && (await readlink(file)) === leaf.target;
    return isSame ? [] : [contentMismatch(path)];
  }
  const hasSameMetadata =
    stats.isFile() && stats.size === leaf.size && isExecutable(stats.mode) === leaf.executable;
  return hasSameMetadata && (await sha256Of(file)) === leaf.digest ? [] : [contentMismatch(path)];
}

const isExecutable = (mode: number): boolean => (mode & 0o111) !== 0;

/** Returns the SHA-256 of a file, without reading it into memory. */
export async function sha256Of(file: string): Promise<string> {
  const hash = createHash("sha256");
  await pipeline(createReadStream(file), hash);
  return hash.digest("hex");
}

/** A directory that every writer can read: a shared disk, or a copy that each writer made itself. */
export class DirectorySource implements Source {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  async fetch(_: string, progress: ImportProgress): Promise<string> {
    if (!(await stat(this.#directory).catch(() => undefined))?.isDirectory())
      throw new SourceError(`${this.#directory} is not a directory`);
    const temporary: string[] = [];
    for await (const path of findTemporaryFiles(this.#directory)) addBounded(temporary, path);
    reportPaths(
      progress,
      "rsync has not finished in this directory, so its temporary files are imported too",
      temporary,
    );
    return this.#directory;
  }

  witness(claims: readonly Claim[]): Promise<readonly Mismatch[]> {
    return witnessFiles(this.#directory, claims);
  }
}

/** A module of an rsync daemon, read with the program `rsync`. */
export class RsyncSource implements Source {
  readonly reportsChanges = true;
  readonly #url: string;

  constructor(url: string) {
    // Without a module, rsync would only list the modules.
    if (!/^rsync:\/\/[^/]+\/[^/]/.test(url))
      throw new SourceError(`${url} is not an rsync address; expected rsync://HOST/MODULE/`);
    this.#url = escapeModuleUrl(url);
  }

  async fetch(staging: string, progress: ImportProgress): Promise<string> {
    await transfer(this.#url, staging, progress);
    return staging;
  }

  recheck(staging: string, paths: Iterable<string>): Promise<boolean> {
    return repair(this.#url, staging, paths);
  }

  async witness(claims: readonly Claim[], { work }: UpdateContent): Promise<readonly Mismatch[]> {
    await mkdir(work, { recursive: true });
    const directory = await mkdtemp(join(work, "rsync-"));
    try {
      const { args, input } = listedFiles(
        this.#url,
        directory,
        claims.map(({ path }) => path),
      );
      const largest = claims.reduce(
        (max, { leaf }) => Math.max(max, leaf.kind === "file" ? leaf.size : 0),
        1,
      );
      // A read-only directory could not be removed.
      const bounds = [`--max-size=${largest}`, "--chmod=Du+rwx,Fu+rw"];
      await run("rsync", [...connectionFlags(), "--links", ...bounds, ...args], {
        input,
        allowedExitCodes: [exitPartialTransfer, exitFilesVanished],
        hoursMax: transferHoursMax,
      });
      return await witnessFiles(directory, claims);
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  }
}
