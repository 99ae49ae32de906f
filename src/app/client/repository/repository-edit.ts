import { inflateRawSync } from "node:zlib";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import { type Entry, forbiddenPath, type Leaf, mayWrite } from "../../../core/mirror/index.ts";
import type {
  IndexEdit,
  IndexEntry,
  PackageFormat,
  RepositoryDraft,
} from "../../shared/packages/index.ts";
import {
  foreignIndexError,
  formatOfAdoptedPath,
  formatOfIndex,
  formatOfPath,
  Permanence,
  packageIdentity,
  versionExistsError,
} from "../../shared/packages/index.ts";
import {
  guardPath,
  keyFileName,
  markerDirectory,
  type RepositorySettings,
  removedPath,
  settingsPath,
} from "../../shared/repository-layout/index.ts";
import type { LocalFlags, Remote } from "../changes/index.ts";
import { directoriesAbove } from "../local/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import type { TakedownLookup } from "../verify/index.ts";
import { NoticeBoard } from "../verify/index.ts";
import type { ChangeSet } from "./change-set.ts";
import { inTheWay } from "./change-set.ts";
import { signedPath, signLocally } from "./index-signing.ts";
import { findHolders } from "./listings.ts";
import { Removals } from "./removals.ts";
import { type FileLeaf, indexBytesMax, RepositoryFiles } from "./repository-files.ts";
import { encodeSettings, readSettings } from "./settings.ts";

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

type IndexWriter = (edits: ReadonlyMap<string, IndexEdit>) => Promise<void>;

/** The gate for all changes to a repository: it keeps the indices right, and a version's bytes permanent. */
export class RepositoryEdit implements RepositoryDraft {
  readonly files: RepositoryFiles;
  readonly timeS: number;
  readonly permanence: Permanence;
  readonly removals: Removals;
  /** The new `Release` and `repomd.xml` files. Bound: the suites. */
  readonly signedTexts: Map<string, Uint8Array> = new Map();
  readonly #remote: Remote;
  readonly #changes: ChangeSet;
  /** By format and index. Bound: the packages of one command. */
  readonly #edits = new Map<PackageFormat, Map<string, Map<string, string | undefined>>>();
  /** Bound: the formats. */
  readonly #writers = new Map<PackageFormat, IndexWriter>();
  /** The content of this edit's packages, by their identity. Bound: the same. */
  readonly #added = new Map<string, Digest>();
  /** Generated files that the user removes with their directory. They read as absent. Bound: the same. */
  readonly #dropped = new Set<string>();
  /** Packages that get other bytes, as in a rollback past the removal of the repository. Bound: the same. */
  readonly #overwritten = new Set<string>();
  #settings: RepositorySettings = {};
  #newSettings: RepositorySettings | undefined;
  #isGuarded: boolean | undefined;
  #takedowns: Promise<TakedownLookup | undefined> | undefined;
  #isGranted: Promise<(path: string) => boolean> | undefined;

  private constructor(remote: Remote, files: RepositoryFiles, changes: ChangeSet) {
    const dateS = remote.latestDateS?.() ?? Number.POSITIVE_INFINITY;
    this.timeS = Math.min(dateS, files.place.head?.leaseS || Math.floor(Date.now() / 1000));
    this.#remote = remote;
    this.files = files;
    this.#changes = changes;
    this.permanence = new Permanence(files);
    this.removals = new Removals(this);
  }

  /** Begins an edit of the newest state. */
  static async open(
    remote: Remote,
    directory: string,
    changes: ChangeSet,
  ): Promise<RepositoryEdit> {
    const files = new RepositoryFiles({ ...remote, head: await remote.head, directory });
    return new RepositoryEdit(remote, files, changes);
  }

  /** When its packages become public, POSIX milliseconds. */
  publishedMs({ embargo = 0 }: Pick<LocalFlags, "embargo">): number {
    return Math.max(1000 * this.timeS, embargo);
  }

  warn(message: string): void {
    this.#remote.warn(message);
  }

