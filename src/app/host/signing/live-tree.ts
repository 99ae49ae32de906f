import type { Digest } from "../../../core/base/index.ts";
import {
  type Entry,
  fingerprint,
  isInForce,
  type Leaf,
  noticeCovers,
  noticesAbout,
  PathCursor,
  PathHistory,
} from "../../../core/mirror/index.ts";
import type { SignerDeps } from "./signer-deps.ts";

/** Paths that are watched for one update. Each costs a lookup whenever the trees change. */
const watchedMax = 1000;

/** A live view of a tree: each call reads the newest state. */
export class LiveTree {
  readonly #deps: Pick<SignerDeps, "archive" | "role" | "store">;
  readonly #name: string;
  /**
   * Path → fingerprint of the expected file; `undefined` if there must be none. Bound: `watchedMax` (1000) paths, for
   * one update.
   */
  readonly #watched = new Map<string, ReturnType<typeof fingerprint> | undefined>();
  readonly #cursor: PathCursor;
  #isUnchanged = true;
  #trees: Digest | undefined;

  constructor(deps: Pick<SignerDeps, "archive" | "role" | "store">, name: string) {
    this.#deps = deps;
    this.#name = name;
    this.#cursor = new PathCursor(deps.archive.directories);
  }

  #entryAt(path: string): Entry | undefined {
    return this.#cursor.lookup(this.#deps.role.state.trees, [this.#name, ...path.split("/")]);
  }

  leafAt(path: string): Leaf | undefined {
    const entry = this.#entryAt(path);
    return entry?.kind === "directory" ? undefined : entry;
  }

  isDirectory(path: string): boolean {
    return this.#entryAt(path)?.kind === "directory";
  }

  /** Whether an ordered notice covers the file at a path, whether or not this host follows it. */
  isTakenDown(path: string): boolean {
    const { archive, role } = this.#deps;
    const leaf = this.leafAt(path);
    if (leaf?.kind !== "file") return false;
    return noticesAbout(archive.directories, role.state.trees, leaf.digest).some(
      (notice) => isInForce(notice) && noticeCovers(notice, { tree: this.#name, path }),
    );
  }

  /**
   * Like {@link leafAt}, and watches the path: {@link isUnchanged} tells whether it still has the same file, or none.
   */
  watch(path: string): Leaf | undefined {
    const leaf = this.leafAt(path);
    if (this.#watched.size < watchedMax) this.expect(path, leaf);
    return leaf;
  }

  /** Watches a path: {@link isUnchanged} tells whether it still has this file, or none. */
  expect(path: string, leaf: Leaf | undefined): void {
    this.#watched.set(path, leaf && fingerprint(leaf));
  }

  get isUnchanged(): boolean {
    const { trees } = this.#deps.role.state;
    if (this.#isUnchanged && trees !== this.#trees)
      this.#isUnchanged = [...this.#watched].every(([path, expected]) => {
        const current = this.leafAt(path);
        return (current && fingerprint(current)) === expected;
      });
    this.#trees = trees;
    return this.#isUnchanged;
  }

  /** Order time at which a path last changed, milliseconds; 0 if it never did. */
  changedMs(path: string): number {
    return new PathHistory(this.#deps.store.state, this.#name).latestMs(path);
  }

  /** Whether a path last changed at a time that a reset has taken back. */
  wasReset(path: string): boolean {
    return new PathHistory(this.#deps.store.state, this.#name).wasReset(path);
  }
}
