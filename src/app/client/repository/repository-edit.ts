import { inflateRawSync } from "node:zlib";
import type { Digest } from "../../../core/base/index.ts";
import type { Entry, Leaf } from "../../../core/mirror/index.ts";
import type { IndexEntry, PackageFormat, RepositoryDraft } from "../../shared/packages/index.ts";
import {
  foreignIndexError,
  formatOfPath,
  packageIdentity,
  refuseOtherBytes,
  versionExistsError,
} from "../../shared/packages/index.ts";
import {
  keyFileName,
  markerDirectory,
  removalRecord,
  removedDirectory,
} from "../../shared/repository-layout/index.ts";
import type { Remote } from "../changes/index.ts";
import { directoriesAbove } from "../local/index.ts";
import type { TakedownLookup } from "../verify/index.ts";
import { NoticeBoard } from "../verify/index.ts";
import type { ChangeSet } from "./change-set.ts";
import { inTheWay } from "./change-set.ts";
import { type FileLeaf, RepositoryFiles } from "./repository-files.ts";

/** A file, and its local copy unless the network has it. */
export interface PackageContent {
  readonly leaf: FileLeaf;
  readonly file?: string | undefined;
}

/** A package file at its path, with `PATH.metadata` if there is one: as a file, or its deflated content. */
export interface Addition extends PackageContent {
  readonly path: string;
  readonly metadata?: Uint8Array | PackageContent | undefined;
}

const removedPath = (path: string): string => `${removedDirectory}/${path}`;

/** The gate for all changes to a repository: it keeps the indices right, and a version's bytes permanent. */
export class RepositoryEdit implements RepositoryDraft {
  readonly files: RepositoryFiles;
  readonly timeS: number;
  readonly #changes: ChangeSet;
  /** By format and index. Bound: the packages of one command. */
  readonly #edits = new Map<PackageFormat, Map<string, Map<string, string | undefined>>>();
  /** The content of this edit's packages, by their identity. Bound: the same. */
  readonly #added = new Map<string, Digest>();
  /** Generated files that the user removes with their directory. They read as absent. Bound: the same. */
  readonly #dropped = new Set<string>();
  #takedowns: Promise<TakedownLookup | undefined> | undefined;

  private constructor(files: RepositoryFiles, changes: ChangeSet, timeS: number) {
    this.files = files;
    this.#changes = changes;
    this.timeS = timeS;
  }

  /** Begins an edit of the newest state. */
  static async open(
    remote: Remote,
    directory: string,
    changes: ChangeSet,
  ): Promise<RepositoryEdit> {
    const head = await remote.head;
    const dateS = remote.latestDateS?.() ?? Number.POSITIVE_INFINITY;
    const timeS = Math.min(dateS, head?.leaseS || Math.floor(Date.now() / 1000));
    return new RepositoryEdit(new RepositoryFiles({ ...remote, head, directory }), changes, timeS);
  }

  async entry(path: string): Promise<Entry | undefined> {
    return this.#dropped.has(path) ? undefined : this.files.entry(path);
  }

  list(path: string): Promise<readonly string[]> {
    return this.files.list(path);
  }

  async read(path: string): Promise<Buffer | undefined> {
    return this.#dropped.has(path) ? undefined : this.files.read(path);
  }

  async write(path: string, bytes: Uint8Array | undefined): Promise<void> {
    await this.#put(path, bytes && (await this.#changes.store(bytes)));
  }

  isDeleted(path: string): boolean {
    return this.#changes.isDeleted(this.files.inTree(path));
  }