  /** Known once {@link finish} has begun. */
  get settings(): RepositorySettings {
    return this.#settings;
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
    if ((bytes?.length ?? 0) > indexBytesMax)
      throw new CodedError(
        "BAD_PACKAGE",
        `${JSON.stringify(path)} would be larger than 256 MiB, which no later edit could read; nothing was changed. Remove packages, or add these to another repository`,
      );
    if (bytes !== undefined && signedPath.test(path)) this.signedTexts.set(path, bytes);
    await this.put(path, bytes && (await this.#changes.store(bytes)));
  }

  isDeleted(path: string): boolean {
    return this.#changes.isDeleted(this.files.inTree(path));
  }

  /** Sets a path that is no package. */
  async put(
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

  /** Looks up what adding or removing these packages needs, and `more`, in few requests. */
  prepare(paths: readonly string[], more: readonly string[] = []): Promise<void> {
    const own = [...paths.flatMap((path) => [path, removedPath(path)]), ...more, settingsPath];
    const markers = paths
      .flatMap((path) => formatOfPath(path)?.name ?? [])
      .map((name) => `${markerDirectory}/${name}`);
    return this.files.prefetch([
      ...new Set([...markers, ...own, ...own.flatMap(directoriesAbove)]),
    ]);
  }

  async isTakenDown(path: string, leaf: Leaf): Promise<boolean> {
    const { client, head, tree } = this.files.place;
    this.#takedowns ??= NoticeBoard.open(client, head).then((board) => board.lookupBelow(tree));
    const takedowns = await this.#takedowns;
    await takedowns?.load([leaf]);
    return takedowns?.find(this.files.inTree(path), leaf) !== undefined;
  }

  /** Whether this edit has given other bytes to the package at a path. */
  hasAddedOther(path: string, digest: Digest): boolean {
    return (this.#added.get(packageIdentity(path)) ?? digest) !== digest;
  }

  /** Puts the files of one package in place. Throws VERSION_EXISTS or KIND_CHANGED, and then has changed nothing. */
  async add(...additions: readonly Addition[]): Promise<void> {
    for (const { path, leaf } of additions) {
      if (this.hasAddedOther(path, leaf.digest)) throw versionExistsError(path, "is given twice");
      if (path.startsWith(`${keyFileName}/`)) throw inTheWay(this.files.inTree(keyFileName));
      await this.permanence.refuseOtherBytes(path, leaf.digest);
      for (const above of directoriesAbove(path))
        if (((await this.files.entry(above))?.kind ?? "directory") !== "directory")
          throw inTheWay(this.files.inTree(above));
    }
    for (const addition of additions) {
      await this.putPackage(addition);
      this.#added.set(packageIdentity(addition.path), addition.leaf.digest);
    }
  }

  /** Like {@link add}, whatever bytes the path has now. */
  async putPackage({ path, leaf, file, metadata }: Addition): Promise<void> {
    const format = formatOfPath(path) ?? formatOfAdoptedPath(path);
    if (format === undefined) throw foreignIndexError(path);
    // The first part of a large import must already tell its witnesses that this is a repository.
    await this.markFormat(format);
    if (((await this.files.file(path))?.digest ?? leaf.digest) !== leaf.digest) {
      this.#overwritten.add(path);
      this.warn(
        `warning: ${JSON.stringify(path)} gets back the bytes that it had before the repository was deleted`,
      );
    }
    await this.put(path, { leaf: { ...leaf, executable: false }, file });
    if (metadata instanceof Uint8Array)
      await this.write(`${path}.metadata`, inflateRawSync(metadata));
    else if (metadata !== undefined) await this.put(`${path}.metadata`, metadata);
    // Without a record, this only makes the update conflict with a removal. A grant for one name does not allow it.
    const record = removedPath(path);
    if (
      format.merge === undefined ||
      (await this.files.entry(record)) ||
      (await this.#mayWrite(record))
    )
      await this.write(record, undefined);
  }

  async #mayWrite(path: string): Promise<boolean> {
    this.#isGranted ??= grantOf(this.#remote).catch(() => () => true);
    return (await this.#isGranted)(this.files.inTree(path));
  }

  /** Marks the repository as one of a format. */
  async markFormat({ name }: PackageFormat): Promise<void> {
    const marker = `${markerDirectory}/${name}`;
    if (this.#changes.has(this.files.inTree(marker)) || (await this.files.entry(marker))) return;
    if (!(await this.files.entry(markerDirectory))) this.#isGuarded ??= true;
    await this.write(marker, new Uint8Array(0));
    // Jobs of 0.4.0 could not edit a suite with these fields.
    if (name !== "apt" || !(this.#isGuarded || (await this.files.entry(guardPath)))) return;
    const { origin = this.#remote.trust.network.genesis.name, label = this.files.address } = {
      ...(await readSettings(this.files)),
      ...this.#newSettings,
    };
    const [ownOrigin, ownLabel] = [origin, label].map((text) =>
      text.replace(/\p{C}/gu, "").slice(0, 200).trim(),
    );
    this.configure({ origin: ownOrigin, label: ownLabel });
  }

  /** Makes the update conflict with the removal of the repository, if the publisher's grant allows that. */
  async relyOnMarker({ name }: PackageFormat): Promise<void> {
    const marker = `${markerDirectory}/${name}`;
    if (!(await this.#mayWrite(marker))) return;
    await this.write(marker, new Uint8Array(0));
    this.#changes.relyOn(this.files.inTree(marker));
  }

  /**
   * Says whether the repository gets the marker that locks out jobs of 0.4.0, if this edit changes anything. By
   * default only a new repository does, so that one job's upgrade stops no other job.
   */
  guard(isGuarded: boolean): void {
    this.#isGuarded = isGuarded;
  }

  /** Changes some settings. Existing suites get them through {@link writeWith}. */
  configure(settings: RepositorySettings): void {
    this.#newSettings = { ...this.#newSettings, ...settings };
  }

  /** Enters a package in an index, or takes it out without a record. */
  enter({
    index,
    path,
    text,
  }: Omit<IndexEntry, "text"> & { readonly text: string | undefined }): void {
    this.touch(index).set(path, text);
  }

  /** Returns the edit of an index, which is then written even if it is empty. */
  touch(index: string): Map<string, string | undefined> {
    const indices = this.#indicesOf(formatOfIndex(index));
    const edit = indices.get(index) ?? new Map<string, string | undefined>();
    indices.set(index, edit);
    return edit;
  }

  #indicesOf(format: PackageFormat): Map<string, Map<string, string | undefined>> {
    const indices = this.#edits.get(format) ?? new Map();
    this.#edits.set(format, indices);
    return indices;
  }

  /** Has the indices of a format written, even if no entry changes. */
  rewriteIndices(format: PackageFormat): void {
    this.#indicesOf(format);
  }

  /** The entries that this edit has made or taken out so far, by index. */
  editsOf(format: PackageFormat): ReadonlyMap<string, IndexEdit> {
    return this.#edits.get(format) ?? new Map();
  }

  /** Has the indices of a format written in another way than by `format.write`. */
  writeWith(format: PackageFormat, writer: IndexWriter): void {
    this.rewriteIndices(format);
    this.#writers.set(format, writer);
  }

  /** Deletes a generated file. Call it before anything else. */
  async drop(path: string): Promise<void> {
    await this.write(path, undefined);
    this.#dropped.add(path);
  }

  async #refuseStaleEntries(): Promise<void> {
    for (const [path, listings] of await findHolders(this, this.#overwritten))
      if (
        this.#overwritten.has(path) &&
        listings.some((one) => !this.editsOf(one.format).get(one.index)?.has(one.path))
      )
        throw versionExistsError(path, "is listed");
  }

  /** Writes and signs the indices. Throws FOREIGN_INDEX, UNSIGNABLE. */
  async finish(): Promise<void> {
    if (await this.removals.apply()) this.#changes.guardsUnchanged = true;
    await this.#refuseStaleEntries();
    const isSigned = [...this.#edits.keys()].some(({ adoptedPath }) => adoptedPath);
    if (isSigned || this.#newSettings)
      this.#settings = { ...(await readSettings(this.files)), ...this.#newSettings };
    if (this.#newSettings) await this.write(settingsPath, encodeSettings(this.#settings));
    for (const [format, edits] of this.#edits)
      await (this.#writers.get(format)?.(edits) ?? format.write(edits, this));
    await signLocally(this.signedTexts, this, this.#remote);
    await this.#writeGuard();
    await this.#relyOnSigner();
  }

  /** A new index and a change of the settings have no path in common, and must conflict all the same. */
  async #relyOnSigner(): Promise<void> {
    const paths = new Set(this.#newSettings ? ["dists/superseded", "repodata/superseded"] : []);
    for (const path of this.signedTexts.keys())
      if (!(await this.files.entry(path))) paths.add(settingsPath);
    for (const path of this.#changes.isEffective ? paths : []) {
      const [inTree, leaf] = [this.files.inTree(path), await this.files.file(path)];
      if (!this.#changes.has(inTree) && (await this.#mayWrite(path)))
        await this.put(path, leaf && { leaf });
      this.#changes.relyOn(inTree);
    }
  }

  async #writeGuard(): Promise<void> {
    if (this.#isGuarded !== true || !this.#changes.isEffective) return;
    if (this.#changes.has(this.files.inTree(guardPath)) || (await this.files.entry(guardPath)))
      return;
    if (await this.#mayWrite(guardPath)) return this.write(guardPath, new Uint8Array(0));
    this.warn(
      `note: jobs of 0.4.0 can still change this repository, since this key may not write ${this.files.inTree(guardPath)}`,
    );
  }
}

/** Returns a test for the paths that the publisher's grant covers. The upload reports a key without any. */
async function grantOf({
  trust,
  writers,
  tree,
  loadKey,
}: Remote): Promise<(path: string) => boolean> {
  const [{ publicKey }, policy] = await Promise.all([loadKey(), certifiedPolicy(trust, writers())]);
  const [request, tsMs] = [{ publisher: publicKey, tree }, Date.now()];
  if (policy === undefined || !mayWrite(policy, request, tsMs)) return () => true;
  return (path) => forbiddenPath(policy, request, { tsMs, paths: [path] }) === undefined;
}
