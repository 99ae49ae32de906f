import { SourceError } from "../source.ts";
import { type PageKind, type Project, type ProjectFile, readPage, writePage } from "./pypi-page.ts";

/** A page as the index has it. */
export interface Indexed extends Project {
  readonly kind: PageKind;
}

/**
 * Whether a published page says only what the index says. It must be written as {@link writePage} does, so that
 * installers read nothing in it that we did not.
 */
export function isHonestPage(
  kind: PageKind,
  { name, text }: { readonly name: string; readonly text: string },
  upstream: Indexed,
): boolean {
  const page = pageIn(kind, text);
  if (page === undefined || writePage(kind, name, page) !== text) return false;
  const known = new Map(upstream.files.map((file) => [file.filename, file]));
  const isTrue = (form: (file: ProjectFile) => ProjectFile): boolean =>
    page.files.every((said) => {
      const file = known.get(said.filename);
      return file !== undefined && agrees(said, form(file), upstream.kind);
    });
  return (
    isSameStatus(page.status, upstream.status) &&
    (page.versions ?? []).every(
      (version) => upstream.kind === "html" || upstream.versions?.includes(version),
    ) &&
    (isTrue((file) => file) || (upstream.kind === "html" && isTrue(bare)))
  );
}

function pageIn(kind: PageKind, text: string): Project | undefined {
  try {
    return readPage(kind, text, "http://here/simple/name/");
  } catch (error) {
    if (error instanceof SourceError) return undefined;
    throw error;
  }
}

/** A page may leave the status out, as those of smalti 0.2 do. */
function isSameStatus(said: Project["status"], known: Project["status"]): boolean {
  return said === undefined || (said.status === known?.status && said.reason === known.reason);
}

/** What smalti 0.2 reads in an HTML page. Its importers publish such pages. */
const bare = (file: ProjectFile): ProjectFile => ({
  ...file,
  requiresPython: undefined,
  yanked: undefined,
  metadata: undefined,
});

/**
 * Whether a page says about a file what the index says. It may leave out only what changes no choice of a version, and add
 * only what an HTML index cannot say: the importer may have read a JSON one.
 */
function agrees(said: ProjectFile, known: ProjectFile, kind: PageKind): boolean {
  const isSameOrAbsent = (key: "size" | "uploadTime" | "provenance"): boolean =>
    said[key] === undefined ||
    said[key] === known[key] ||
    (kind === "html" && known[key] === undefined);
  return (
    said.requiresPython === known.requiresPython &&
    said.yanked === known.yanked &&
    said.hashes["sha256"] === known.hashes["sha256"] &&
    isPart(said.hashes, known.hashes) &&
    isSameOrAbsent("size") &&
    isSameOrAbsent("uploadTime") &&
    isSameOrAbsent("provenance") &&
    isMetadataOf(said.metadata, known.metadata)
  );
}

function isMetadataOf(said: ProjectFile["metadata"], known: ProjectFile["metadata"]): boolean {
  if (said === undefined) return true;
  if (known === undefined) return false;
  return said === true || isPart(said, known === true ? {} : known);
}

const isPart = (some: ProjectFile["hashes"], whole: ProjectFile["hashes"]): boolean =>
  Object.entries(some).every(([name, digest]) => whole[name] === digest);
