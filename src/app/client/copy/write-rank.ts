// The order in which a directory that is being served gets its files: no index may name a file that is not there yet.

import type { Leaf } from "../../../core/mirror/index.ts";

/** The rank of files that name no others. */
export const contentRank = 0;
const linkRank = 1;

/** Patterns of file names. A file names only those of earlier rows. */
const indices: readonly RegExp[] = [
  // Lists of packages or files.
  /^(Packages|Sources|Index|PACKAGES|APKINDEX|ls-lR|(MD5|SHA\d+)SUMS|CHECKSUMS?|packed-refs|packs)(\.|$)|^(Contents|Translation|Components|Commands)-|\.(db|files)(\.tar(\.\w+)?)?(\.sig)?$|\.narinfo$|^(primary|filelists|other|updateinfo|maven-metadata|(current_)?repodata)\.(xml|sqlite|json)/,
  // Entry points, and their detached signatures.
  /^(Release(\.gpg)?|repomd\.xml(\.\w+)?|index\.(html?|json|yaml)|summary(\.\w+)*|refs|HEAD|list|@latest)$/,
  /^InRelease$/,
  // Stamps that tell other mirrors that an update is complete.
  /^(lastsync|lastupdate|last-updated|fullfiletimelist.*)$/,
];
const firstIndexRank = linkRank + 1;
const lastRank = firstIndexRank + indices.length - 1;

/** All ranks, in the order of writing. */
export const writeRanks: readonly number[] = Array.from(
  { length: lastRank + 1 },
  (_, rank) => rank,
);

/** Returns when a path is written. A link that `isReplacement` may switch to a whole new release, so it comes last. */
export function writeRank(
  path: string,
  leaf: Leaf,
  { isReplacement = false }: { readonly isReplacement?: boolean } = {},
): number {
  const name = path.slice(path.lastIndexOf("/") + 1);
  const row = indices.findIndex((pattern) => pattern.test(name));
  if (row >= 0) return firstIndexRank + row;
  if (/(^|\/)project\/trace\//.test(path)) return lastRank;
  if (leaf.kind === "link") return isReplacement ? lastRank : linkRank;
  return /(^|\/)(dep11|refs|manifests|tags)\//.test(path) ? firstIndexRank : contentRank;
}

/** Whether a file has the name of an index, which names other files. */
export function isIndexPath(path: string): boolean {
  const name = path.slice(path.lastIndexOf("/") + 1);
  return indices.some((pattern) => pattern.test(name));
}
