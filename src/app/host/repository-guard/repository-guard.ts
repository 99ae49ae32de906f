import { type Digest, fail, type Result, type Steps } from "../../../core/base/index.ts";
import {
  type ChangeList,
  type DirectoryStore,
  isPlainTreeName,
  lookup,
  MirroredSet,
  type MirrorState,
  MissingNodeError,
  readTerms,
  releasedTreeName,
  type TakedownRecord,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { repositoryChecks } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  type FormatName,
  formatNames,
  isManagedPath,
  markerDirectory,
  mayBeManaged,
} from "../../shared/repository-layout/index.ts";
import { type FileIndex, locationsMax } from "../file-index/index.ts";
import { isGuarded, lookupWork, type RepositorySearch } from "./repository-search.ts";

/** The repositories around a path that are tried. A publisher could nest a hundred. */
const nestingMax = 3;
/** Milliseconds that a notice waits for the index of files. A client tries another writer after five seconds. */
const indexWaitMs = 3000;
/** Whether a request comes from a client that does not check its changes to repositories. */
export function isOutdatedClient(headers: Readonly<Record<string, unknown>>): boolean {
  return Object.entries(repositoryChecks).some(
    ([name, least]) => !(Number(headers[name]) >= Number(least)),
  );
}

/** A height whose directories are all in the store. */
interface StoredTrees {
  readonly height: number;
  readonly trees?: Digest | undefined;
}

interface GuardDeps {
  readonly archive: {
    readonly directories: DirectoryStore;
    heights(below: number): Iterable<StoredTrees>;
  };
  readonly role: { readonly state: Pick<MirrorState, "height"> };
  readonly files: Pick<FileIndex, "ready" | "find">;
  readonly search: RepositorySearch;
}

/** A directory on the way to a path. */
interface Ancestor {
  readonly name: string;
  readonly root: Digest;
  /** `undefined` unless it is a repository. */
  readonly formats: readonly FormatName[] | undefined;
  readonly isGuarded: boolean;
}

/** Judges the requests of outdated clients against the newest trees. Error codes: CLIENT_TOO_OLD, BUSY. */
export class RepositoryGuard {
  readonly #directories: DirectoryStore;
  /** Execution runs ahead of the store. */
  readonly #newest: () => StoredTrees;
  readonly #files: GuardDeps["files"];
  readonly #search: RepositorySearch;

  constructor({ archive, role, files, search }: GuardDeps) {
    this.#search = search;
    this.#directories = archive.directories;
    this.#newest = () =>
      Iterator.from(archive.heights(role.state.height + 1)).find(() => true) ?? { height: 0 };
    this.#files = files;
  }

