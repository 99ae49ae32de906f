import { algorithms } from "../download.ts";
import { atOnceMax, type Expected, Web } from "../http/web.ts";
import type { Reach } from "../reach.ts";
import {
  type Claim,
  differs,
  foreign,
  type Mismatch,
  missing,
  type Progress,
  parallel,
  remembered,
  type Source,
  SourceError,
  type UpdateContent,
} from "../source.ts";
import { Staging } from "../staging.ts";
import { type Project, type ProjectFile, pageKinds, readPage, writePage } from "./pypi-page.ts";
import { isRelease, matches, versionOf } from "./pypi-version.ts";
import { type Indexed, isHonestPage } from "./pypi-witness.ts";

const pageBytesMax = 64 * 1024 * 1024;
const types = [
  "application/vnd.pypi.simple.v1+json",
  "application/vnd.pypi.simple.v1+html;q=0.2",
  "text/html;q=0.1",
];
/** Characters of a note that quotes an index. */
const noteMax = 1000;
/** Longest text about a file that an HTML index does not have. */
const sayingBytesMax = 1024;
/** Versions that an error names. */
const namedMax = 10;

/** Project name → versions; an empty set means all versions. */
export type Projects = ReadonlyMap<string, ReadonlySet<string>>;

/** Normalises a name as in PEP 503. */
const normal = (name: string): string => name.toLowerCase().replace(/[-_.]+/g, "-");

/** Parses `name` and `name==version`, including such lines of a requirements file. */
export function projectsOf(specs: readonly string[]): Projects {
  const projects = new Map<string, Set<string>>();
  for (const spec of specs) {
    const [, name = "", version] =
      /^([A-Za-z0-9][\w.-]*?)(?: *\[[^\]]*\])?(?: *===? *([\w.!+-]+))?$/.exec(spec.trim()) ?? [];
    if (name === "")
      throw new SourceError(
        `${JSON.stringify(spec)} is not a project; expected NAME or NAME==VERSION`,
      );
    const versions = projects.get(normal(name));
    const isAll = version === undefined || versions?.size === 0;
    projects.set(normal(name), isAll ? new Set() : new Set([...(versions ?? []), version]));
  }
  return projects;
}

interface Into {
  readonly web: Web;
  readonly staging: Staging;
  readonly progress: Progress;
}

/** Some projects of a Python package index: pages below `simple/`, files below `files/`. */
export class PypiSource implements Source {
  readonly #reach: Reach;
  readonly #url: string;
  readonly #projects: Projects;

  /** `url` is the address of the simple API, as for pip's `--index-url`. */
  constructor(reach: Reach, projects: Projects) {
    this.#reach = reach;
    this.#url = reach.url.replace(/\/+$/, "");
    this.#projects = projects;
  }

