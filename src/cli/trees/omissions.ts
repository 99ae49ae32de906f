import { LocalTreeError } from "../../app/client/trees/index.ts";
import { printStderr } from "../lib/output.ts";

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
  readonly #omitted: Omission[] = [];
  readonly #empty: string[] = [];
  #omittedCount = 0;
  #emptyCount = 0;

  readonly add = (path: string, why: string): void => {
    if (this.#omittedCount++ < keptMax) this.#omitted.push({ path, why });
  };
  readonly addEmpty = (path: string): void => {
    if (this.#emptyCount++ < keptMax) this.#empty.push(path);
  };

  get json(): {
    readonly omitted?: readonly Omission[];
    readonly emptyDirectories?: readonly string[];
  } {
    return {
      ...(this.#omitted.length > 0 ? { omitted: this.#omitted } : {}),
      ...(this.#empty.length > 0 ? { emptyDirectories: this.#empty } : {}),
    };
  }

  /** Reports the omissions on standard error. Throws {@link LocalTreeError} if `isStrict` and a path was omitted. */
  report(directory: string, isStrict: boolean): void {
    for (const { path, why } of this.#omitted.slice(0, printedMax))
      printStderr(`skipped: ${JSON.stringify(path)}: ${why}`);
    const more = this.#omittedCount - printedMax;
    if (more > 0) printStderr(`skipped: ${more} more`);
    const [first] = this.#empty;
    const others = this.#emptyCount - 1;
    if (first !== undefined)
      printStderr(
        `skipped, since a tree cannot store empty directories: ${JSON.stringify(first)}${others > 0 ? ` and ${others} more` : ""}`,
      );
    if (isStrict && this.#omittedCount > 0)
      throw new LocalTreeError(
        `${this.#omittedCount} of the paths in ${directory} cannot be stored in a tree; nothing was published. Remove them, or skip them: run publish without --strict, or import with --no-strict`,
      );
  }
}
