// Only a path that the user typed is followed through links. So no download may put a link of a tree at such a path.

import { readdirSync, readlinkSync, statSync } from "node:fs";
import { basename, dirname, extname, join, resolve } from "node:path";
import type { Digest } from "../../../core/base/index.ts";
import type { Entry, Leaf } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { type CopyOptions, isKnownCopy } from "../copy/index.ts";
import { ExportError, lstatIfPresent } from "../directory/index.ts";
import { isScratchName, realPath } from "../local/index.ts";
import type { VerifiedView } from "../view/index.ts";

/** Where a download goes. */
export interface LocalPlace {
  readonly directory: string;
  /** The name of a single file or link; empty for a directory. */
  readonly name: string;
}

const usage = (message: string): ConfigError => new ConfigError("USAGE", message);

/** Returns where to save an entry. `to` is what the user typed, if anything. Throws USAGE, UNSAFE_TARGET. */
export function chooseDestination(
  view: VerifiedView,
  entry: Entry,
  to: string | undefined,
): LocalPlace {
  if (to === "") throw usage("the destination is empty; name a directory, or . for this one");
  const place =
    entry.kind === "directory"
      ? { directory: absolutePath(to ?? defaultDirectory(view.name)), name: "" }
      : leafDestination(view, entry, to ?? ".");
  if (statSync(place.directory, { throwIfNoEntry: false })?.isDirectory() === false)
    throw usage(
      `${place.directory} is not a directory; choose another destination for ${view.target}`,
    );
  return place;
}

/** After a link, `..` means what it means to the kernel. */
function absolutePath(path: string): string {
  const [, above, rest = ""] = /^((?:.*\/)?\.\.)(\/.*)?$/s.exec(path) ?? [];
  return resolve(above === undefined ? path : realPath(above) + rest);
}

/** A publisher could replace a file by a directory, whose files would then overwrite those beside the earlier download. */
export async function refuseFormerFile(
  { client, name, path, target }: VerifiedView,
  directory: string,
  { cacheDirectory, root }: CopyOptions & { readonly root: Digest },
): Promise<void> {
  const file = join(directory, name);
  if (
    path === "" ||
    lstatIfPresent(file)?.isDirectory() !== false ||
    isKnownCopy(cacheDirectory, directory)
  )
    return;
  // A copy without records may hold a file of its own name.
  const names = new Set((await client.list(root)).map((entry) => entry.name));
  if (readdirSync(directory).every((local) => names.has(local) || isScratchName(local))) return;
  throw new ExportError(
    "UNSAFE_TARGET",
    `${target} is a directory, but ${file} suggests that it was a file; to write its files into ${directory}, move that one away`,
  );
}

function defaultDirectory(name: string): string {
  if (lstatIfPresent(name)?.isSymbolicLink() !== true) return name;
  throw new ExportError(
    "UNSAFE_TARGET",
    `${resolve(name)} is a link to ${JSON.stringify(readlinkSync(name))}, which may have come from a tree; remove it, or name the destination`,
  );
}

/** `to` is the leaf's new name if it is an existing file, or has the same name or extension. Otherwise it is a directory. */
function leafDestination({ name, target }: VerifiedView, leaf: Leaf, to: string): LocalPlace {
  const stat = statSync(to, { throwIfNoEntry: false });
  const looksLikeFile =
    basename(to) === name || (extname(name) !== "" && extname(to) === extname(name));
  const isName = stat === undefined ? looksLikeFile && !to.endsWith("/") : !stat.isDirectory();
  const absolute = absolutePath(to);
  if (!isName) return { directory: absolute, name };
  if (stat?.isFile() === false || /^\/dev\/(std|fd\/)/.test(absolute))
    throw usage(
      `${absolute} is not a regular file, and would be replaced; to write into it, use: smalti cat TREE/PATH`,
    );
  if (leaf.kind === "link")
    throw new ExportError(
      "UNSAFE_TARGET",
      `${target} is a link to ${JSON.stringify(leaf.target)}, which the next download to ${absolute} would follow; name a directory to put it in`,
    );
  return { directory: dirname(absolute), name: basename(absolute) };
}
