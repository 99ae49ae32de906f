import { type File, urlPath } from "./file-headers.ts";
import type { PathContext } from "./request-context.ts";
import { type RewrittenFile, rewriteKindFor } from "./rewritten-files.ts";
import type { TreeLocation } from "./tree-location.ts";
import { findWithdrawn } from "./withdrawn-versions.ts";

/** Returns how a file is rewritten; `undefined` if it is served as stored. `type` was negotiated for its directory. */
export async function describeRewrite(
  context: PathContext,
  location: TreeLocation,
  leaf: File,
  type: string | undefined,
): Promise<RewrittenFile | undefined> {
  const { host, path } = context;
  const { names, tree, record, isPinned, delayed, hasSlash } = location;
  const isIndex = hasSlash || type !== undefined;
  const isPython = names.at(-3) === "simple";
  const withdrawn =
    delayed && isIndex && host.blobs.has(leaf.digest)
      ? await findWithdrawn(context, location, isPython)
      : [];
  const view = isPython && withdrawn.length > 0 ? "python-page" : rewriteKindFor(names, type);
  if (view === undefined) return undefined;
  const parentNames = names.slice(0, -1);
  const [pin = ""] = isPinned ? path.replace(/^\//, "").split("/") : [];
  const directory = `${urlPath([...(isPinned ? [pin] : []), tree, ...parentNames])}/`;
  const sibling = host.archive.entry(record, tree, [...parentNames, "-"]);
  const tarballs = sibling?.kind === "directory" ? sibling.root : undefined;
  return { view, leaf, digest: leaf.digest, size: leaf.size, directory, tarballs, withdrawn };
}
