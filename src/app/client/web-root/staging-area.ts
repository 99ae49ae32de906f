import {
  chmodSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { join } from "node:path";
import { codeOf, hasCode } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { copyDurably, isUnsupported, removeFile } from "../directory/index.ts";
import { scratchName } from "../local/index.ts";
import { contentKey } from "./ledger.ts";
import { type ExportedTree, findCopy, readContentKey } from "./stored-files.ts";

/** A private directory with files that wait for their paths, named by content key. They survive a crash. */
export class StagingArea {
  readonly #tree: ExportedTree;
  readonly #root: string;

  /** It is below the first of `parents` from which files can be renamed into the tree, or else in the tree. */
  constructor(tree: ExportedTree, parents: readonly string[]) {
    this.#tree = tree;
    const parent = parents.find((one) => isSameMount(one, tree.directory.root));
    this.#root =
      parent === undefined
        ? tree.directory.pathOf(scratchName("export"))
        : join(parent, `staging-${tree.name}`);
  }

  /** Creates the directory, and returns its path. */
  open(): string {
    if (lstatSync(this.#root, { throwIfNoEntry: false })?.isDirectory() === false)
      rmSync(this.#root);
    mkdirSync(this.#root, { recursive: true, mode: 0o700 });
    return this.#root;
  }

  pathOf(content: string): string {
    return join(this.#root, content);
  }

  /** Returns a path at which nothing exists. Each call removes what the previous caller left there. */
  temporary(): string {
    const file = this.pathOf("next");
    removeFile(file);
    return file;
  }

  /** Stages a file from what is on the disk already. Returns false if it must be downloaded. */
  async takeLocal(file: Extract<Leaf, { kind: "file" }>): Promise<boolean> {
    const content = contentKey(file);
    const staged = this.pathOf(content);
    const copy = findCopy(this.#tree, content);
    const left = lstatSync(staged, { throwIfNoEntry: false });
    const executable =
      left !== undefined && this.#tree.directory.isExecutable(left, file.executable);
    if (copy === undefined && left && (await readContentKey(staged, left, executable)) === content)
      return true;
    removeFile(staged);
    const source =
      copy ?? findCopy(this.#tree, contentKey({ ...file, executable: !file.executable }));
    if (source === undefined) return false;
    const temporary = this.temporary();
    if (source === copy) linkOrCopy(source, temporary);
    else if (!copyWithMode(source, temporary, file)) return false;
    renameSync(temporary, staged);
    return true;
  }

  release(content: string): void {
    removeFile(this.pathOf(content));
  }

  /** Removes the directory with all its files. */
  clear(): void {
    rmSync(this.#root, { recursive: true, force: true });
  }
}

/** Returns false if the file system cannot change a mode. */
function copyWithMode(
  source: string,
  temporary: string,
  { executable }: { readonly executable: boolean },
): boolean {
  copyDurably(source, temporary);
  const mode = statSync(temporary).mode & 0o666;
  try {
    chmodSync(temporary, executable ? mode | ((mode & 0o444) >> 2) : mode);
    return true;
  } catch (error) {
    if (isUnsupported(error)) return false;
    throw error;
  }
}

/** Makes a hard link, or a copy if the file system is another one or has none, or if the file has too many. */
export function linkOrCopy(source: string, destination: string): void {
  try {
    linkSync(source, destination);
  } catch (error) {
    if (!/^(EMLINK|EXDEV|EPERM|ENOTSUP|ENOSYS)$/.test(codeOf(error))) throw error;
    copyDurably(source, destination);
  }
}

function isSameMount(a: string, b: string): boolean {
  try {
    // Bind mounts share a device number. Linux compares the mounts before it looks for the file.
    renameSync(join(a, "absent"), join(b, scratchName("export")));
  } catch (error) {
    if (hasCode(error, "EXDEV")) return false;
  }
  return statSync(a).dev === statSync(b).dev;
}

/** Removes the staging areas in a directory, when its disk is full. */
export function discardStaging(parent: string): void {
  for (const name of existsSync(parent) ? readdirSync(parent) : [])
    if (name.startsWith("staging-")) rmSync(join(parent, name), { recursive: true });
}
