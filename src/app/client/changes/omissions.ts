import { LocalTreeError } from "../local/index.ts";

/** A path that a tree cannot store, and why. */
interface Omission {
  readonly path: string;
  readonly why: string;
}

/** Maximum number of omissions to print. */
const printedMax = 20;
/** Maximum number of omissions to keep by path, for the JSON output. Further ones are only counted. */
const keptMax = 10_000;

/** Collects what is left out of a tree, so that nothing is left out silently. */
export class Omissions {
  /** Bound: `keptMax`. */
  readonly #omitted: Omission[] = [];
  /** Bound: `keptMax`. */
  readonly #empty: string[] = [];
  /** Paths that are left out by default. Bound: `keptMax`. */
  readonly #defaults = new Set<string>();
  #firstProtected: string | undefined;
  #protectedCount = 0;
  #omittedCount = 0;
  #emptyCount = 0;
  readonly #warn: (message: string) => void;

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  readonly add = (path: string, why: string): void => {
    if (this.#omittedCount++ < keptMax) this.#omitted.push({ path, why });
  };
  readonly addEmpty = (path: string): void => {
    if (this.#emptyCount++ < keptMax) this.#empty.push(path);
  };
  readonly addDefault = (path: string): void => {
    if (this.#defaults.size < keptMax) this.#defaults.add(path);
  };

  /** Records an excluded file that stays in the tree. */
  addProtected(path: string): void {
    this.#firstProtected ??= path;
    this.#protectedCount++;
  }

  get hasProtected(): boolean {
    return this.#protectedCount > 0;
  }

  get json(): {
    readonly excludedByDefault?: readonly string[];
    readonly excludedInTree?: number;
    readonly omitted?: readonly Omission[];
    readonly emptyDirectories?: readonly string[];
  } {
    return {
      ...(this.#defaults.size > 0 ? { excludedByDefault: [...this.#defaults] } : {}),
      ...(this.hasProtected ? { excludedInTree: this.#protectedCount } : {}),
      ...(this.#omitted.length > 0 ? { omitted: this.#omitted } : {}),
      ...(this.#empty.length > 0 ? { emptyDirectories: this.#empty } : {}),
    };
  }

  /** Reports what was excluded without being asked for, and what is excluded but still published. */
  reportExcluded(): void {
    const nameOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);
    const defaults = [...this.#defaults];
    for (const name of new Set(defaults.map(nameOf))) {
      const paths = defaults.filter((path) => nameOf(path) === name);
      this.#warn(
        `note: left out ${firstOf(paths[0], paths.length)} by default; --include ${name} overrides that`,
      );
    }
    if (this.hasProtected)
      this.#warn(
        `note: excluded files stay in the tree as they were published: ${firstOf(this.#firstProtected, this.#protectedCount)}; --delete-excluded removes them`,
      );
  }

  /** Reports the omissions. Throws {@link LocalTreeError} if `isStrict` and a path was omitted. */
  report(directory: string, isStrict: boolean): void {
    for (const { path, why } of this.#omitted.slice(0, printedMax))
      this.#warn(`skipped: ${JSON.stringify(path)}: ${why}`);
    const more = this.#omittedCount - printedMax;
    if (more > 0) this.#warn(`skipped: ${more} more`);
    const [first] = this.#empty;
    if (first !== undefined)
      this.#warn(
        `skipped, since a tree cannot store empty directories: ${firstOf(first, this.#emptyCount)}`,
      );
    if (isStrict && this.#omittedCount > 0)
      throw new LocalTreeError(
        `${this.#omittedCount} of the paths in ${directory} cannot be stored in a tree; nothing was published. Remove them, or skip them: run publish without --strict, or import with --no-strict`,
      );
  }
}

function firstOf(path: string | undefined, count: number): string {
  return `${JSON.stringify(path)}${count > 1 ? ` and ${count - 1} more` : ""}`;
}
