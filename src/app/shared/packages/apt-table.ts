// `Packages.gz` and `Sources.gz`. They are sorted by name and path, so a lookup or an edit reads only a few members.

import { stanzaName, stanzaPath } from "./apt-stanza.ts";
import type { BlockGzip, PackedIndex } from "./block-gzip.ts";
import { applyEdit, type IndexEdit, type ListedEntry } from "./package-format.ts";

/** Matches the paths that additions give the files of a package. */
export const poolPath: RegExp =
  /^pool\/([^/]+)\/(?:[^/]+\/)?\1_[^/_]+(?:_[^/_]+\.[du]?deb|\.dsc|\.tar\.\w+(?:\.asc)?|\.diff\.gz)$/;

const keyOf = ([path, text]: ListedEntry): string => `${stanzaName(text)}/${path}`;

/** One index of a suite. */
export class AptTable {
  readonly #file: BlockGzip;
  /** The last key of each member that a search has read. Bound: the members. */
  readonly #lastKeys = new Map<number, string>();

  constructor(file: BlockGzip) {
    this.#file = file;
  }

  #entriesAt(i: number): readonly ListedEntry[] {
    return this.#file.entriesAt(i, "\n\n").map((text) => [stanzaPath(text), text]);
  }

  /** Returns the first member whose last key is not before this one, or else the last member. */
  #locate(key: string): number {
    let [low, high] = [0, this.#file.length - 1];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const last = this.#lastKeys.has(middle) ? undefined : this.#entriesAt(middle).at(-1);
      // A slice would keep the text of the member in memory.
      if (last !== undefined) this.#lastKeys.set(middle, Buffer.from(keyOf(last)).toString());
      if ((this.#lastKeys.get(middle) ?? "") < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Yields all entries, or those of some packages. */
  *entries(names?: ReadonlySet<string>): Generator<ListedEntry> {
    const members = new Set<number>();
    for (const name of names ?? [])
      for (let i = this.#locate(`${name}/`); i <= this.#locate(`${name}0`); i++) members.add(i);
    for (let i = 0; i < this.#file.length; i++)
      if (names === undefined) yield* this.#entriesAt(i);
      else if (members.has(i))
        yield* this.#entriesAt(i).filter(([, text]) => names.has(stanzaName(text)));
  }

  /** Returns the index after an edit. */
  async apply(edit: IndexEdit): Promise<PackedIndex> {
    const { edits, removals } = this.#byMember(edit);
    const last = Math.max(0, this.#file.length - 1);
    for (let i = 0; i <= last; i++) {
      if (i < last && !edits.has(i) && removals.size === 0 && this.#file.keep(i)) continue;
      const old = this.#file.length === 0 ? [] : this.#entriesAt(i);
      const kept = old.filter(([path]) => !removals.has(path));
      for (const entry of applyEdit(kept, edits.get(i) ?? new Map(), keyOf))
        await this.#file.append(...entry);
    }
    return this.#file.finish();
  }

  /** `removals` may be in any member: an adopted path does not tell the name. */
  #byMember(edit: IndexEdit): {
    readonly edits: ReadonlyMap<number, IndexEdit>;
    readonly removals: ReadonlySet<string>;
  } {
    const edits = new Map<number, Map<string, string | undefined>>();
    const removals = new Set<string>();
    for (const [path, text] of edit) {
      const name = text === undefined ? poolPath.exec(path)?.[1] : stanzaName(text);
      const i = name === undefined ? undefined : this.#locate(`${name}/${path}`);
      if (i === undefined) removals.add(path);
      else edits.set(i, (edits.get(i) ?? new Map()).set(path, text));
    }
    return { edits, removals };
  }
}
