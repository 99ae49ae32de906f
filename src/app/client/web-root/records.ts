// The private records of an export: its ledger, and what its hook has seen. Whatever is doubtful is discarded.

import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { codeOf } from "../../../core/base/index.ts";
import { lstatIfPresent, removeFile, syncPath } from "../directory/index.ts";
import { readCounter, writeCounter } from "./change-counter.ts";
import { Ledger } from "./ledger.ts";

/** LMDB would create a sparse lock file and map it, which raises SIGBUS on a full disk. */
const lockFileBytes = 16_384;
/** LMDB crashes if it cannot write the first pages of a new database. */
const probeBytes = 262_144;

/** Creates a private directory. Returns whether records can be written there, which a quota can prevent too. */
export function hasSpace(directory: string): boolean {
  const probe = join(directory, "probe");
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 });
    writeFileSync(probe, Buffer.alloc(probeBytes));
    return true;
  } catch (error) {
    if (/^(ENOSPC|EDQUOT)$/.test(codeOf(error))) return false;
    throw error;
  } finally {
    removeFile(probe);
  }
}

const ledgerName = "ledger.v1";

/** Whether the records in a private directory have a takedown that no hook has seen. */
export const hasPendingTakedown = (directory: string): boolean =>
  lstatIfPresent(join(directory, ledgerName, "takedown")) !== undefined;

/** The records in a private directory that {@link hasSpace}. */
export class Records {
  readonly ledger: Ledger;
  readonly id: string;
  readonly #path: string;
  readonly #ownDirectory: string;
  #isCounted = false;
  #announced: string | undefined;

  private constructor(path: string, ledger: Ledger, ownDirectory: string) {
    this.#ownDirectory = ownDirectory;
    this.#path = path;
    this.ledger = ledger;
    this.id = ledger.get("id") ?? randomUUID();
    this.#announced = readIfPresent(join(path, "announced"));
  }

  /**
   * `id` is the ledger that the web root names; one of 0.3.0 has none. Any other has missed changes, and so has a backup
   * whose counter is below that in the web root's `ownDirectory`.
   */
  static async open(
    directory: string,
    ownDirectory: string,
    id: string | undefined,
  ): Promise<Records> {
    const path = join(directory, ledgerName);
    const count = readCounter(ownDirectory);
    const wasSealed =
      readIfPresent(join(path, "seal")) === stampOf(path) && readCounter(path) === count;
    removeFile(join(path, "seal"));
    if (wasSealed || (readCounter(path) >= count && isWhole(path))) {
      const ledger = new Ledger(path);
      if (!wasSealed) requireScans(ledger);
      if (ledger.get("id") === id) return new Records(path, ledger, ownDirectory);
      await ledger.close();
    }
    rmSync(path, { recursive: true, force: true });
    mkdirSync(path);
    renewLockFile(path);
    if (Number.isNaN(count)) writeCounter(ownDirectory, 0);
    writeCounter(path, count || 0);
    return new Records(path, new Ledger(path), ownDirectory);
  }

  /** The state for which the hook has last succeeded, unless a file has changed since. */
  get announced(): string | undefined {
    return this.#announced;
  }

  announce(state: string): void {
    this.#announced = state;
    writeFileSync(join(this.#path, "announced"), state);
  }

  /** Whether a notice has removed a file that no hook has seen since. */
  get hasTakedown(): boolean {
    return hasPendingTakedown(dirname(this.#path));
  }

  setTakedown(isPending: boolean): void {
    const file = join(this.#path, "takedown");
    if (isPending) writeFileSync(file, "");
    else removeFile(file);
  }

  beginUpdate(): void {
    this.#isCounted = false;
  }

  /** Records durably that the hook must run, and that earlier copies of the records are outdated. */
  readonly beforeChange = (): void => {
    if (!this.#isCounted) {
      const count = readCounter(this.#path) + 1;
      for (const directory of [this.#path, this.#ownDirectory]) writeCounter(directory, count);
      this.#isCounted = true;
    }
    if (this.#announced === undefined) return;
    removeFile(join(this.#path, "announced"));
    syncPath(this.#path);
    this.#announced = undefined;
  };

  /** With `isSound`, the next run trusts the ledger's files as long as nothing touches them. */
  async close({ isSound }: { readonly isSound: boolean }): Promise<void> {
    await this.ledger.close();
    try {
      if (isSound) writeFileSync(join(this.#path, "seal"), stampOf(this.#path));
    } catch {
      // The next run checks the ledger.
    }
  }
}

/** The last run failed, or the ledger is a copy. Each tree must be scanned before it is trusted again. */
function requireScans(ledger: Ledger): void {
  for (const name of ledger.trees) ledger.tree(name).update({ isComplete: false });
}

function isWhole(path: string): boolean {
  if (!lstatIfPresent(join(path, "data.mdb"))?.size) return false;
  renewLockFile(path);
  const program = fileURLToPath(new URL("./check-ledger.js", import.meta.url));
  return spawnSync(process.execPath, [program, path], { cwd: path, stdio: "ignore" }).status === 0;
}

function stampOf(path: string): string {
  const stats = ["data.mdb", "lock.mdb"].map((name) => lstatIfPresent(join(path, name)));
  return stats.map((stat) => `${stat?.ino} ${stat?.size} ${stat?.ctimeMs}\n`).join("");
}

function renewLockFile(path: string): void {
  removeFile(join(path, "lock.mdb"));
  writeFileSync(join(path, "lock.mdb"), Buffer.alloc(lockFileBytes));
}

function readIfPresent(file: string): string | undefined {
  return lstatIfPresent(file) && readFileSync(file, "utf8");
}
