import { lstat } from "node:fs/promises";
import { join } from "node:path";
import { codeOf } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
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
import { ChangeSet } from "./change-set.ts";
import {
  difference,
  FolderAdmission,
  mayBePackage,
  type Pass,
  removeGone,
} from "./folder-admission.ts";
import { readSources, writeSources } from "./folder-records.ts";
import {
  filterPlainChanges,
  findUntouchedFiles,
  plainCopies,
  refuseClashes,
} from "./plain-files.ts";
import { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";

const pythonMarker = `${markerDirectory}/python`;

/** Makes a tree the repository of the packages in a folder. Its other files keep their paths. */
export class PackageFolder {
  /** The public key to publish beside the indices, unless the folder has a file of that name. */
  publicKey: string | undefined;
  readonly #folder: string;
  readonly #packages: FolderAdmission;

  /** With `hasSuiteFolders`, the first folder of a Debian package's path names its suite. */
  constructor(folder: string, warn: Warn, hasSuiteFolders = false) {
    this.#folder = folder;
    this.#packages = new FolderAdmission(folder, hasSuiteFolders, warnOnce(warn));
  }

  /** Why the last comparison has left out a package, if it has. */
  get skipReason(): string | undefined {
    return this.#packages.skipReason;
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
      const pass: Pass = { edit, sources: new Map(), skipped: new Set(), inputs: [] };
      const packages = await this.#packages.addNew(pass, candidates);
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
      const supplied = new Set([...pass.sources.values()].map(({ path }) => path));
      const isStale = (path: string): boolean =>
        options.delete === true &&
        earlier.files.has(path) &&
        !supplied.has(path) &&
        !changes.has(path) &&
        path !== keyFileName;
      const plain = differences
        .map((one) => (packages.has(one.path) ? { ...one, after: undefined } : one))
        .filter(
          ({ path, before, after }) =>
            after !== undefined || (before !== undefined && isStale(path)),
        );
      const files = scanned.filter((path) => !packages.has(path));
      await writeSources(edit, {
        packages: pass.sources,
        files: new Set([
          ...files,
          ...(await plainCopies(candidates, edit)),
          ...(await findUntouchedFiles(earlier.files, plain, edit)),
        ]),
      });
      const sent = await filterPlainChanges(
        plain,
        { files: edit.files, supplied: earlier.files },
        (path) => changes.has(path === "simple/index.html" ? pythonMarker : path),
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
    return lstat(join(this.#folder, source)).then(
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
      if (leaf.kind === "file" && (mayBePackage(path) || path === keyFileName))
        candidates.set(path, leaf);
    };
    const importer = {
      onLeaf,
      defers: hooks?.defers ?? (() => false),
      onCompared: async () => undefined,
    };
    const { close, ...compared } = await compareDirectory(
      { name: this.#folder, path: "" },
      remote,
      {
        ...options,
        importer,
        into: differences,
      },
    );
    close?.();
    return { compared, differences, candidates, scanned };
  }

  async #writeKey({ edit, inputs }: Pass): Promise<void> {
    if (this.publicKey === undefined) return;
    const before = await edit.files.file(keyFileName);
    if (before?.digest === sha256Text(this.publicKey)) return;
    await edit.write(keyFileName, Buffer.from(this.publicKey));
    inputs.push(difference(keyFileName, before, undefined));
  }
}
