import type { Leaf } from "../../../core/mirror/index.ts";

/** Files and directories by name that count as part of a directory, although they are not on the disk. */
export type Overlay = ReadonlyMap<string, Leaf | Overlay>;

type Directory = Map<string, Leaf | Directory>;

/** Arranges leaves by their paths. Where a name is both a file and a directory, the directory counts. */
export function overlayOf(files: Iterable<readonly [string, { readonly leaf: Leaf }]>): Overlay {
  const top: Directory = new Map();
  for (const [path, { leaf }] of files) {
    const names = path.split("/");
    const name = names.pop() ?? "";
    const directory = names.reduce(subdirectoryOf, top);
    if (!directory.has(name)) directory.set(name, leaf);
  }
  return top;
}

function subdirectoryOf(parent: Directory, name: string): Directory {
  const existing = parent.get(name);
  const directory: Directory = existing instanceof Map ? existing : new Map();
  parent.set(name, directory);
  return directory;
}
