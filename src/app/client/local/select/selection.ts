import { existsSync, lstatSync, realpathSync, type Stats, statSync } from "node:fs";
import { join } from "node:path";
import { codeOf } from "../../../../core/base/index.ts";
import { directoriesAbove } from "../directories-above.ts";
import { LocalTreeError, toLocalTreeError } from "../local-error.ts";
import { isScratchName } from "../scratch-name.ts";
import { type FilterRule, inherited } from "./filter-rules.ts";
import { IgnoreFiles, ignoreFileName } from "./ignore-files.ts";
import type { SlipOptions } from "./pattern-slips.ts";
import { checkedFilter, type SlipGuard } from "./pattern-slips.ts";
import { compileRsyncPattern, type PathTest } from "./rsync-pattern.ts";

/** Names that are left out unless an `include` rule spells them out. */
const defaultNames: readonly string[] = [".git", "lost+found"];

/** What to publish of a directory. By default: everything, with links as links. */
interface SelectionOptions extends Pick<SlipOptions, "counterpart"> {
  /** The directory as the user wrote it. */
  readonly name?: string;
  readonly rules?: readonly FilterRule[] | undefined;
  /** Whether `.smaltiignore` files and the default names apply. */
  readonly usesIgnores?: boolean;
  /** Further paths to leave out. */
  readonly defers?: ((path: string) => boolean) | undefined;
  /** Whether a link counts as the file or directory that it leads to. */
  readonly followsLinks?: boolean;
  /** Called for a path that only its default name excludes; possibly several times. */
  readonly onDefault?: (path: string) => void;
  /** Called for a slip in a pattern; possibly several times. */
  readonly onWarning?: (message: string) => void;
}

/** The view of a local directory that is published. */
export class Selection {
  /** Whether a path is left out. It need not exist. */
  readonly excludes: PathTest;
  /** Call it for each file before it is sent or deleted. */
  readonly refuseSlip: SlipGuard;
  /** Call it after a complete scan, before anything is sent. */
  readonly warnOfUnmatched: () => void;
  readonly #root: string;
  readonly #followsLinks: boolean;

  /** `root` is a real path. */
  constructor(root: string, options: SelectionOptions = {}) {
    this.#root = root;
    this.#followsLinks = options.followsLinks === true;
    const { name = root, rules, counterpart, onWarning } = options;
    const filter = checkedFilter(rules, { directory: name, counterpart, onWarning });
    const files = new IgnoreFiles(root, { name, onWarning });
    const lenient = new IgnoreFiles(root, { name, isLenient: true });
    const guardIgnores = inherited((path, isDirectory) => lenient.ignores(path, isDirectory));
    this.warnOfUnmatched = () =>
      filter.warnOfUnmatched(
        [...files.matched].flatMap(([rule, hasMatched]) => (hasMatched ? [] : rule)),
      );
    this.refuseSlip = (path) => {
      filter.refuseSlip(path);
      if (files.hasOtherReadings && !this.excludes(path, false)) guardIgnores(path, false);
    };
    if (options.usesIgnores === true) warnOfOuterFiles(root, onWarning);
    const byIgnores = options.usesIgnores === true ? ignoredIn(files, options) : () => false;
    this.excludes = (path, isDirectory) =>
      filter.excludes(path, isDirectory) ||
      byIgnores(path, isDirectory) ||
      options.defers?.(path) === true;
  }

  /** Looks at an existing path. Returns `undefined` if it is left out. Throws LocalTreeError. */
  stat(path: string): Stats | undefined {
    const file = `${this.#root}/${path}`;
    try {
      const stat = lstatSync(file);
      if (this.#followsLinks && stat.isSymbolicLink()) return this.#follow(path);
      return this.excludes(path, stat.isDirectory()) ? undefined : stat;
    } catch (error) {
      // Temporary files come and go during a scan.
      if (this.excludes(path, false)) return undefined;
      throw toLocalTreeError(file, error);
    }
  }

  #follow(path: string): Stats | undefined {
    const link = `${this.#root}/${path}`;
    const stat = statTarget(link);
    if (this.excludes(path, stat.isDirectory())) return undefined;
    if (!stat.isDirectory()) return stat;
    const real = (directory: string): string =>
      join(realpathSync(join(this.#root, directory)), "/");
    const target = real(path);
    if (["", ...directoriesAbove(path)].some((above) => real(above).startsWith(target)))
      throw unfollowable(link, "leads to a directory above itself");
    return stat;
  }
}

/** A broken link is an error: its target may only be unmounted, and skipping it would delete the published copy. */
function statTarget(link: string): Stats {
  try {
    return statSync(link);
  } catch (error) {
    throw unfollowable(link, `leads to nothing readable (${codeOf(error)})`);
  }
}

function unfollowable(link: string, problem: string): LocalTreeError {
  return new LocalTreeError(
    `the link ${link} ${problem}, so --copy-links cannot copy it; repair it, or leave it out with --exclude`,
  );
}

/** Unlike git, smalti does not know where a project begins. */
function warnOfOuterFiles(root: string, onWarning: SelectionOptions["onWarning"]): void {
  for (const file of directoriesAbove(root).map((above) => `${above}/${ignoreFileName}`))
    if (onWarning !== undefined && existsSync(file))
      onWarning(
        `${file} is above the published directory, so its rules do not apply; repeat them in ${root}`,
      );
}

function ignoredIn(files: IgnoreFiles, { rules = [], onDefault }: SelectionOptions): PathTest {
  // The common `--include '*/'` must not publish a repository.
  const requested = rules
    .filter(({ action, pattern }) => action === "include" && pattern.split("/").some(isDefaultName))
    .map(({ pattern }) => compileRsyncPattern(pattern));
  return inherited((path, isDirectory) => {
    if (files.ignores(path, isDirectory)) return true;
    if (!isDefaultName(path.slice(path.lastIndexOf("/") + 1))) return false;
    if (requested.some((matches) => matches(path, isDirectory))) return false;
    onDefault?.(path);
    return true;
  });
}

/** Whether a name is left out by default. */
export function isDefaultName(name: string): boolean {
  return defaultNames.includes(name) || isScratchName(name);
}
