import type { Digest } from "../../../core/base/index.ts";

/** The kinds of packages. */
export type FormatName = "apt" | "rpm" | "npm" | "python";

/** The directory that marks the root of a repository. It has an empty file for each format in use. */
export const markerDirectory = ".smalti-packages";

/** What a repository's maintainers have chosen. */
export interface RepositorySettings {
  /** The fields of `Release` by which apt's users tell repositories apart. An empty text leaves one out. */
  readonly origin?: string | undefined;
  readonly label?: string | undefined;
  readonly description?: string | undefined;
  /** Those that `Release` declares beside the ones with packages. Default: those of Debian. */
  readonly architectures?: readonly string[] | undefined;
  /** The fingerprint of the GnuPG key with which every job must sign the indices too. */
  readonly gpgKey?: string | undefined;
  /** The part of that key which signs. Users may lack the newest subkey, which GnuPG would choose. */
  readonly gpgSubkey?: string | undefined;
  /** The fingerprint of the key that signed the adopted archive. */
  readonly adoptedKey?: string | undefined;
}

/** An empty file. Writers refuse the changes of 0.4.0 and earlier to a repository that has it. */
export const guardPath: string = `${markerDirectory}/needs-0.5.0`;

/** The file of the settings. */
export const settingsPath: string = `${markerDirectory}/settings.json`;

/** The public part of the key that the setting `gpgKey` names. */
export const gpgKeyPath: string = `${markerDirectory}/gpg-key.asc`;

/** The directory that has, for each removed package, a file with its digest at the same path. */
export const removedDirectory = ".removed";

/** The public key that `smalti serve --packages` publishes. */
export const keyFileName = "key.asc";

/** Where the record of a removal is. That for one suite is at `dists/SUITE/PATH` in there. */
export const removedPath = (path: string): string => `${removedDirectory}/${path}`;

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

/** The paths that a repository may manage. Others need no search for one. */
const managedPath =
  /^(dists|pool|repodata|packages|simple|files|\.removed|\.smalti-packages)\/|^(@[^/]+\/)?[^/]+\/(-\/|index\.json$)|\.rpm$/;
const managedPart = /(dists|pool|repodata|packages|simple|files|removed|-)\/|(index\.json|\.rpm)$/;

/** The packages and indices of each format, with those of an adopted archive. */
const pathsByFormat: Readonly<Record<FormatName, RegExp>> = {
  apt: /^(dists|pool)\//,
  rpm: /^repodata\/|\.rpm$/,
  npm: /^(@[^/]+\/)?[^/]+\/(-\/|index\.json$)/,
  python: /^(simple\/|files\/[^/]+\/)/,
};

/** The names of all formats. */
export const formatNames = Object.keys(pathsByFormat) as readonly FormatName[];

/** Whether a repository with some formats manages a path in it. */
export const isManagedPath = (path: string, formats: readonly FormatName[]): boolean =>
  isBookkeeping(path) || formats.some((name) => pathsByFormat[name].test(path));

/** Whether any repository could manage a path of a tree. */
export const mayBeManaged = (treePath: string): boolean =>
  /(^|\/)((dists|pool|repodata|simple|files|\.removed|\.smalti-packages|-)\/|index\.json$)|\.rpm$/.test(
    treePath,
  );

/** Yields the directories whose repository would manage a path of a tree, and the path in each; the innermost first. */
export function* possibleRepositories(
  treePath: string,
): Generator<{ readonly directory: string; readonly path: string }> {
  const names = managedPart.test(treePath) ? treePath.split("/") : [];
  for (let depth = names.length - 1; depth >= 0; depth--) {
    const path = names.slice(depth).join("/");
    if (managedPath.test(path)) yield { directory: names.slice(0, depth).join("/"), path };
  }
}
