import { LocalTreeError } from "../../app/client/trees/index.ts";
import { note } from "../lib/output.ts";

/** A path that a tree cannot hold, and why. */
interface Omission {
  readonly path: string;
  readonly why: string;
}

/** Most omissions printed on a terminal. */
const namedMax = 20;
/** Most omissions remembered by path, for the JSON output. Further ones are only counted. */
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
  tell(directory: string, isStrict: boolean): void {
    for (const { path, why } of this.#omitted.slice(0, namedMax))
      note(`left out: ${JSON.stringify(path)}: ${why}`);
    const more = this.#omittedCount - namedMax;
    if (more > 0) note(`left out: ${more} more`);
    const [first] = this.#empty;
    const others = this.#emptyCount - 1;
    if (first !== undefined)
      note(
        `left out, since a tree has no empty directories: ${JSON.stringify(first)}${others > 0 ? ` and ${others} more` : ""}`,
      );
    if (isStrict && this.#omittedCount > 0)
      throw new LocalTreeError(
        `${this.#omittedCount} of the paths in ${directory} cannot be in a tree; nothing was published. Remove them, or publish the rest: publish without --strict, import with --no-strict`,
      );
  }
}
