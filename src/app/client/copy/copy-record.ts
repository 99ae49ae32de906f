import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, realpathSync, statSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { dirname, join } from "node:path";
import { type Digest, isDigest } from "../../../core/base/index.ts";
import { type FileLock, lstatIfPresent, tryLockFile } from "../directory/index.ts";
import { scratchName } from "../local/index.ts";

/** The state in which the last download left a directory. */
export interface CopyState {
  /** The directory of a tree that it was equal to. */
  readonly root: Digest;
  /** Whether it had other files too. */
  readonly hasExtraneous: boolean;
}

/** Two estimates of the time of one boot differ by less than this, unless the clock was set. Milliseconds. */
const bootToleranceMs = 5000;
const bootedAtMs = (): number => Date.now() - uptime() * 1000;

/** Returns what tells the files about an existing directory from those about others. */
export function copyName(directory: string): string {
  return createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
}

/**
 * Remembers which version of a tree a local copy holds, so that the next download can fetch only the changes. Every
 * download changes the ctime of the directory or leaves its scratch directory, even one with another home. Either voids
 * the record, so read it before taking the directory, and save it after giving that up.
 */
export class CopyRecord {
  readonly #file: string;
  readonly #directory: string;
  readonly #filter: string;

  /** The record of an existing directory below `caches`. It holds only for the same `filter`. */
  constructor(caches: string, directory: string, filter: string) {
    this.#filter = filter;
    this.#file = join(caches, `copy-${copyName(directory)}.json`);
    this.#directory = directory;
  }

  /** Keeps other runs with this record out until it is saved. Returns `undefined` if its directory is not writable. */
  async lock(onBusy: () => never): Promise<FileLock | undefined> {
    let lock: FileLock | undefined;
    try {
      mkdirSync(dirname(this.#file), { recursive: true, mode: 0o700 });
      lock = await tryLockFile(join(dirname(this.#file), `lock-${copyName(this.#directory)}`));
    } catch {
      return undefined;
    }
    return lock ?? onBusy();
  }

  /** Returns `undefined` if the record is missing, damaged or outdated. */
  read(): CopyState | undefined {
    const { identity, root, hasExtraneous } = load(this.#file);
    return identity !== undefined && identity === this.#identity() && isDigest(root)
      ? { root, hasExtraneous: hasExtraneous !== false }
      : undefined;
  }

  /** Save `undefined` before the directory is changed: an interrupted download leaves no single version. */
  save(state: CopyState | undefined): void {
    try {
      const fields = { ...state, identity: this.#identity(), bootMs: bootedAtMs() };
      mkdirSync(dirname(this.#file), { recursive: true, mode: 0o700 });
      writeFileSync(this.#file, JSON.stringify(fields), { mode: 0o600 });
    } catch {
      // Without a writable home, the next run only takes longer.
    }
  }

  #identity(): string | undefined {
    const { ino, ctimeMs } = statSync(this.#directory);
    const isInUse = lstatIfPresent(join(this.#directory, scratchName())) !== undefined;
    return isInUse ? undefined : `${ino} ${ctimeMs} ${this.#filter}`;
  }
}

/** Ignores a record from before the last boot: small files are not synced, so a power cut may have emptied them. */
function load(file: string): Readonly<Record<string, unknown>> {
  try {
    const fields = JSON.parse(readFileSync(file, "utf8"));
    return Math.abs(fields.bootMs - bootedAtMs()) < bootToleranceMs ? fields : {};
  } catch {
    return {};
  }
}