  async #put(
    path: string,
    content: { readonly leaf: Leaf; readonly file?: string | undefined } | undefined,
  ): Promise<void> {
    const before = await this.files.entry(path);
    if (before?.kind === "directory") throw inTheWay(this.files.inTree(path));
    this.#changes.set(
      { path: this.files.inTree(path), before, after: content?.leaf },
      content?.file,
    );
  }

  /** Looks up what adding or removing these packages needs, in few requests. */
  prepare(paths: readonly string[]): Promise<void> {
    const own = paths.flatMap((path) => [path, removedPath(path)]);
    return this.files.prefetch([
      ...new Set([markerDirectory, ...own, ...own.flatMap(directoriesAbove)]),
    ]);
  }

  async isTakenDown(path: string, leaf: Leaf): Promise<boolean> {
    const { client, head, tree } = this.files.place;
    this.#takedowns ??= NoticeBoard.open(client, head).then((board) => board.lookupBelow(tree));
    const takedowns = await this.#takedowns;
    await takedowns?.load([leaf]);
    return takedowns?.find(this.files.inTree(path), leaf) !== undefined;
  }

  /** Puts a package file in place. Throws VERSION_EXISTS or KIND_CHANGED, and then has changed nothing. */
  async add(addition: Addition): Promise<void> {
    const { path, leaf } = addition;
    const identity = packageIdentity(path);
    if ((this.#added.get(identity) ?? leaf.digest) !== leaf.digest)
      throw versionExistsError(path, "is given twice");
    if (path.startsWith(`${keyFileName}/`)) throw inTheWay(this.files.inTree(keyFileName));
    await refuseOtherBytes(path, leaf.digest, this.files);
    for (const above of directoriesAbove(path))
      if (((await this.files.entry(above))?.kind ?? "directory") !== "directory")
        throw inTheWay(this.files.inTree(above));
    await this.restore(addition);
    this.#added.set(identity, leaf.digest);
  }

  /** Like {@link add}, whatever bytes the path has now. */
  async restore({ path, leaf, file, metadata }: Addition): Promise<void> {
    // The first part of a large import must already tell its witnesses that this is a repository.
    const marker = `${markerDirectory}/${formatOfPath(path)?.name}`;
    if (!this.#changes.has(this.files.inTree(marker)) && !(await this.files.entry(marker)))
      await this.write(marker, new Uint8Array(0));
    await this.#put(path, { leaf: { ...leaf, executable: false }, file });
    if (metadata instanceof Uint8Array)
      await this.write(`${path}.metadata`, inflateRawSync(metadata));
    else if (metadata !== undefined) await this.#put(`${path}.metadata`, metadata);
    await this.write(removedPath(path), undefined);
  }

  /** Enters a package in an index, or takes it out. */
  enter({
    index,
    path,
    text,
  }: Omit<IndexEntry, "text"> & { readonly text: string | undefined }): void {
    const indices = this.#indicesOfFormat(path);
    indices.set(
      index,
      (indices.get(index) ?? new Map<string, string | undefined>()).set(path, text),
    );
  }

  #indicesOfFormat(path: string): Map<string, Map<string, string | undefined>> {
    const format = formatOfPath(path);
    if (format === undefined) throw foreignIndexError(path);
    const indices = this.#edits.get(format) ?? new Map();
    this.#edits.set(format, indices);
    return indices;
  }

  /** Deletes a package from the repository and all its indices, and records its digest. */
  async remove(path: string): Promise<void> {
    const leaf = await this.files.file(path);
    this.#indicesOfFormat(path);
    for (const index of (await formatOfPath(path)?.indicesOf(path, this)) ?? [])
      this.enter({ index, path, text: undefined });
    await this.write(path, undefined);
    if (await this.files.file(`${path}.metadata`)) await this.write(`${path}.metadata`, undefined);
    if (leaf !== undefined) await this.write(removedPath(path), removalRecord(leaf.digest));
    this.#changes.guardsUnchanged = true;
  }

  /** Deletes a generated file. Call it before anything else. */
  async drop(path: string): Promise<void> {
    await this.write(path, undefined);
    this.#dropped.add(path);
  }

  /** Writes the indices. Throws FOREIGN_INDEX. */
  async finish(): Promise<void> {
    for (const [format, edits] of this.#edits) await format.write(edits, this);
  }
}