  /** An embargo hides its paths, so it is refused if its tree has any guarded repository. */
  async updateRefusal(
    { embargo }: Pick<UpdateRecord, "embargo">,
    list: ChangeList,
  ): Promise<Result<never> | undefined> {
    const tree = releasedTreeName(list.tree);
    const terms = embargo && readTerms(embargo);
    const isSealed = terms?.ok === true && terms.value.sealed !== undefined;
    if (embargo !== undefined && !isSealed) return undefined;
    if (!isSealed && !(await runInSlices(mayChangeRepository(list)))) return undefined;
    const { height, trees } = this.#newest();
    // The client tries every writer, so one that is behind must not accept what the others refuse.
    if (height < list.baseHeight) return notReady();
    const paths = Iterator.from(list.changes).map(({ path }) => `${tree}/${path}`);
    return judge(() =>
      isSealed
        ? this.#findAny(trees, (name) => name === tree)
        : runInSlices(this.#findManaging(trees, paths)),
    );
  }

  /** A notice covers every copy of its content in its scope. If not all copies are known, any guarded repository there may have one. */
  async noticeRefusal(record: TakedownRecord): Promise<Result<never> | undefined> {
    if (record.lifts !== 0) return undefined;
    const isIndexed = await this.#files.ready(indexWaitMs);
    return judge(() => this.#findCovered(record, isIndexed));
  }

  async #findCovered(record: TakedownRecord, isIndexed: boolean): Promise<string | undefined> {
    const { trees } = this.#newest();
    const [scope, found] = [new MirroredSet(record.trees), this.#files.find(record.content)];
    if (!isIndexed || found.length >= locationsMax) {
      const repository = await this.#findAny(trees, (tree) => scope.coverage(tree, "") !== "none");
      if (repository !== undefined) return repository;
    }
    const copies = found.filter(({ path, until }) => {
      const [tree = "", ...names] = path.split("/");
      return until === null && scope.has(tree, names.join("/"));
    });
    const named = lookup(this.#directories, trees, record.path.split("/"));
    const isCurrent = named?.kind === "file" && named.digest === record.content;
    const paths = [...(isCurrent ? [record.path] : []), ...copies.map(({ path }) => path)];
    return runInSlices(this.#findManaging(trees, paths));
  }

  #formatsOf(root: Digest): readonly FormatName[] | undefined {
    const markers = this.#directories.get(root, markerDirectory);
    if (markers?.kind !== "directory") return undefined;
    return formatNames.filter((name) => this.#directories.get(markers.root, name) !== undefined);
  }

  /** Returns the first guarded repository that manages one of some `TREE/PATH`s. Of several, the innermost manages a path. */
  *#findManaging(trees: Digest | undefined, paths: Iterable<string>): Steps<string | undefined> {
    const ancestors: Ancestor[] = [];
    for (const path of paths) {
      const names = path.split("/");
      yield* this.#descend(trees, ancestors, names.slice(0, -1));
      yield lookupWork;
      const owner = ownerOf(names, ancestors);
      if (owner !== undefined) return owner;
    }
    return undefined;
  }

  /** Makes `ancestors` the existing directories along `names`. Those shared with the last path are not looked up again. */
  *#descend(
    trees: Digest | undefined,
    ancestors: Ancestor[],
    names: readonly string[],
  ): Steps<void> {
    const directories = this.#directories;
    const firstOther = ancestors.findIndex(({ name }, depth) => name !== names[depth]);
    if (firstOther >= 0) ancestors.length = firstOther;
    for (const name of names.slice(ancestors.length)) {
      const entry = directories.get(ancestors.at(-1)?.root ?? trees, name);
      yield lookupWork;
      if (entry?.kind !== "directory") return;
      ancestors.push({
        name,
        root: entry.root,
        formats: this.#formatsOf(entry.root),
        isGuarded: isGuarded(directories, entry.root),
      });
    }
  }

  /** Returns a guarded repository in one of some trees. */
  async #findAny(
    trees: Digest | undefined,
    selects: (tree: string) => boolean,
  ): Promise<string | undefined> {
    for (const { name, entry } of await runInSlices(this.#directories.listing(trees))) {
      if (entry.kind !== "directory" || !isPlainTreeName(name) || !selects(name)) continue;
      const path = await this.#search.find(this.#directories, entry.root);
      if (path !== undefined) return name + path;
    }
    return undefined;
  }
}

/** Returns the innermost repository that manages a path, if it is guarded. */
function ownerOf(names: readonly string[], ancestors: readonly Ancestor[]): string | undefined {
  for (let depth = ancestors.length - 1, tried = 0; depth >= 0 && tried < nestingMax; depth--) {
    const { formats, isGuarded: isLocked } = ancestors[depth] ?? {};
    if (formats === undefined) continue;
    tried++;
    const path = names.slice(depth + 1).join("/");
    if (isManagedPath(path, formats))
      return isLocked ? names.slice(0, depth + 1).join("/") : undefined;
  }
  return undefined;
}

function* mayChangeRepository({ changes }: ChangeList): Steps<boolean> {
  for (const { path } of changes) {
    yield 1;
    if (mayBeManaged(path)) return true;
  }
  return false;
}

const notReady = (): Result<never> =>
  fail(
    "BUSY",
    "this writer does not have the state that the request concerns; retry in a few seconds",
  );

/** A garbage collection may remove the directories of a height during a search. */
function judge(search: () => Promise<string | undefined>): Promise<Result<never> | undefined> {
  return search().then(refusalFor, (error: unknown) => {
    if (error instanceof MissingNodeError) return notReady();
    throw error;
  });
}

function refusalFor(repository: string | undefined): Result<never> | undefined {
  if (repository === undefined) return undefined;
  return fail(
    "CLIENT_TOO_OLD",
    `this release could damage the package repository ${JSON.stringify(repository.slice(0, 200))}; nothing was changed. Run the command with smalti 0.5.0 or later`,
  );
}
