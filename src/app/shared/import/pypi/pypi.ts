import { hashAlgorithms } from "../download.ts";
import { ArchiveClient, type ExpectedContent } from "../http/archive-client.ts";
import { noteOmittedDependencies } from "../left-out.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Absence, RegistryPackage } from "../source.ts";
import {
  type Claim,
  cacheDownloads,
  contentMismatch,
  type ImportProgress,
  type Mismatch,
  missingAtSource,
  recordingFault,
  reportPackage,
  type Source,
  type UpdateContent,
  unexpectedPath,
} from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import { Staging } from "../staging.ts";
import { requiredProjects } from "./pypi-dependencies.ts";
import type { LockedProject } from "./pypi-lock.ts";
import { withLockedFiles, withLockedHashes } from "./pypi-lock.ts";
import { type Project, type ProjectFile, pageKinds, readPage, writePage } from "./pypi-page.ts";
import { isRelease, matches, normaliseName, versionOf } from "./pypi-version.ts";
import { matchesUpstream, type UpstreamPage } from "./pypi-witness.ts";

const pageBytesMax = 64 * 1024 * 1024;
const acceptedTypes = [
  "application/vnd.pypi.simple.v1+json",
  "application/vnd.pypi.simple.v1+html;q=0.2",
  "text/html;q=0.1",
];
/** Maximum length of a note that quotes an index, characters. */
const noteCharsMax = 1000;
/** Maximum bytes per file that a page may add to what an HTML index contains. */
const extraBytesPerFileMax = 1024;
/** Maximum number of versions that an error lists. */
const listedMax = 10;

/** Project name → versions; an empty set means all versions. */
export type Projects = ReadonlyMap<string, ReadonlySet<string>>;

/** Parses `name` and `name==version`, including such lines of a requirements file. */
export function parseProjectSpecs(specs: readonly string[]): Projects {
  const projects = new Map<string, Set<string>>();
  for (const spec of specs) {
    const [, name = "", version] =
      /^([A-Za-z0-9][\w.-]*?)(?: *\[[^\]]*\])?(?: *===? *([\w.!+-]+))?$/.exec(spec.trim()) ?? [];
    if (name === "")
      throw new SourceError(
        `${JSON.stringify(spec)} is not a project; expected NAME or NAME==VERSION`,
      );
    const versions = projects.get(normaliseName(name));
    const isAll = version === undefined || versions?.size === 0;
    projects.set(normaliseName(name), isAll ? new Set() : new Set([...(versions ?? []), version]));
  }
  return projects;
}

interface ImportContext {
  readonly web: ArchiveClient;
  readonly staging: Staging;
  readonly progress: ImportProgress;
  /** Whether a lock file or a repository relies on SHA-256, which a stronger hash in the index must not replace. */
  readonly needsSha256: boolean;
}

/** Some projects of a Python package index: pages below `simple/`, files below `files/`. */
export class PypiSource implements Source {
  readonly #guard: SourceSsrfGuard;
  readonly #url: string;
  readonly #projects: Projects;
  /** Bound: one lock file. */
  readonly #locked: readonly LockedProject[];

  /** `guard.url` is the URL of the simple API, as for pip's `--index-url`. */
  constructor(guard: SourceSsrfGuard, projects: Projects, locked: readonly LockedProject[] = []) {
    this.#locked = locked;
    this.#guard = guard;
    this.#url = guard.url.replace(/\/+$/, "");
    this.#projects = projects;
  }

