import { type Digest, readBigEndian } from "../../../core/base/index.ts";
import {
  fingerprint,
  hashedPath,
  type Leaf,
  lookup,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { SignerParts } from "./signing.ts";

/** Paths of an update that are remembered: each takes time whenever something changes. */
const seenMax = 1000;

/** A tree as it is now, whenever that is asked. */
export class PresentTree {
  readonly #of: Pick<SignerParts, "archive" | "role" | "store">;
  readonly #name: string;
  /**
   * Path → fingerprint of the file there; `undefined` if there was none. Bound: `seenMax` (1000) paths, for one update.
   */
  readonly #seen = new Map<string, ReturnType<typeof fingerprint> | undefined>();
  #isAsSeen = true;
  #trees: Digest | undefined;

  constructor(of: Pick<SignerParts, "archive" | "role" | "store">, name: string) {
    this.#of = of;
    this.#name = name;
  }

  leafAt(path: string): Leaf | undefined {
    const { archive, role } = this.#of;
    const found = lookup(archive.directories, role.state.trees, [this.#name, ...path.split("/")]);
    return found === undefined || found.kind === "directory" ? undefined : found;
  }

  /** {@link leafAt}; from then on, {@link isAsSeen} tells whether the path still has the same file, or none. */
  seenAt(path: string): Leaf | undefined {
    const leaf = this.leafAt(path);
    if (this.#seen.size < seenMax) this.expect(path, leaf);
    return leaf;
  }

  /** From then on, {@link isAsSeen} tells whether a path still has this file, or none. */
  expect(path: string, leaf: Leaf | undefined): void {
    this.#seen.set(path, leaf && fingerprint(leaf));
  }

  get isAsSeen(): boolean {
    const { trees } = this.#of.role.state;
    if (this.#isAsSeen && trees !== this.#trees)
      this.#isAsSeen = [...this.#seen].every(([path, before]) => {
        const now = this.leafAt(path);
        return (now && fingerprint(now)) === before;
      });
    this.#trees = trees;
    return this.#isAsSeen;
  }

  /** Order time at which a path changed last, milliseconds; 0 if it never did. */
  changedMs(path: string): number {
    const stored = this.#of.store.state.get(stateKeys.lastChange(hashedPath(this.#name, path)));
    return stored === undefined ? 0 : readBigEndian(stored);
  }
}
