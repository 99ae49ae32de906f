import type { Digest } from "../../../core/base/index.ts";

/** The kinds of packages. */
export type FormatName = "apt" | "rpm" | "npm" | "python";

/** The directory that marks the root of a repository. It has an empty file for each format in use. */
export const markerDirectory = ".smalti-packages";

/** The directory that has, for each removed package, a file with its digest at the same path. */
export const removedDirectory = ".removed";

/** The public key that `smalti serve --packages` publishes. */
export const keyFileName = "key.asc";

/** The content of a file in {@link removedDirectory}. */
export const removalRecord = (digest: Digest): Buffer => Buffer.from(`${digest}\n`);

/** The files of a repository at `TREE[/DIR]` that the writers should sign. */
export const signedPatterns = (target: string): readonly string[] => [
  `${target}/dists/*/Release`,
  `${target}/repodata/repomd.xml`,
];

/** The date of an apt `Release` or `InRelease` file, POSIX seconds. */
export function releaseDateS(text: string): number | undefined {
  return Date.parse(/^Date: *(.{1,80})$/im.exec(text)?.[1] ?? "") / 1000 || undefined;
}

/** Whether a path marks a repository, or records a removal. */
export const isBookkeeping = (path: string): boolean =>
  [markerDirectory, removedDirectory].some((name) => path.startsWith(`${name}/`));
