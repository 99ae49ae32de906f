import { Parser } from "htmlparser2";
import * as v from "valibot";
import { limits } from "../../../../core/base/index.ts";
import { nameFault } from "../../../../core/mirror/index.ts";
import { SourceError } from "../source-error.ts";

/** Name of a hash function → digest in hexadecimal digits. */
type Hashes = Readonly<Record<string, string>>;

/** An index's entry for one file of a project (PEP 503, 592, 658, 691, 700, 714, 740). */
export interface ProjectFile {
  readonly filename: string;
  readonly url: string;
  readonly hashes: Hashes;
  readonly requiresPython: string | undefined;
  /** Withdrawn: installers use such a file only if the user pins its version. A string is the reason. */
  readonly yanked: true | string | undefined;
  /** Set if there is a metadata file, at the same URL with `.metadata` appended. */
  readonly metadata: true | Hashes | undefined;
  readonly size: number | undefined;
  readonly uploadTime: string | undefined;
  readonly provenance: string | undefined;
}

/** An entry of a page that cannot be a file of a tree, and why. */
interface InvalidEntry {
  readonly filename: string;
  readonly why: string;
}

/** A page of a project, read from HTML or JSON. */
export interface Project {
  /** Whether the whole project is archived, quarantined or deprecated (PEP 792). */
  readonly status: { readonly status: string; readonly reason?: string | undefined } | undefined;
  readonly versions: readonly string[] | undefined;
  readonly files: readonly ProjectFile[];
  readonly invalid: readonly InvalidEntry[];
}

/** Both forms of a page, as named by their files. */
export const pageKinds = ["json", "html"] as const;
export type PageKind = (typeof pageKinds)[number];

/** Parses the page at `url`. Throws {@link SourceError} if it is not a page of a package index. */
export function readPage(kind: PageKind, text: string, url: string): Project {
  return kind === "json" ? readJson(text, url) : readHtml(text, url);
}

/** Writes the page of a project whose files are in this tree. It round-trips through {@link readPage}. */
export function writePage(kind: PageKind, name: string, project: Project): string {
  const files = [...project.files].sort((a, b) => (a.filename < b.filename ? -1 : 1));
  return kind === "json"
    ? jsonPage(name, { ...project, files })
    : htmlPage(name, { ...project, files });
}

/** Link to a file of this tree, relative so that it works on every server. */
const relativeLink = (name: string, filename: string): string =>
  `../../files/${name}/${encodeURIComponent(filename)}`;

const hashes = v.record(v.string(), v.string());
const text = v.fallback(v.optional(v.string()), undefined);
const statusSchema = v.fallback(
  v.optional(v.object({ status: v.string(), reason: text })),
  undefined,
);
const jsonFile = v.object({
  filename: v.string(),
  url: v.string(),
  hashes,
  "requires-python": v.nullish(v.string()),
  yanked: v.optional(v.unknown()),
  "core-metadata": v.nullish(v.union([v.boolean(), hashes])),
  "dist-info-metadata": v.nullish(v.union([v.boolean(), hashes])),
  size: v.fallback(v.optional(v.pipe(v.number(), v.safeInteger(), v.minValue(0))), undefined),
  "upload-time": v.fallback(
    v.optional(v.pipe(v.string(), v.regex(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,6})?Z$/))),
    undefined,
  ),
  provenance: text,
});
const jsonProject = v.object({
  meta: v.optional(v.object({ "api-version": v.optional(v.string()) })),
  files: v.array(v.unknown()),
  versions: v.fallback(v.optional(v.array(v.string())), undefined),
  "project-status": statusSchema,
});

function readJson(page: string, url: string): Project {
  let value: unknown;
  try {
    value = JSON.parse(page);
  } catch {
    throw new SourceError(`${url} is not JSON`);
  }
  const parsed = v.safeParse(jsonProject, value);
  if (!parsed.success)
    throw new SourceError(
      `${url} is not a project page of a package index: ${parsed.issues[0].message}`,
    );
  const { meta, files, versions, "project-status": status } = parsed.output;
  checkVersion(meta?.["api-version"], url);
  const entries = files.map((file) => readFile(file, url));
  return { status, versions, ...partition(entries) };
}

