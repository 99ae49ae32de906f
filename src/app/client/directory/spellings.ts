import { readdirSync } from "node:fs";
import { basename, dirname } from "node:path";
import { foldName } from "../../../core/mirror/index.ts";

/** The directories whose names are remembered. Paths come in order, and few are that deep. */
const listedMax = 64;

/** Tells the real names of files where a file system ignores case or Unicode form. */
export class Spellings {
  /** Directory → folded name → its spelling. Bound: `listedMax` directories. */
  readonly #listed = new Map<string, Map<string, string>>();

  /** Whether an existing file has another spelling than its path. */
  isAlias(file: string): boolean {
    const [directory, name] = [dirname(file), basename(file)];
    if (this.#listed.get(directory)?.get(foldName(name)) === name) return false;
    const names = readdirSync(directory);
    if (this.#listed.size >= listedMax) this.#listed.clear();
    this.#listed.set(directory, new Map(names.map((one) => [foldName(one), one])));
    // HFS+ stores every name decomposed.
    return !names.includes(name) && !names.includes(name.normalize("NFD"));
  }

  /** Call it before a file gets a name. */
  note(file: string): void {
    this.#listed.get(dirname(file))?.set(foldName(basename(file)), basename(file));
  }
}
