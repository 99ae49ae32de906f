import { type Digest, fail, type Result, type Steps } from "../../../core/base/index.ts";
import {
  type ChangeList,
  type DirectoryStore,
  lookup,
  MirroredSet,
  type MirrorState,
  readTerms,
  releasedTreeName,
  type TakedownRecord,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { repositoryChecks } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import { isManagedPath, settingsPath } from "../../shared/repository-layout/index.ts";
import type { FileIndex } from "../file-index/index.ts";

/** The entries of a tree among which the repositories are looked for that an embargo could change. */
const searchedEntriesMax = 100_000;
/** Milliseconds that a notice waits for the index of files. A client tries another writer after five seconds. */
const indexWaitMs = 3000;
/** The work of looking up a directory and its settings, in the unit of {@link Steps}. */
const lookupWork = 16;

const settingsNames = settingsPath.split("/");

/** Whether a request, by its parsed query, comes from a client that does not check its changes to repositories. */
export function isOutdatedClient(query: unknown): boolean {
  return !(Number(Object(query).checks) >= repositoryChecks);
}

interface GuardDeps {
  readonly archive: { readonly directories: DirectoryStore };
  readonly role: { readonly state: Pick<MirrorState, "trees"> };
  readonly files: Pick<FileIndex, "ready" | "find">;
}

/** A directory on the way to a path. */
interface Ancestor {
  readonly name: string;
  readonly root: Digest;
  readonly isGuarded: boolean;
}

/** Judges the requests of outdated clients against the newest trees. Each method returns CLIENT_TOO_OLD, or `undefined`. */
export class RepositoryGuard {
  readonly #directories: DirectoryStore;
  readonly #role: GuardDeps["role"];
  readonly #files: GuardDeps["files"];

  constructor({ archive, role, files }: GuardDeps) {
    this.#directories = archive.directories;
    this.#role = role;
    this.#files = files;
  }

  /** An embargo hides its paths, so it is refused if its tree has any guarded repository. */
  async updateRefusal(
    { embargo }: Pick<UpdateRecord, "embargo">,
    list: ChangeList,
  ): Promise<Result<never> | undefined> {
    const tree = releasedTreeName(list.tree);
    const terms = embargo && readTerms(embargo);
    if (terms?.ok && terms.value.sealed !== undefined)
      return refusalFor(await runInSlices(this.#findAny(tree)));
    if (embargo !== undefined) return undefined;
    const paths = Iterator.from(list.changes).map(({ path }) => `${tree}/${path}`);
    return refusalFor(await runInSlices(this.#findManaging(paths)));
  }

  /** A notice covers every copy of its content in its scope. A lift is never refused. */
  async noticeRefusal(record: TakedownRecord): Promise<Result<never> | undefined> {
    if (record.lifts !== 0) return undefined;
    await this.#files.ready(indexWaitMs);
    const scope = new MirroredSet(record.trees);
    const copies = this.#files.find(record.content).filter(({ path, until }) => {
      const [tree = "", ...names] = path.split("/");
      return until === null && scope.has(tree, names.join("/"));
    });
    const named = lookup(this.#directories, this.#role.state.trees, record.path.split("/"));
    const isCurrent = named?.kind === "file" && named.digest === record.content;
    const paths = [...(isCurrent ? [record.path] : []), ...copies.map(({ path }) => path)];
    return refusalFor(await runInSlices(this.#findManaging(paths)));
  }

  #isGuarded(root: Digest): boolean {
    return lookup(this.#directories, root, settingsNames) !== undefined;
  }

  /** Returns the first guarded repository that manages one of some `TREE/PATH`s. */
  *#findManaging(paths: Iterable<string>): Steps<string | undefined> {
    const ancestors: Ancestor[] = [];
    for (const path of paths) {
      const names = path.split("/");
      yield* this.#descend(ancestors, names.slice(0, -1));
      for (const [depth, { isGuarded }] of ancestors.entries()) {
        yield 1;
        if (isGuarded && isManagedPath(names.slice(depth + 1).join("/")))
          return names.slice(0, depth + 1).join("/");
      }
    }
    return undefined;
  }

  /** Makes `ancestors` the existing directories along `names`. Those shared with the last path are not looked up again. */
  *#descend(ancestors: Ancestor[], names: readonly string[]): Steps<void> {
    const [directories, { trees }] = [this.#directories, this.#role.state];
    const firstOther = ancestors.findIndex(({ name }, depth) => name !== names[depth]);
    if (firstOther >= 0) ancestors.length = firstOther;
    for (const name of names.slice(ancestors.length)) {
      const entry = directories.get(ancestors.at(-1)?.root ?? trees, name);
      yield lookupWork;
      if (entry?.kind !== "directory") return;
      ancestors.push({ name, root: entry.root, isGuarded: this.#isGuarded(entry.root) });
    }
  }

  /** Returns the guarded repository of a tree that is nearest to its top. */
  *#findAny(tree: string): Steps<string | undefined> {
    const [directories, { trees }] = [this.#directories, this.#role.state];
    const top = directories.get(trees, tree);
    // Bound: `searchedEntriesMax`.
    const queue = top?.kind === "directory" ? [{ path: tree, root: top.root }] : [];
    let budget = searchedEntriesMax;
    for (const { path, root } of queue) {
      yield lookupWork;
      if (this.#isGuarded(root)) return path;
      const count = directories.count(root);
      if (count > budget) continue;
      budget -= count;
      yield* directories.visiting(root, ({ name, entry }) => {
        if (entry.kind === "directory") queue.push({ path: `${path}/${name}`, root: entry.root });
      });
    }
    return undefined;
  }
}

function refusalFor(repository: string | undefined): Result<never> | undefined {
  if (repository === undefined) return undefined;
  return fail(
    "CLIENT_TOO_OLD",
    `this release of smalti could damage the package repository ${JSON.stringify(repository)}; nothing was changed. Run the command with smalti 0.5.0 or later`,
  );
}
