import { randomUUID } from "node:crypto";
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  rmSync,
  type Stats,
  unlinkSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, hasCode, isDigest, shellQuote } from "../../../core/base/index.ts";
import { directoriesAbove, realPath, scratchName } from "../local/index.ts";
import { Abilities, LeftOut } from "./abilities.ts";
import { ExportError } from "./export-error.ts";
import {
  type Clearance,
  LocalDirectory,
  lstatIfPresent,
  removeIfEmpty,
} from "./local-directory.ts";
import { type FileLock, tryLockFile } from "./lock-file.ts";

const lockName = "lock";
const pollMs = 50;

/** What a run owns, and how it treats what it finds. */
export interface DestinationOptions {
  /** The only path that the run writes. Runs for other paths may work beside it. Default: the whole directory. */
  readonly only?: string | undefined;
  /** Whether a run that owns a directory above the destination owns that too. Not for private, temporary ones. */
  readonly respectsOuter?: boolean;
  /** Default: nothing. */
  readonly clears?: Clearance;
  /** Called repeatedly while another run owns the destination. It ends the wait by throwing. */
  readonly onBusy?: () => void;
}

/** Creates a directory if necessary, and runs `work` as its only owner. */
export async function withDestination<T>(
  root: string,
  { only, clears = "nothing", respectsOuter = false, onBusy }: DestinationOptions,
  work: (destination: OwnedDestination) => Promise<T>,
): Promise<T> {
  mkdirSync(root, { recursive: true });
  const scratch = join(root, scratchName(only));
  const above = respectsOuter
    ? directoriesAbove(join(realPath(root), only ?? "")).filter(Boolean)
    : [];
  for (;;) {
    const lock = await tryLockScratch(scratch);
    const destination =
      lock && new OwnedDestination(new LocalDirectory(root, { clears }), scratch, lock);
    try {
      destination?.discard({ keepsPartial: true });
      // An outer run that starts later finds this lock when it walks its directory.
      if (destination && !(await isAnyInUse(above.map((one) => `${one}/${scratchName()}`))))
        return await work(destination);
    } finally {
      await destination?.close();
    }
    onBusy?.();
    await sleep(pollMs);
  }
}

/** Whether a run of this user holds one of these scratch directories. Another user's could block all of `/tmp`. */
export async function isAnyInUse(scratches: readonly string[]): Promise<boolean> {
  for (const scratch of scratches) {
    const file = join(scratch, lockName);
    if (!existsSync(file) || !isOwnDirectory(lstatIfPresent(scratch))) continue;
    // Another run may be testing it too.
    const lock =
      (await tryLockFile(file)) ?? (await sleep(pollMs / 2).then(() => tryLockFile(file)));
    if (lock === undefined && existsSync(file)) return true;
    await lock?.release();
  }
  return false;
}

function isOwnDirectory(stat: Stats | undefined): boolean {
  return stat?.isDirectory() === true && stat.uid === (process.geteuid?.() ?? stat.uid);
}

async function tryLockScratch(scratch: string): Promise<FileLock | undefined> {
  try {
    mkdirSync(scratch, { mode: 0o700 });
  } catch (error) {
    if (!hasCode(error, "EEXIST")) throw error;
    const stat = lstatIfPresent(scratch);
    if (stat === undefined) return undefined;
    // Its owner could exchange a file after it was verified.
    if (!isOwnDirectory(stat))
      throw new ExportError(
        "UNSAFE_TARGET",
        `${dirname(scratch)} has unfinished files of another user; wait for that download, or remove them: rm -r ${shellQuote(dirname(scratch))}/.smalti-part?*`,
      );
  }
  return tryLockFile(join(scratch, lockName));
}

/** A directory that this run owns, with a private directory in it for unfinished files. */
export class OwnedDestination {
  readonly directory: LocalDirectory;
  readonly scratch: string;
  readonly abilities: Abilities;
  readonly leftOut: LeftOut = new LeftOut();
  readonly #lock: FileLock;
  readonly #run = randomUUID();
  #names = 0;

  constructor(directory: LocalDirectory, scratch: string, lock: FileLock) {
    this.directory = directory;
    this.scratch = scratch;
    this.abilities = new Abilities(scratch);
    this.#lock = lock;
  }

  /** Returns an unused path for an unfinished file. */
  temporary(): string {
    return `${this.scratch}/${this.#run}-${this.#names++}`;
  }

  /** Returns the path of a download that a later run can resume. */
  partial(content: Digest): string {
    this.requireOwnership();
    return join(this.scratch, content);
  }

  /** Throws DESTINATION_BUSY if the lock has been removed: another run may have written to the partial files. */
  requireOwnership(): void {
    if (!this.#lock.isHeld()) throw this.interferenceError();
  }

  interferenceError(): ExportError {
    return new ExportError(
      "DESTINATION_BUSY",
      `another program has changed the unfinished files in ${this.directory.root}; stop it, and try again`,
    );
  }

  /** Removes the unfinished files of this run and of earlier ones. */
  discard({ keepsPartial }: { readonly keepsPartial: boolean }): void {
    this.requireOwnership();
    for (const name of readdirSync(this.scratch)) {
      const path = join(this.scratch, name);
      const stat = lstatSync(path);
      if (name === lockName || (keepsPartial && isDigest(name) && isResumable(stat))) continue;
      if (stat.isDirectory()) rmSync(path, { recursive: true });
      else unlinkSync(path);
    }
  }

  /** Gives up the directory. Only partial downloads stay in it. */
  async close(): Promise<void> {
    try {
      this.discard({ keepsPartial: true });
      unlinkSync(join(this.scratch, lockName));
    } catch {
      // The next run removes what is left, and this error must not hide the result of the work.
    }
    await this.#lock.release();
    removeIfEmpty(this.scratch);
  }
}

/** A hard link may be another user's file. */
function isResumable(stat: Stats): boolean {
  return stat.isFile() && stat.nlink === 1 && stat.size > 0;
}
