import { lstatSync, lutimesSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { codeOf } from "../../../core/base/index.ts";
import { isOutOfSpace } from "../../../io/files/index.ts";
import { scratchName } from "../local/index.ts";

/** What some file systems cannot do: FAT, exFAT, SMB shares, and those of macOS by default. */
export type Ability = "names" | "links" | "modes" | "times";

/** Whether an operation failed because the file system does not offer it. */
export const isUnsupported = (error: unknown): boolean =>
  /^(EPERM|ENOTSUP|EOPNOTSUPP|ENOSYS|EINVAL)$/.test(codeOf(error));

const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/** Each probe gets a path at which nothing exists. */
const probes: Readonly<Record<Ability, (path: string) => boolean>> = {
  /** Names that differ only in case, Unicode form or invisible characters are different files. */
  names(path) {
    writeFileSync(path, "", { flag: "wx" });
    const stem = path.slice(0, -suffix.length);
    const spellings = [
      suffix.toUpperCase(),
      suffix.normalize("NFD"),
      suffix.replace("e", "e\u200b"),
    ];
    return !spellings.some((other) => exists(stem + other));
  },
  links(path) {
    symlinkSync("target", path);
    return lstatSync(path).isSymbolicLink();
  },
  /** A new file is executable exactly if it is created so. */
  modes: (path) =>
    [0o777, 0o666].every((mode) => {
      rmSync(path, { force: true });
      writeFileSync(path, "", { flag: "wx", mode });
      return (lstatSync(path).mode & 0o100) === (mode & 0o100);
    }),
  times(path) {
    writeFileSync(path, "", { flag: "wx" });
    lutimesSync(path, probeTimeS, probeTimeS);
    return lstatSync(path).mtimeMs === 1000 * probeTimeS;
  },
};

const suffix = "-e\u00e9";
/** FAT has even seconds from 1980 on. */
const probeTimeS = 1_000_000_000;

/** What the file system of a directory can do. Each ability is probed once, when it first matters. */
export class Abilities {
  readonly #probe: string;
  /** Bound: the abilities. */
  readonly #known = new Map<Ability, boolean>();

  /** No other run may use `directory`. */
  constructor(directory: string) {
    this.#probe = join(directory, scratchName("probe") + suffix);
  }

  has(ability: Ability): boolean {
    try {
      return this.#known.getOrInsertComputed(ability, () => this.#run(ability));
    } catch (error) {
      // Nothing can be written then, and a takedown needs no free space.
      if (isOutOfSpace(error)) return true;
      throw error;
    }
  }

  #run(ability: Ability): boolean {
    rmSync(this.#probe, { force: true });
    try {
      return probes[ability](this.#probe);
    } catch (error) {
      if (isUnsupported(error)) return false;
      throw error;
    } finally {
      rmSync(this.#probe, { force: true });
    }
  }
}

/** Counts what a file system could not store. */
export class LeftOut {
  /** Bound: the abilities. */
  readonly #found = new Map<keyof typeof losses, { readonly first: string; count: number }>();

  add(ability: keyof typeof losses, path: string): void {
    this.#found.getOrInsert(ability, { first: path, count: 0 }).count++;
  }

  /** Returns a warning for each kind of loss, and starts counting anew. */
  take(directory: string): readonly string[] {
    const warnings = Array.from(this.#found, ([ability, { first, count }]) => {
      const others = count > 1 ? ` and ${count - 1} more` : "";
      return `warning: the file system of ${directory} ${losses[ability]}: ${JSON.stringify(first)}${others}`;
    });
    this.#found.clear();
    return warnings;
  }
}

const losses = {
  links: "has no symbolic links, so these are left out",
  modes: "keeps no modes, so these files are not executable",
  times: "cannot set times, so these files have the time of their download",
} as const;
