import { isUtf8 } from "node:buffer";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import type { Entry } from "../../../core/mirror/index.ts";
import type { FormatName, RepositorySettings } from "../repository-layout/index.ts";

/** A local file that may be a package. */
export interface PackageFile {
  readonly file: string;
  /** Its name as the user gave it, without a directory. */
  readonly name: string;
  readonly size: number;
  readonly digest: Digest;
}

/** Where apt finds a package. */
export interface AptPlace {
  readonly suite: string;
  readonly component: string;
}

/** A package in one index. All paths are relative to the repository. */
export interface IndexEntry {
  readonly index: string;
  readonly path: string;
  /** What the index says about it. Only its format reads this. */
  readonly text: string;
}

/** What a package file contains. */
export interface InspectedPackage extends IndexEntry {
  /** The content of `PATH.metadata`, deflated, so that it takes no more memory than its package has bytes. */
  readonly metadata?: Uint8Array;
  /** Why clients cannot install it, although earlier releases of smalti accepted it. */
  readonly flaw?: string;
}

/** What an index says about a package. */
export interface PackageFacts {
  readonly name: string;
  readonly version: string;
  /** `source` for a Debian source package; empty for npm and Python. */
  readonly architecture: string;
  readonly summary: string;
  /** When it was published or, for an RPM, built; POSIX milliseconds. */
  readonly timeMs: number | undefined;
  /** The path that an addition gives it. An adopted package, or the build for one suite, has another. */
  readonly defaultPath: string;
  /** Its own file first, and then the other files of a source package. npm states no SHA-256. */
  readonly files: readonly { readonly path: string; readonly digest: string | undefined }[];
  /** npm's tags, `deprecated` and `yanked`. */
  readonly marks: readonly string[];
  /** Whether a publisher added it, and no import. Imports leave such a name alone. */
  readonly isAdded: boolean;
}

/** The verified files of a repository in one state. */
export interface RepositoryView {
  entry(path: string): Promise<Entry | undefined>;
  /** The names in a directory; none if it is absent. */
  list(path: string): Promise<readonly string[]>;
  read(path: string): Promise<Buffer | undefined>;
}

/** A view, and the changes to it. Reading does not see them. */
export interface RepositoryDraft extends RepositoryView {
  /** The date of new indices, POSIX seconds. */
  readonly timeS: number;
  /** Those in force after the edit. */
  readonly settings: RepositorySettings;
  /** `undefined` deletes. The update conflicts if another one changes the path first, even if this changes nothing. */
  write(path: string, bytes: Uint8Array | undefined): Promise<void>;
  isDeleted(path: string): boolean;
}

/** Path of a package → its new text in one index; `undefined` takes it out. */
export type IndexEdit = ReadonlyMap<string, string | undefined>;

/** The path of a package, and its text in an index. */
export type ListedEntry = readonly [path: string, text: string];

/** One kind of package, with its indices. Methods that read an index of another tool throw FOREIGN_INDEX. */
export interface PackageFormat {
  readonly name: FormatName;
  /** Matches the names of local files. */
  readonly extension: RegExp;
  /** Matches the paths that additions give packages. Its first group is the name, or the last part of it. */
  readonly packagePath: RegExp;
  /** Matches the paths that an adopted index may list. */
  readonly adoptedPath?: RegExp;
  /** Matches the paths of its indices. */
  readonly indexPath: RegExp;
  /** Returns `undefined` for an intact archive that is no package. Throws for a malformed one. */
  inspect(file: PackageFile, place: AptPlace): Promise<InspectedPackage | undefined>;
  /** Equal for the paths of one directory that clients take for the same package. Default: the path. */
  identityOf?(path: string): string;
  /** Negative if `a` is older, by the order of the format's clients. */
  compareVersions(a: string, b: string): number;
  describe(path: string, text: string): PackageFacts;
  /** For a path that {@link write} may generate: the file with which clients begin. */
  entryPointOf(path: string, view: RepositoryView): Promise<string | undefined>;
  /** The indices that may list a package, or that a generated file belongs to. */
  indicesOf(path: string, view: RepositoryView): Promise<readonly string[]>;
  /** All indices; with `names`, at least those that may list them. Some may be absent. */
  allIndices(view: RepositoryView, names?: ReadonlySet<string>): Promise<readonly string[]>;
  /** Returns the entries of an index; with `names`, at least those of these packages. */
  read(
    index: string,
    view: RepositoryView,
    names?: ReadonlySet<string>,
  ): Promise<Iterable<ListedEntry>>;
  /** Returns the edit that adds a publisher's entries to an index at a time. Default: those that it does not list. */
  merge?(
    listed: ReadonlyMap<string, string>,
    added: ReadonlyMap<string, string>,
    timeMs: number,
  ): IndexEdit;
  /** Its output depends only on its arguments, so that independent builders agree. */
  write(edits: ReadonlyMap<string, IndexEdit>, draft: RepositoryDraft): Promise<void>;
}

/** The longest control file, `package.json` or `METADATA`, bytes. */
export const metadataBytesMax: number = 4 * 1024 * 1024;

/** Throws BAD_PACKAGE unless the condition holds. */
export function demand(condition: unknown, fault: string): asserts condition {
  if (!condition) throw new CodedError("BAD_PACKAGE", fault);
}

/** Returns a field that matches a pattern. Throws BAD_PACKAGE. */
export function validField(name: string, value: unknown, pattern: RegExp): string {
  demand(typeof value === "string", `it has no ${name}`);
  demand(
    value.length <= 214 && pattern.test(value),
    `its ${name} is invalid: ${JSON.stringify(value.slice(0, 80))}`,
  );
  return value;
}

/** The error for an index that smalti did not write. */
export function foreignIndexError(path: string): CodedError {
  return new CodedError(
    "FOREIGN_INDEX",
    `${JSON.stringify(path)} belongs to an index that another tool wrote or changed; nothing was changed. Keep using that tool, or take over its output with: smalti repo adopt DIR TREE`,
  );
}

/** Applies an edit to entries that are sorted by a key; by default, by their paths. */
export function* applyEdit(
  entries: Iterable<ListedEntry>,
  edit: IndexEdit,
  keyOf: (entry: ListedEntry) => string = ([path]) => path,
): Generator<ListedEntry> {
  const added = [...edit]
    .flatMap(([path, text]) => (text === undefined ? [] : [[path, text] as const]))
    .sort((a, b) => (keyOf(a) < keyOf(b) ? 1 : -1));
  for (const entry of entries) {
    for (let next = added.at(-1); next && keyOf(next) < keyOf(entry); next = added.at(-1)) {
      added.pop();
      yield next;
    }
    if (!edit.has(entry[0])) yield entry;
  }
  yield* added.reverse();
}

/** Decodes UTF-8, or else Latin-1, which old packages have. A slice of the result keeps nothing else in memory. */
export function decodeLeniently(bytes: Buffer): string {
  return bytes.toString(isUtf8(bytes) ? "utf8" : "latin1");
}
