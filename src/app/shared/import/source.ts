import { BoundedMap } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import type { Packument } from "./npm/npm-packument.ts";
import type { PublishedFiles } from "./published-files.ts";
import type { UpstreamPage } from "./pypi/pypi-witness.ts";
import { OtherBytesError, SourceError } from "./source-error.ts";

/** Kinds of external archives that a tree can follow. */
export const sourceKinds = ["dir", "rsync", "http", "apt", "npm", "pypi", "git"] as const;
export type SourceKind = (typeof sourceKinds)[number];

/** A path of an update, with its claimed content. */
export interface Claim {
  readonly path: string;
  readonly leaf: Leaf;
}

/** A path whose content differs from the source, and why. */
export interface Mismatch {
  readonly path: string;
  /** Anybody can read this, so it quotes only the update. */
  readonly why: string;
  /** The error that has ended a check, for the writer's own log. */
  readonly cause?: string;
}

/** Gives a writer's check access to the content of an update. */
export interface UpdateContent {
  /**
   * Reads the update's content for a path into memory. Rejects content of more than `max` bytes: its length is the
   * publisher's choice. The source's own content gives the bound. Use {@link file} for files of several MiB.
   */
  readonly bytes: (path: string, max: number) => Promise<Uint8Array>;
  /** Writes the update's content for a path to a file that exists until the check ends. */
  readonly file: (path: string) => Promise<string>;
  /** Working directory that persists between checks. */
  readonly work: string;
}

/** The paths that will not be published, so that a source need not fetch them. */
interface ImportFilter {
  /** In the pattern language of rsync. */
  readonly rules: readonly { readonly action: "include" | "exclude"; readonly pattern: string }[];
  readonly excludes: (path: string, isDirectory: boolean) => boolean;
}

/** A package as a registry describes it; without a document if the registry lacks it. */
export type RegistryPackage = { readonly name: string } & (
  | { readonly kind: "npm"; readonly packument: Packument | undefined }
  | { readonly kind: "pypi"; readonly page: UpstreamPage | undefined }
);

/** A requested package or version that the registry lacks. */
export interface Absence {
  readonly version?: string;
  /** Whether a file of that version, which a repository has kept, has a hash from the lock file. */
  readonly matches?:
    | ((sha256: string, read: () => Promise<Buffer | undefined>) => Promise<boolean>)
    | undefined;
  /** Whether the registry has other bytes, which is no withdrawal. */
  readonly isFault?: boolean;
  readonly error: SourceError;
}

/** A requested package, with the paths of its fetched files. */
export type FetchedPackage = RegistryPackage & {
  readonly files: readonly string[];
  readonly absences: readonly Absence[];
  /** Whether it may be another registry's, so that its absence counts only if the repository has had it. */
  readonly isLeftOut?: boolean;
};

/** Returns a handler that confines other bytes to their package, if the result is merged into a repository. */
export function recordingFault(
  absences: Absence[],
  { isAdding }: ImportProgress,
): (error: unknown) => undefined {
  return (error) => {
    if (isAdding !== true || !(error instanceof OtherBytesError)) throw error;
    absences.push({ error, isFault: true });
  };
}

/** Throws SOURCE if more than one package, and more than a share of all, gave nothing. That is rather an outage. */
export function refuseOutage(
  packages: readonly Pick<FetchedPackage, "files" | "absences">[],
  share: number,
): void {
  const errors = packages.flatMap(({ files, absences }) =>
    files.length > 0 ? [] : (absences.find(({ version }) => version === undefined)?.error ?? []),
  );
  if (errors.length > Math.max(1, share * packages.length))
    throw new SourceError(
      `the registry lacks or has changed ${errors.length} of ${packages.length} packages, and may be failing: ${errors[0]?.message}; if that is no outage, add --max-delete 100%`,
    );
}

