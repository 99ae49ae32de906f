import { lstat } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  BoundedMap,
  CodedError,
  codeOf,
  compareText,
  hasCode,
  messageOf,
} from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { formatOfName } from "../../shared/packages/index.ts";
import { keyFileName, markerDirectory } from "../../shared/repository-layout/index.ts";
import type {
  Compare,
  Compared,
  CompareOptions,
  ImportHooks,
  Remote,
  Warn,
} from "../changes/index.ts";
import { compareDirectory } from "../changes/index.ts";
import { excludedBy, warnOnce } from "../local/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { type LocalPackage, readPackage } from "./add-packages.ts";
import { ChangeSet } from "./change-set.ts";
import { ListedPackages, readSources, writeSources } from "./folder-records.ts";
import { plainCopies, refuseClashes, remaining, unmanaged } from "./plain-files.ts";
import { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";

/** One comparison of the folder with the tree. */
interface Pass {
  readonly edit: RepositoryEdit;
  /** The packages in the indices. */
  readonly listed: ReadonlyMap<string, FileLeaf>;
  /** The packages that this pass has found in the folder, with their paths there. */
  readonly sources: Map<string, string>;
  /** The files of the folder that could not be added. */
  readonly skipped: Set<string>;
  /** The new files, by their paths in the folder, and what they and the others change in the tree. */
  readonly inputs: OrderedDifference[];
}

const pythonMarker = `${markerDirectory}/python`;

const difference = (
  path: string,
  before: Leaf | undefined,
  after: Leaf | undefined,
): OrderedDifference => ({ path, before, after, isReplaced: false });
/** Only Python packages are known by their file names. */
const identityOf = (path: string, { digest }: FileLeaf): string =>
  formatOfName(path)?.name === "python" ? `${digest} ${basename(path)}` : digest;

/** Makes a tree the repository of the packages in a folder. Its other files keep their paths. */
export class PackageFolder {
  /** The public key to publish beside the indices, unless the folder has a file of that name. */
  publicKey: string | undefined;
  readonly #listed = new ListedPackages();
  readonly #name: string;
  readonly #warn: Warn;
  /** Archives that are no packages, and why others are invalid. */
  readonly #verdicts = new BoundedMap<string, Error | undefined>(100_000, "oldest");

  constructor(name: string, warn: Warn) {
    this.#name = name;
    this.#warn = warnOnce(warn);
  }

  /** `hooks` learn of the packages and the other files, but not of the indices. */
  compare(hooks: ImportHooks | undefined): Compare {
    return ChangeSet.comparing(async (changes, remote, options) => {
      const { compared, differences, candidates, scanned } = await this.#scan(
        remote,
        options,
        hooks,
      );
      const edit = await RepositoryEdit.open(remote, "", changes);
      const listed = await this.#listed.read(edit.files);
      const pass: Pass = { edit, listed, sources: new Map(), skipped: new Set(), inputs: [] };
      const packages = await this.#addNew(pass, candidates);
      const earlier = await readSources(edit);
      await removeGone(
        pass,
        earlier.packages,
        async (source) =>
          options.delete === true &&
          (candidates.has(source)
            ? !pass.skipped.has(source)
            : await this.#isGone(source, options, hooks)),
      );
      await edit.finish();
      if (!candidates.has(keyFileName)) await this.#writeKey(pass);
      const plain = differences
        .map((one) => (packages.has(one.path) ? { ...one, after: undefined } : one))
        .filter(
          ({ path, before, after }) =>
            after ??
            (before &&
              options.delete &&
              earlier.files.has(path) &&
              !pass.sources.has(path) &&
              !changes.has(path) &&
              path !== keyFileName),
        );
      const files = scanned.filter((path) => !packages.has(path));
      await writeSources(edit, {
        packages: pass.sources,
        files: new Set([
          ...files,
          ...(await plainCopies(candidates, edit)),
          ...(await remaining(earlier.files, plain, edit)),
        ]),
      });
      const sent = await unmanaged(plain, { files: edit.files, supplied: earlier.files }, (path) =>
        changes.has(path === "simple/index.html" ? pythonMarker : path),
      );
      refuseClashes(sent, differences, changes);
      for (const one of sent) options.into.push(one);
      await hooks?.onCompared({
        treeRoot: compared.treeRoot,
        localRoot: undefined,
        differences: changes.isEffective || sent.length > 0 ? [...pass.inputs, ...sent] : [],
      });
      return {
        ...compared,
        isWalk: false,
        isDirectoryEmpty:
          compared.localFiles === 0 && earlier.packages.size + earlier.files.size > 0,
        queries: undefined,
      };
    });
  }

  /** Whether a file that the scan has not read counts as deleted. */
  async #isGone(
    source: string,
    { filter, deleteExcluded }: CompareOptions,
    hooks: ImportHooks | undefined,
  ): Promise<boolean> {
    if (hooks?.defers?.(source) === true) return false;
    if (deleteExcluded === true) return true;
    if (excludedBy(filter)(source, false)) return false;
    return lstat(join(this.#name, source)).then(
      () => false,
      (error: unknown) => /^ENO(ENT|TDIR)$/.test(codeOf(error)),
    );
  }

  /** `candidates` are the files that are named like packages, or like the key. */
  async #scan(
    remote: Remote,
    options: CompareOptions,
    hooks: ImportHooks | undefined,
  ): Promise<{
    readonly compared: Compared;
    readonly differences: readonly OrderedDifference[];
    readonly candidates: ReadonlyMap<string, FileLeaf>;
    readonly scanned: readonly string[];
  }> {
    const differences: OrderedDifference[] = [];
    const candidates = new Map<string, FileLeaf>();
    const scanned: string[] = [];
    const onLeaf = (path: string, leaf: Leaf): void => {
      scanned.push(path);
      if (leaf.kind === "file" && (formatOfName(path) || path === keyFileName))
        candidates.set(path, leaf);
    };
    const importer = {
      onLeaf,
      defers: hooks?.defers ?? (() => false),
      onCompared: async () => undefined,
    };
    const { close, ...compared } = await compareDirectory({ name: this.#name, path: "" }, remote, {
      ...options,
      importer,
      into: differences,
    });
    close?.();
    return { compared, differences, candidates, scanned };
  }

  /** Returns the files of the folder that are packages, valid or not. */
  async #addNew(
    pass: Pass,
    candidates: ReadonlyMap<string, FileLeaf>,
  ): Promise<ReadonlySet<string>> {
    const known = new Map(
      Array.from(pass.listed, ([path, leaf]) => [identityOf(path, leaf), path]),
    );
    const packages = new Set<string>();
    for (const [path, leaf] of [...candidates].sort(([a], [b]) => compareText(a, b))) {
      const present = known.get(identityOf(path, leaf));
      if (present !== undefined) pass.sources.set(present, path);
      if (present !== undefined || (await this.#add(pass, path, leaf))) packages.add(path);
    }
    return packages;
  }

  /** Returns whether the file is a package. One that cannot be added gets a warning. */
  async #add(
    { edit, sources, skipped, inputs }: Pass,
    path: string,
    leaf: FileLeaf,
  ): Promise<boolean> {
    try {
      const found = await this.#read(path, leaf);
      if (found === undefined) return false;
      if (await edit.isTakenDown(found.path, found.leaf))
        throw new CodedError("TAKEN_DOWN", "it was taken down");
      await edit.add(found);
      edit.enter(found);
      sources.set(found.path, path);
      // Another command has taken it out of the index, and a watcher must not undo that.
      if (await edit.files.file(found.path))
        inputs.push(difference(found.index, await edit.files.file(found.index), found.leaf));
      inputs.push(difference(found.path, await edit.files.file(found.path), found.leaf));
    } catch (error) {
      if (!/^(BAD_PACKAGE|VERSION_EXISTS|TAKEN_DOWN|KIND_CHANGED)$/.test(codeOf(error)))
        throw error;
      skipped.add(path);
      this.#warn(`skipped ${JSON.stringify(path)}: ${messageOf(error)} [${codeOf(error)}]`);
    }
    inputs.push(difference(path, await edit.files.file(path), leaf));
    return true;
  }

  async #read(path: string, leaf: FileLeaf): Promise<LocalPackage | undefined> {
    const key = `${leaf.digest} ${path}`;
    const found = this.#verdicts.has(key)
      ? this.#verdicts.get(key)
      : await readPackage(join(this.#name, path), {}).catch((error: Error) =>
          hasCode(error, "BAD_PACKAGE") ? error : Promise.reject(error),
        );
    if (found === undefined || found instanceof Error) this.#verdicts.set(key, found);
    if (found instanceof Error) throw found;
    return found;
  }

  async #writeKey({ edit, inputs }: Pass): Promise<void> {
    if (this.publicKey === undefined) return;
    const before = await edit.files.file(keyFileName);
    if (before?.digest === sha256Text(this.publicKey)) return;
    await edit.write(keyFileName, Buffer.from(this.publicKey));
    inputs.push(difference(keyFileName, before, undefined));
  }
}

/** Removes the packages whose files have left the folder, and no others. */
async function removeGone(
  { edit, sources, inputs }: Pass,
  earlier: ReadonlyMap<string, string>,
  isGone: (source: string) => Promise<boolean>,
): Promise<void> {
  for (const [path, source] of earlier) {
    const leaf = sources.has(path) ? undefined : await edit.files.file(path);
    if (leaf === undefined) continue;
    if (await isGone(source)) {
      await edit.remove(path);
      inputs.push(difference(path, leaf, undefined));
    } else sources.set(path, source);
  }
}
