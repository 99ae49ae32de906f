import { SourceError } from "../source-error.ts";
import { type PageKind, type Project, type ProjectFile, readPage, writePage } from "./pypi-page.ts";

/** A page as the upstream index serves it. */
export interface UpstreamPage extends Project {
  readonly kind: PageKind;
  /** Whether it says what it is. Another page without files may be a notice of maintenance. */
  readonly isIndexPage?: boolean;
}

/**
 * Whether a published page contains only what the index contains. It must be exactly what {@link writePage} writes, so
 * that installers cannot read anything in it that this check did not.
 */
export function matchesUpstream(
  kind: PageKind,
  { name, text }: { readonly name: string; readonly text: string },
  upstream: UpstreamPage,
): boolean {
  const page = tryReadPage(kind, text);
  if (page === undefined || writePage(kind, name, page) !== text) return false;
  const upstreamFiles = new Map(upstream.files.map((file) => [file.filename, file]));
  const allFilesAgree = (view: (file: ProjectFile) => ProjectFile): boolean =>
    page.files.every((claimed) => {
      const file = upstreamFiles.get(claimed.filename);
      return file !== undefined && fileAgrees(claimed, view(file), upstream.kind);
    });
  return (
    isSameStatus(page.status, upstream.status) &&
    (page.versions ?? []).every(
      (version) => upstream.kind === "html" || upstream.versions?.includes(version),
    ) &&
    (allFilesAgree((file) => file) ||
      (upstream.kind === "html" && allFilesAgree(asReadByRelease02)))
  );
}

/** Reads a page of a tree. Returns `undefined` if it is malformed. */
export function tryReadPage(kind: PageKind, text: string): Project | undefined {
  try {
    return readPage(kind, text, "http://here/simple/name/");
  } catch (error) {
    if (error instanceof SourceError) return undefined;
    throw error;
  }
}

/** A page may leave the status out, as those of smalti 0.2 do. */
function isSameStatus(claimed: Project["status"], actual: Project["status"]): boolean {
  return (
    claimed === undefined || (claimed.status === actual?.status && claimed.reason === actual.reason)
  );
}

/** What smalti 0.2 reads in an HTML page. Its importers publish such pages. Dropping a yank is not accepted. */
const asReadByRelease02 = (file: ProjectFile): ProjectFile => ({
  ...file,
  requiresPython: undefined,
  metadata: undefined,
});

/**
 * Whether a page's entry for a file agrees with the index. It may omit only what does not affect the choice of a
 * version. It may add only what an HTML index cannot express, because the importer may have read a JSON one.
 */
export function fileAgrees(claimed: ProjectFile, actual: ProjectFile, kind: PageKind): boolean {
  const isSameOrAbsent = (key: "size" | "uploadTime" | "provenance"): boolean =>
    claimed[key] === undefined ||
    claimed[key] === actual[key] ||
    (kind === "html" && actual[key] === undefined);
  return (
    claimed.requiresPython === actual.requiresPython &&
    claimed.yanked === actual.yanked &&
    claimed.hashes["sha256"] === actual.hashes["sha256"] &&
    isSubset(claimed.hashes, actual.hashes) &&
    isSameOrAbsent("size") &&
    isSameOrAbsent("uploadTime") &&
    isSameOrAbsent("provenance") &&
    metadataAgrees(claimed.metadata, actual.metadata)
  );
}

function metadataAgrees(
  claimed: ProjectFile["metadata"],
  actual: ProjectFile["metadata"],
): boolean {
  if (claimed === undefined) return true;
  if (actual === undefined) return false;
  return claimed === true || isSubset(claimed, actual === true ? {} : actual);
}

const isSubset = (subset: ProjectFile["hashes"], whole: ProjectFile["hashes"]): boolean =>
  Object.entries(subset).every(([name, digest]) => whole[name] === digest);