  async fetch(work: string, progress: ImportProgress, published?: PublishedFiles): Promise<string> {
    if (this.#projects.size === 0)
      throw new SourceError(
        "no projects were selected; use --package NAME[==VERSION] …, or --lock requirements.txt",
      );
    const web = new ArchiveClient(this.#guard, progress);
    try {
      const staging = await Staging.open(work, published);
      const required = new Map<string, readonly string[] | undefined>();
      const needsSha256 = progress.isAdding === true || this.#locked.length > 0;
      await web.forEach(this.#projects, async ([name, versions]) => {
        const upstream = await this.#fetchProjectPage(web, name);
        const absences = upstream
          ? []
          : projectAbsences(`${this.#url} has no project ${name}`, versions);
        const selected =
          upstream && selectVersions(upstream, { name, versions, index: this.#url }, absences);
        const isGone =
          selected === undefined || (absences.length > 0 && selected.files.length === 0);
        const fetchLocked = async (project: Project): Promise<readonly string[]> =>
          fetchProject(
            { web, staging, progress, needsSha256 },
            name,
            withLockedFiles(name, project, { locked: this.#locked, absences }),
          );
        const files = isGone
          ? []
          : ((await fetchLocked(selected).catch(recordingFault(absences, progress))) ?? []);
        if (this.#locked.length === 0 && files.length > 0)
          required.set(name, await requiredProjects(staging, files));
        reportPackage(
          {
            kind: "pypi",
            name,
            page: upstream,
            files,
            absences: absences.map((one) => withLockedHashes(name, one, this.#locked)),
          },
          progress,
        );
      });
      noteDependencies(required, this.#projects, progress);
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  /** Fetches the page of a project, as JSON or, from older servers, as HTML. */
  async #fetchProjectPage(web: ArchiveClient, name: string): Promise<UpstreamPage | undefined> {
    const url = `${this.#url}/${name}/`;
    const document = await web.fetchDocument(url, pageBytesMax, {
      accept: acceptedTypes.join(", "),
    });
    if (document === undefined) return undefined;
    const kind = document.type.endsWith("json") ? "json" : "html";
    const text = new TextDecoder().decode(document.bytes);
    const project = readPage(kind, text, document.url);
    // Beside files, an HTML page may link to anything.
    const isListed = ({ filename }: { readonly filename: string }): boolean =>
      kind === "json" || isRelease(filename);
    const files = new Map(project.files.filter(isListed).map((file) => [file.filename, file]));
    return {
      ...project,
      kind,
      isIndexPage: kind === "json" || /pypi:repository-version|>\s*links for /i.test(text),
      files: [...files.values()],
      invalid: project.invalid.filter(isListed),
    };
  }

  async lookUp(name: string): Promise<RegistryPackage | undefined> {
    if (!/^[a-z0-9-]+$/.test(name)) return undefined;
    const web = new ArchiveClient(this.#guard);
    try {
      return { kind: "pypi", name, page: await this.#fetchProjectPage(web, name) };
    } finally {
      await web.close();
    }
  }

  async witness(claims: readonly Claim[], content: UpdateContent): Promise<readonly Mismatch[]> {
    const web = new ArchiveClient(this.#guard);
    const mismatches: Mismatch[] = [];
    const getPage = cacheDownloads((name) => this.#fetchProjectPage(web, name));
    try {
      await web.forEach(claims, async (claim) => {
        const [, kind, name = "", file = ""] =
          /^(simple|files)\/([a-z0-9-]+)\/([^/]+)$/.exec(claim.path) ?? [];
        if (kind === undefined || claim.leaf.kind !== "file" || claim.leaf.executable)
          return void mismatches.push(unexpectedPath(claim.path));
        const upstream = await getPage(name);
        if (upstream === undefined) return void mismatches.push(missingAtSource(claim.path));
        if (kind === "files")
          return void mismatches.push(
            ...(await web.witness([claim], () => upstreamUrl(upstream, file))),
          );
        const page = pageKinds.find((candidate) => file === `index.${candidate}`);
        if (page === undefined) return void mismatches.push(unexpectedPath(claim.path));
        const max = Buffer.byteLength(writePage(page, name, upstream)) + extraBytesMax(upstream);
        const text = Buffer.from(await content.bytes(claim.path, max)).toString();
        if (!matchesUpstream(page, { name, text }, upstream))
          mismatches.push(contentMismatch(claim.path));
      });
      return mismatches;
    } finally {
      await web.close();
    }
  }
}

function noteDependencies(
  required: ReadonlyMap<string, readonly string[] | undefined>,
  projects: Projects,
  { onNote }: ImportProgress,
): void {
  const lists = [...required.values()];
  if (lists.includes(undefined))
    onNote?.(
      "only the named projects are imported, without their dependencies; to get all that a project needs, use --lock",
    );
  else noteOmittedDependencies(new Set(lists.flatMap((names) => names ?? [])), projects, onNote);
}

/** Each requested version is absent too, although a repository may have kept others. */
const projectAbsences = (text: string, versions: ReadonlySet<string>): Absence[] => [
  { error: new SourceError(text) },
  ...Array.from(versions, (version) => ({
    version,
    error: new SourceError(`${text} (requested: ${version})`),
  })),
];

/** Bytes by which a page may exceed an HTML index: size, upload time and provenance of each file. */
function extraBytesMax({ kind, files }: UpstreamPage): number {
  return kind === "html" ? files.length * extraBytesPerFileMax : 0;
}

/** Reduces a page to the requested versions. Adds those that have no files to `absences`. */
function selectVersions(
  upstream: UpstreamPage,
  {
    name,
    versions,
    index,
  }: { readonly name: string; readonly versions: ReadonlySet<string>; readonly index: string },
  absences: Absence[],
): Project {
  // Indices withhold the files of a quarantined project, and so must we.
  if (upstream.status?.status === "quarantined") return { ...upstream, files: [], invalid: [] };
  if (upstream.files.length + upstream.invalid.length === 0) {
    const error = new SourceError(
      `${index}/${name}/ lists no files; the address must be the one for pip's --index-url, such as https://pypi.org/simple`,
    );
    if (upstream.isIndexPage !== true) throw error;
    absences.push({ error });
  }
  if (versions.size === 0) return upstream;
  const requested = [...versions];
  const isRequested = ({ filename }: { readonly filename: string }): boolean =>
    requested.some((version) => matches(versionOf(filename, name), version));
  const selected = {
    files: upstream.files.filter(isRequested),
    invalid: upstream.invalid.filter(isRequested),
  };
  const available = [...selected.files, ...selected.invalid].map(({ filename }) =>
    versionOf(filename, name),
  );
  const absent = requested.filter(
    (version) => !available.some((candidate) => matches(candidate, version)),
  );
  for (const version of absent) {
    const others = new Set(upstream.files.map(({ filename }) => versionOf(filename, name)));
    const last = [...others].slice(-listedMax).join(", ");
    const error = new SourceError(
      `${index} has no files of ${name}==${version}; it has, for example, ${last}`,
    );
    absences.push({ version, error });
  }
  const listedVersions = upstream.versions?.filter((candidate) =>
    requested.some((version) => matches(candidate, version)),
  );
  return { ...upstream, ...selected, versions: listedVersions };
}

async function fetchProject(
  context: ImportContext,
  name: string,
  selected: Project,
): Promise<readonly string[]> {
  const { onNote, onOmitted } = context.progress;
  const { status, invalid } = selected;
  if (status !== undefined && status.status !== "active")
    onNote?.(
      `${name} is ${status.status}: ${status.reason ?? "no reason given"}`.slice(0, noteCharsMax),
    );
  for (const { filename, why } of invalid) onOmitted?.(`files/${name}/${filename}`, why);
  const files: ProjectFile[] = [];
  for (const file of selected.files) {
    const fetched = await fetchFile(context, name, file);
    if (fetched !== undefined) files.push(fetched);
  }
  // A page with versions must also have all sizes (PEP 700).
  const versions = files.every(({ size }) => size !== undefined) ? selected.versions : undefined;
  for (const kind of pageKinds) {
    const page = writePage(kind, name, { ...selected, versions, files });
    await context.staging.writeText(`simple/${name}/index.${kind}`, page);
  }
  return files.map(({ filename }) => `files/${name}/${filename}`);
}

/** Fetches a file and its metadata. Returns its entry for our page, `undefined` if it does not exist. */
async function fetchFile(
  { web, staging, progress, needsSha256 }: ImportContext,
  name: string,
  file: ProjectFile,
): Promise<ProjectFile | undefined> {
  const path = `files/${name}/${file.filename}`;
  const { sha256 } = file.hashes;
  const hashes = needsSha256 && sha256 !== undefined ? { sha256 } : file.hashes;
  if (!(await web.download(file.url, { staging, path }, expectedContent(hashes, file.size)))) {
    progress.onOmitted?.(path, "the index lists it, but it does not exist");
    return undefined;
  }
  if (file.metadata === undefined) return file;
  const expected = expectedContent(file.metadata === true ? {} : file.metadata, undefined);
  const target = { staging, path: `${path}.metadata` };
  if (await web.download(`${file.url}.metadata`, target, expected)) return file;
  progress.onNote?.(`${file.url}.metadata does not exist; installers read the whole file instead`);
  return { ...file, metadata: undefined };
}

function expectedContent(hashes: ProjectFile["hashes"], size: number | undefined): ExpectedContent {
  const supported = hashAlgorithms.flatMap((name) =>
    name in hashes ? [[name, hashes[name]]] : [],
  );
  return { ...(size === undefined ? {} : { size }), ...Object.fromEntries(supported) };
}

function upstreamUrl({ files }: Project, name: string): string | undefined {
  const file = files.find(({ filename }) => name === filename || name === `${filename}.metadata`);
  if (file === undefined) return undefined;
  return name === file.filename ? file.url : `${file.url}.metadata`;
}