  async bring(work: string, progress: Progress): Promise<string> {
    if (this.#projects.size === 0)
      throw new SourceError("name projects: --package NAME[==VERSION] …");
    const web = new Web(this.#reach, progress);
    try {
      const staging = await Staging.open(work);
      await parallel(this.#projects, atOnceMax, async ([name, versions]) => {
        const all = await this.#project(web, name);
        if (all === undefined) throw new SourceError(`${this.#url} has no project ${name}`);
        const chosen = chosenOf(all, { name, versions, index: this.#url });
        await bringProject({ web, staging, progress }, name, chosen);
      });
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  /** Fetches the page of a project, as JSON or, from older servers, as HTML. */
  async #project(web: Web, name: string): Promise<Indexed | undefined> {
    const url = `${this.#url}/${name}/`;
    const found = await web.document(url, pageBytesMax, { accept: types.join(", ") });
    if (found === undefined) return undefined;
    const kind = found.type.endsWith("json") ? "json" : "html";
    const project = readPage(kind, new TextDecoder().decode(found.bytes), found.url);
    // Beside files, an HTML page may link to anything.
    const isListed = ({ filename }: { readonly filename: string }): boolean =>
      kind === "json" || isRelease(filename);
    const files = new Map(project.files.filter(isListed).map((file) => [file.filename, file]));
    return { ...project, kind, files: [...files.values()], odd: project.odd.filter(isListed) };
  }

  async witness(claims: readonly Claim[], seen: UpdateContent): Promise<readonly Mismatch[]> {
    const web = new Web(this.#reach);
    const doubts: Mismatch[] = [];
    const known = remembered((name) => this.#project(web, name));
    try {
      await parallel(claims, atOnceMax, async (claim) => {
        const [, kind, name = "", file = ""] =
          /^(simple|files)\/([a-z0-9-]+)\/([^/]+)$/.exec(claim.path) ?? [];
        if (kind === undefined || claim.leaf.kind !== "file" || claim.leaf.executable)
          return void doubts.push(foreign(claim.path));
        const upstream = await known(name);
        if (upstream === undefined) return void doubts.push(missing(claim.path));
        if (kind === "files")
          return void doubts.push(...(await web.witness([claim], () => addressOf(upstream, file))));
        const page = pageKinds.find((one) => file === `index.${one}`);
        if (page === undefined) return void doubts.push(foreign(claim.path));
        const max = Buffer.byteLength(writePage(page, name, upstream)) + moreOf(upstream);
        const text = Buffer.from(await seen.bytes(claim.path, max)).toString();
        if (!isHonestPage(page, { name, text }, upstream)) doubts.push(differs(claim.path));
      });
      return doubts;
    } finally {
      await web.close();
    }
  }
}

/** Bytes by which a page may say more than an HTML index: size, time and provenance of each file. */
function moreOf({ kind, files }: Indexed): number {
  return kind === "html" ? files.length * sayingBytesMax : 0;
}

/** Reduces a page to the chosen versions. Throws {@link SourceError} if there is nothing of what was asked for. */
function chosenOf(
  all: Project,
  {
    name,
    versions,
    index,
  }: { readonly name: string; readonly versions: ReadonlySet<string>; readonly index: string },
): Project {
  // Indices withhold the files of a quarantined project, and so must we.
  if (all.status?.status === "quarantined") return all;
  if (all.files.length + all.odd.length === 0)
    throw new SourceError(
      `${index}/${name}/ lists no files; the address must be the one for pip's --index-url, such as https://pypi.org/simple`,
    );
  if (versions.size === 0) return all;
  const wanted = [...versions];
  const isOf = ({ filename }: { readonly filename: string }): boolean =>
    wanted.some((version) => matches(versionOf(filename, name), version));
  const chosen = { files: all.files.filter(isOf), odd: all.odd.filter(isOf) };
  const found = [...chosen.files, ...chosen.odd].map(({ filename }) => versionOf(filename, name));
  const absent = wanted.find((version) => !found.some((one) => matches(one, version)));
  if (absent !== undefined) {
    const others = new Set(all.files.map(({ filename }) => versionOf(filename, name)));
    const last = [...others].slice(-namedMax).join(", ");
    throw new SourceError(
      `${index} has no files of ${name}==${absent}; it has, for example, ${last}`,
    );
  }
  const said = all.versions?.filter((one) => wanted.some((version) => matches(one, version)));
  return { ...all, ...chosen, versions: said };
}

async function bringProject(into: Into, name: string, chosen: Project): Promise<void> {
  const { onNote, onOmitted } = into.progress;
  const { status, odd } = chosen;
  if (status !== undefined && status.status !== "active")
    onNote?.(
      `${name} is ${status.status}: ${status.reason ?? "no reason given"}`.slice(0, noteMax),
    );
  for (const { filename, why } of odd) onOmitted?.(`files/${name}/${filename}`, why);
  const files: ProjectFile[] = [];
  for (const file of chosen.files) {
    const brought = await bringFile(into, name, file);
    if (brought !== undefined) files.push(brought);
  }
  // A page with versions must also have all sizes (PEP 700).
  const versions = files.every(({ size }) => size !== undefined) ? chosen.versions : undefined;
  for (const kind of pageKinds) {
    const page = writePage(kind, name, { ...chosen, versions, files });
    await into.staging.placeText(`simple/${name}/index.${kind}`, page);
  }
}

/** Fetches a file and its metadata. Returns what our page says about it, `undefined` if it does not exist. */
async function bringFile(
  { web, staging, progress }: Into,
  name: string,
  file: ProjectFile,
): Promise<ProjectFile | undefined> {
  const path = `files/${name}/${file.filename}`;
  if (!(await web.keep(file.url, { staging, path }, expectedOf(file.hashes, file.size)))) {
    progress.onOmitted?.(path, "the index lists it, but it does not exist");
    return undefined;
  }
  if (file.metadata === undefined) return file;
  const expected = expectedOf(file.metadata === true ? {} : file.metadata, undefined);
  const place = { staging, path: `${path}.metadata` };
  if (await web.keep(`${file.url}.metadata`, place, expected)) return file;
  progress.onNote?.(`${file.url}.metadata does not exist; installers read the whole file instead`);
  return { ...file, metadata: undefined };
}

function expectedOf(hashes: ProjectFile["hashes"], size: number | undefined): Expected {
  const known = algorithms.flatMap((name) => (name in hashes ? [[name, hashes[name]]] : []));
  return { ...(size === undefined ? {} : { size }), ...Object.fromEntries(known) };
}

function addressOf({ files }: Project, name: string): string | undefined {
  const file = files.find(({ filename }) => name === filename || name === `${filename}.metadata`);
  if (file === undefined) return undefined;
  return name === file.filename ? file.url : `${file.url}.metadata`;
}