function readFile(value: unknown, page: string): ProjectFile | InvalidEntry {
  const parsed = v.safeParse(jsonFile, value);
  if (!parsed.success) {
    const named = v.safeParse(v.object({ filename: v.string() }), value);
    const filename = named.success ? named.output.filename : "?";
    return invalidEntry(filename, `its entry in ${page} is malformed: ${parsed.issues[0].message}`);
  }
  const file = parsed.output;
  return validateFile(page, {
    filename: file.filename,
    url: file.url,
    hashes: file.hashes,
    requiresPython: file["requires-python"] || undefined,
    yanked: typeof file.yanked === "string" ? file.yanked || undefined : !!file.yanked || undefined,
    metadata: file["core-metadata"] ?? file["dist-info-metadata"] ?? undefined,
    size: file.size,
    uploadTime: file["upload-time"],
    provenance: file.provenance,
  });
}

/** Makes the URL of a file absolute. If the file cannot be imported, returns the reason. */
function validateFile(
  base: string,
  file: Omit<ProjectFile, "metadata"> & { readonly metadata: boolean | Hashes | undefined },
): ProjectFile | InvalidEntry {
  const fault = nameFault(file.filename);
  if (fault !== undefined) return invalidEntry(file.filename, fault);
  const url = URL.canParse(file.url, base) ? new URL(file.url, base) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol))
    return invalidEntry(file.filename, "the index gives no HTTP address for it");
  // `.metadata` is appended to it.
  url.hash = "";
  return { ...file, url: url.href, metadata: file.metadata || undefined };
}

/** Truncates the name, because messages show it and an invalid entry may have any length. */
const invalidEntry = (filename: string, why: string): InvalidEntry => ({
  filename: filename.slice(0, limits.nameBytesMax),
  why,
});

function partition(
  entries: readonly (ProjectFile | InvalidEntry)[],
): Pick<Project, "files" | "invalid"> {
  return {
    files: entries.filter((entry) => "url" in entry),
    invalid: entries.filter((entry) => "why" in entry),
  };
}

/** Refuses a page whose major version is unknown, as PEP 629 demands. */
function checkVersion(version: string | undefined, url: string): void {
  if (version !== undefined && !/^1(\.|$)/.test(version))
    throw new SourceError(
      `${url} has version ${version} of the package index API; smalti reads version 1`,
    );
}

/** The hash functions with which installers check a link, in our order of preference. */
const linkHashes = ["sha256", "sha512", "sha384", "sha224", "sha1", "md5"] as const;

type Attributes = Readonly<Record<string, string>>;

function readHtml(page: string, url: string): Project {
  const links: Attributes[] = [];
  const meta = new Map<string, string>();
  let base: string | undefined;
  const parser = new Parser({
    onopentag: (tag, attributes: Attributes) => {
      const { href, name, content } = attributes;
      if (tag === "base" && href !== undefined) base ??= href;
      if (tag === "meta" && name !== undefined) meta.set(name, content ?? "");
      if (tag === "a" && href !== undefined) links.push(attributes);
    },
  });
  parser.end(page);
  checkVersion(meta.get("pypi:repository-version"), url);
  const from = base !== undefined && URL.canParse(base, url) ? new URL(base, url).href : url;
  const status = meta.get("pypi:project-status");
  const reason = meta.get("pypi:project-status-reason");
  return {
    status: status === undefined ? undefined : { status, reason },
    versions: undefined,
    ...partition(links.flatMap((link) => readLink(link, from))),
  };
}

