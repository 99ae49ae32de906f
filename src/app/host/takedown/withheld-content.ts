import { LRUCache } from "lru-cache";
import type { Digest } from "../../../core/base/index.ts";
import {
  type DirectoryStore,
  isInForce,
  MirroredSet,
  type Notice,
  noticeCovers,
  noticesTree,
  readNotices,
} from "../../../core/mirror/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { PublishedFile, TakedownFilter } from "../content/index.ts";
import type { ServedTakedowns } from "../gateway/index.ts";
import type { Archive } from "../store/index.ts";
import type { OperatorChoices } from "./operator-choices.ts";

/** The number of decoded notices that are cached. */
const cachedNoticesMax = 4096;
const none: readonly Notice[] = [];

/** Decides which files a host withholds. The notices of its newest executed height apply to all heights. */
export class WithheldContent implements TakedownFilter, ServedTakedowns {
  readonly choices: OperatorChoices;
  readonly #archive: Archive;
  readonly #newest: () => number;
  /** By the root of their directory. */
  readonly #decoded = new LRUCache<Digest, readonly Notice[]>({
    maxSize: cachedNoticesMax,
    sizeCalculation: ({ length }) => length + 1,
  });
  #height = 0;
  #root: Digest | undefined;
  #directories: DirectoryStore;

  constructor(archive: Archive, choices: OperatorChoices, newest: () => number) {
    this.choices = choices;
    this.#archive = archive;
    this.#newest = newest;
    this.#directories = archive.directories;
  }

  /** The root of the tree of notices; `undefined` if there is none. */
  get root(): Digest | undefined {
    this.#refresh();
    return this.#root;
  }

  /** The height whose notices apply. */
  get height(): number {
    this.#refresh();
    return this.#height;
  }

  #refresh(): void {
    const newest = this.#newest();
    if (newest === this.#height) return;
    // The height that was executed last may not be stored yet.
    const stored = this.#archive.height(newest);
    const [record] = stored === undefined ? this.#archive.heights(newest) : [stored];
    const tree = record && this.#archive.entry(record, noticesTree, []);
    const root = tree?.kind === "directory" ? tree.root : undefined;
    if (root !== this.#root) this.#directories = this.#archive.directories.remembering();
    [this.#height, this.#root] = [record?.height ?? 0, root];
  }

  get isEmpty(): boolean {
    return this.root === undefined && this.choices.local.size === 0;
  }

  /** Returns all content that a notice or a local takedown names. */
  async named(): Promise<readonly Digest[]> {
    const entries = await runInSlices(this.#archive.directories.listing(this.root));
    return [...entries.map(({ name }) => name as Digest), ...this.choices.local.keys()];
  }

  notices(content: Digest): readonly Notice[] {
    const { root } = this;
    const directory = root && this.#directories.get(root, content);
    if (directory?.kind !== "directory") return none;
    const notices =
      this.#decoded.get(directory.root) ??
      readNotices(this.#archive.directories.list(directory.root));
    this.#decoded.set(directory.root, notices);
    return notices;
  }

  followed(content: Digest): readonly Notice[] {
    return this.notices(content).filter((notice) => this.choices.follows(notice));
  }

  localReason(content: Digest): string | undefined {
    return this.choices.local.get(content);
  }

  isWithheldAnywhere(content: Digest): boolean {
    return this.choices.local.has(content) || this.followed(content).length > 0;
  }

  /** Whether this host withholds some content at every path. */
  isWithheldEverywhere(content: Digest): boolean {
    if (this.isEmpty) return false;
    return (
      this.choices.local.has(content) ||
      this.followed(content).some(({ trees }) => trees.length === 0)
    );
  }

  /** Whether this host withholds some content at any path of a tree. */
  isWithheldIn(content: Digest, tree: string): boolean {
    const covers = ({ trees }: Notice): boolean =>
      new MirroredSet(trees).coverage(tree, "") !== "none";
    return this.choices.local.has(content) || this.followed(content).some(covers);
  }

  isWithheld(file: PublishedFile): boolean {
    if (this.choices.local.has(file.digest)) return true;
    return this.followed(file.digest).some((notice) => noticeCovers(notice, file));
  }

  isTakenDown(file: PublishedFile): boolean {
    return this.notices(file.digest).some((one) => isInForce(one) && noticeCovers(one, file));
  }

  isBarred(file: PublishedFile): boolean {
    return this.isWithheld(file) || this.isTakenDown(file);
  }

  mayBeErased(file: PublishedFile): boolean {
    if (this.choices.local.has(file.digest) || this.choices.lifted.has(file.digest)) return true;
    return this.notices(file.digest).some((notice) => noticeCovers(notice, file));
  }
}