/** Passes a package to `onPackage`. Without that listener, it throws the first absence. */
export function reportPackage(fetched: FetchedPackage, { onPackage }: ImportProgress): void {
  if (onPackage !== undefined) onPackage(fetched);
  else if (fetched.absences[0] !== undefined) throw fetched.absences[0].error;
}

/** What a source reports while it fetches, and what it may skip. */
export interface ImportProgress {
  readonly filter?: ImportFilter;
  readonly onPackage?: ((fetched: FetchedPackage) => void) | undefined;
  /** Whether the result is merged into a repository, whose indices replace those of the source. */
  readonly isAdding?: boolean;
  /** The share of a git repository's references that may disappear at once. Default: all. */
  readonly maxDelete?: number;
  readonly onFile?: (path: string) => void;
  readonly onBytes?: (bytes: number) => void;
  /** Reports a peculiarity of the archive that the user cannot change. */
  readonly onNote?: (text: string) => void;
  /** Reports a path of the source that is omitted. */
  readonly onOmitted?: (path: string, why: string) => void;
  /**
   * Reports a path that the source need not have, unless it had it before. Only the published tree can tell. `harmful`
   * says which outcomes for the published file would break the tree.
   */
  readonly onMissing?: (
    path: string,
    why: string,
    harmful: readonly ("deleted" | "kept")[],
  ) => void;
  /** Reports a directory, `""` for the root, whose listing has a page without entries. That may be an error page. */
  readonly onEmptyListing?: (directory: string) => void;
  /** Reports a path that may have been added, changed or removed; `undefined` if it has no valid name. */
  readonly onChanged?: (path: string | undefined) => void;
}

/** One kind of archive that a tree can follow. */
export interface Source {
  /** Whether {@link fetch} reports every change of its directory to `onChanged`. */
  readonly reportsChanges?: boolean;
  /**
   * Fetches the current content of the source and returns the directory to publish. `work` persists between calls. The
   * files that remain in `published` afterwards belong to the content too, although the directory lacks them.
   */
  fetch(work: string, progress: ImportProgress, published?: PublishedFiles): Promise<string>;
  /**
   * Compares the claims with the source, which this host reads itself. Returns the differences, none if the source has
   * all of it. Paths without a claim are not checked: a tree may follow a part of its source.
   */
  witness(claims: readonly Claim[], content: UpdateContent): Promise<readonly Mismatch[]>;
  /** For a registry: describes one package. Returns `undefined` for an invalid name. */
  lookUp?(name: string): Promise<RegistryPackage | undefined>;
  /**
   * Is told of files that would be published, although this run has not written them. They may have been damaged in the
   * cache. Returns whether another {@link fetch} must come first, which repairs them.
   */
  recheck?(work: string, paths: Iterable<string>): Promise<boolean>;
  /** Whether the source responds to a request for a file, whether or not it lists that file. */
  serves?(path: string): Promise<boolean>;
  /** Called once the result of the last {@link fetch} with this `work` is published. */
  onPublished?(work: string): Promise<void>;
  /** Called if the result of the last {@link fetch} with this `work` was not published. */
  onNotPublished?(work: string): Promise<void>;
}

export const contentMismatch = (path: string): Mismatch => ({
  path,
  why: "the source has other bytes",
});
export const missingAtSource = (path: string): Mismatch => ({
  path,
  why: "the source does not have it",
});
export const unexpectedPath = (path: string): Mismatch => ({
  path,
  why: "an import of this kind never creates this path",
});

/** Number of results to cache; each may take many megabytes. */
const cachedResultsMax = 64;

/** Memoises `load` for the most recently loaded names. */
export function cacheDownloads<T>(
  load: (name: string) => Promise<T>,
): (name: string) => Promise<T> {
  const cache = new BoundedMap<string, Promise<T>>(cachedResultsMax, "oldest");
  return (name) => {
    const result = cache.get(name) ?? load(name);
    cache.set(name, result);
    return result;
  };
}