function readLink(link: Attributes, base: string): readonly (ProjectFile | InvalidEntry)[] {
  const { href = "" } = link;
  if (!URL.canParse(href, base)) return [];
  const { hash, href: url, pathname } = new URL(href, base);
  const last = pathname.replace(/^.*\//, "");
  const filename = tryDecode(last);
  if (filename === undefined) return [invalidEntry(last, "the name is not UTF-8")];
  const [, algorithm = "", digest = ""] =
    /[#&](sha256|sha512|sha384|sha224|sha1|md5)=([0-9a-f]+)/i.exec(hash) ?? [];
  const file = {
    filename,
    url: url.replace(/#.*/, ""),
    hashes: digest === "" ? {} : { [algorithm.toLowerCase()]: digest },
    requiresPython: link["data-requires-python"] || undefined,
    yanked: link["data-yanked"] === "" ? (true as const) : link["data-yanked"],
    metadata: parseMetadataAttribute(link["data-core-metadata"] ?? link["data-dist-info-metadata"]),
    size: undefined,
    uploadTime: undefined,
    provenance: link["data-provenance"],
  };
  return [validateFile(base, file)];
}

function parseMetadataAttribute(attribute: string | undefined): boolean | Hashes {
  const [, algorithm, digest] = /^(\w+)=([0-9a-f]+)$/i.exec(attribute ?? "") ?? [];
  if (algorithm !== undefined && digest !== undefined) return { [algorithm]: digest };
  return attribute !== undefined && attribute !== "false";
}

function tryDecode(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment);
  } catch {
    return undefined;
  }
}

/** There is no timestamp, and keys and files are in a fixed order, so that the same content gives the same page. */
function jsonPage(name: string, { status, versions, files }: Project): string {
  const listed = files.map((file) => ({
    filename: file.filename,
    url: relativeLink(name, file.filename),
    hashes: Object.fromEntries(Object.entries(file.hashes).sort()),
    "requires-python": file.requiresPython,
    yanked: file.yanked,
    "core-metadata": file.metadata,
    size: file.size,
    "upload-time": file.uploadTime,
    provenance: file.provenance,
  }));
  const version = status !== undefined ? "1.4" : versions !== undefined ? "1.1" : "1.0";
  const page = { meta: { "api-version": version }, name, files: listed };
  return `${JSON.stringify({ ...page, versions, "project-status": status }, null, 1)}\n`;
}

function htmlPage(name: string, { status, files }: Project): string {
  const rows = files.map((file) => {
    const algorithm = linkHashes.find((candidate) => file.hashes[candidate] !== undefined);
    const hash = algorithm === undefined ? "" : `#${algorithm}=${file.hashes[algorithm]}`;
    const { yanked, metadata } = file;
    const attributes = [
      attribute("href", relativeLink(name, file.filename) + hash),
      attribute("data-requires-python", file.requiresPython),
      attribute("data-yanked", yanked === true ? "" : yanked),
      attribute("data-core-metadata", metadata && metadataText(metadata)),
      attribute("data-provenance", file.provenance),
    ];
    return `<a${attributes.join("")}>${escapeHtml(file.filename)}</a><br>`;
  });
  return `<!DOCTYPE html>\n${statusTags(status)}<title>${escapeHtml(name)}</title>\n${rows.join("\n")}\n`;
}

function statusTags(status: Project["status"]): string {
  if (status === undefined) return "";
  const tags = [
    ["repository-version", "1.4"],
    ["project-status", status.status],
    ["project-status-reason", status.reason],
  ] as const;
  return tags
    .filter(([, content]) => content !== undefined)
    .map(([name, content]) => `<meta name="pypi:${name}"${attribute("content", content)}>\n`)
    .join("");
}

function metadataText(metadata: true | Hashes): string {
  const digest = metadata === true ? undefined : metadata["sha256"];
  return digest === undefined ? "true" : `sha256=${digest}`;
}

const attribute = (name: string, value: string | undefined): string =>
  value === undefined ? "" : ` ${name}="${escapeHtml(value)}"`;

const escapeHtml = (raw: string): string =>
  raw.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
