import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import ssri from "ssri";
import { ArchiveClient } from "../http/archive-client.ts";
import { formatNames, noteOmittedDependencies } from "../left-out.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Absence, FetchedPackage, RegistryPackage } from "../source.ts";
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
import { OtherBytesError, SourceError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import { Staging } from "../staging.ts";
import type { Selection } from "./npm-lock.ts";
import {
  integrityOf,
  isSubsetOfPackument,
  type Packument,
  readPackument,
  selectVersions,
  tarballName,
  tarballUrl,
} from "./npm-packument.ts";
import { OtherOrigins } from "./other-origins.ts";
import type { PackageRequest } from "./package-request.ts";

export { readLock } from "./npm-lock.ts";

const packumentBytesMax = 256 * 1024 * 1024;
/** Maximum length of a version, as in semver. A reduced packument may name another one as the latest. */
const versionBytesMax = 256;
/** Maximum number of names that a message lists. */
const listedMax = 10;

/** Parses `name`, `name@version`, `name@tag` and `@scope/name@version`. */
export function parsePackageSpecs(specs: readonly string[]): Selection {
  const selection = new Map<string, readonly PackageRequest[]>();
  for (const spec of specs) {
    const [, name = "", version] = /^(@?[^@]+)(?:@([^/:]+))?$/.exec(spec.trim()) ?? [];
    if (!isPackageName(name))
      throw new SourceError(
        `${JSON.stringify(spec)} is not a package; expected NAME or NAME@VERSION`,
      );
    const versions = selection.get(name);
    const isAll = version === undefined || versions?.length === 0;
    selection.set(name, isAll ? [] : [...(versions ?? []), { version }]);
  }
  return selection;
}

function isPackageName(name: string): boolean {
  return /^(@[a-z0-9~_-][\w.~-]*\/)?[\w~-][\w.~-]*$/i.test(name);
}

interface ImportContext {
  readonly web: ArchiveClient;
  readonly staging: Staging;
  readonly progress: ImportProgress;
  /** The dependencies of the versions that no lock file has chosen. */
  readonly needed: Set<string>;
}

/** Some packages of an npm registry: packuments at `NAME/index.json`, tarballs at `NAME/-/FILE.tgz`. */
export class NpmSource implements Source {
  readonly #guard: SourceSsrfGuard;
  readonly #url: string;
  readonly #selection: Selection;
  /** The URL under which the importer knows the same registry. */
  readonly #importerUrl: string;

  constructor(guard: SourceSsrfGuard, selection: Selection, importerUrl = guard.url) {
    this.#guard = guard;
    this.#importerUrl = importerUrl.replace(/\/+$/, "");
    this.#url = guard.url.replace(/\/+$/, "");
    this.#selection = selection;
  }

  async fetch(work: string, progress: ImportProgress, published?: PublishedFiles): Promise<string> {
    const selection = selectFromRegistry(this.#selection, progress);
    if (selection.size === 0)
      throw new SourceError(
        "no packages from the registry were selected; use --package NAME[@VERSION] …, or --lock package-lock.json",
      );
    const web = new ArchiveClient(this.#guard, progress);
    try {
      const [staging, needed] = [await Staging.open(work, published), new Set<string>()];
      const origins = new OtherOrigins(this.#url, progress);
      await web.forEach(selection, async ([name, requests]) => {
        const upstream = await this.#fetchPackument(web, name);
        const isLeftOut = origins.leavesOut(name, requests, { isServed: upstream !== undefined });
        if (isLeftOut && progress.isAdding !== true) return;
        const fetched =
          upstream === undefined
            ? {
                files: [],
                absences: packageAbsences(`${this.#url} has no package ${name}`, requests),
              }
            : await fetchPackage({ web, staging, progress, needed }, { name, upstream, requests });
        reportPackage({ kind: "npm", name, packument: upstream, isLeftOut, ...fetched }, progress);
      });
      origins.refuseOutage(selection.size);
      noteOmittedDependencies(needed, selection, progress.onNote);
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  async #fetchPackument(web: ArchiveClient, name: string): Promise<Packument | undefined> {
    const url = `${this.#url}/${name.replace("/", "%2f")}`;
    const document = await web.fetchDocument(url, packumentBytesMax, {
      accept: "application/json",
    });
    return document && readPackument(new TextDecoder().decode(document.bytes), url);
  }

  /** Mirrors of a registry point to their own tarballs. Rewrites the URLs to those of the importer's registry. */
  #withImporterUrls(upstream: Packument): Packument {
    const versions = Object.entries(upstream.versions).map(([version, manifest]) => {
      const { tarball } = manifest.dist;
      const isOwn = tarball.startsWith(`${this.#url}/`);
      const url = isOwn ? this.#importerUrl + tarball.slice(this.#url.length) : tarball;
      return [version, { ...manifest, dist: { ...manifest.dist, tarball: url } }];
    });
    return { ...upstream, versions: Object.fromEntries(versions) };
  }

  async lookUp(name: string): Promise<RegistryPackage | undefined> {
    if (!isPackageName(name)) return undefined;
    const web = new ArchiveClient(this.#guard);
    try {
      return { kind: "npm", name, packument: await this.#fetchPackument(web, name) };
    } finally {
      await web.close();
    }
  }

  async witness(claims: readonly Claim[], content: UpdateContent): Promise<readonly Mismatch[]> {
    const web = new ArchiveClient(this.#guard);
    const mismatches: Mismatch[] = [];
    const getPackument = cacheDownloads((name) => this.#fetchPackument(web, name));
    try {
      await web.forEach(claims, async (claim) => {
        const [, name = "", rest = ""] = /^(.+?)\/(index\.json|-\/[^/]+)$/.exec(claim.path) ?? [];
        if (claim.leaf.kind !== "file" || claim.leaf.executable || !isPackageName(name))
          return void mismatches.push(unexpectedPath(claim.path));
        const upstream = await getPackument(name);
        if (upstream === undefined) return void mismatches.push(missingAtSource(claim.path));
        if (rest === "index.json") {
          const text = Buffer.from(
            await content.bytes(claim.path, publishedBytesMax(upstream)),
          ).toString();
          if (
            !isSubsetOfPackument(text, upstream) &&
            !isSubsetOfPackument(text, this.#withImporterUrls(upstream))
          )
            mismatches.push(contentMismatch(claim.path));
          return;
        }
        const url = tarballUrl(upstream, rest.slice("-/".length));
        mismatches.push(...(await web.witness([claim], () => url)));
      });
      return mismatches;
    } finally {
      await web.close();
    }
  }
}

/** Length of the longest packument that an importer may publish. */
function publishedBytesMax(upstream: Packument): number {
  const whole = selectVersions(upstream, new Set(Object.keys(upstream.versions)));
  return Buffer.byteLength(JSON.stringify(whole)) + versionBytesMax;
}

/** Package name → versions with the hashes that a lock file gives. */
type RegistrySelection = ReadonlyMap<string, readonly Version[]>;
type Version = Extract<PackageRequest, { readonly version: string }>;

/** Stands for all versions. The hashes of a lock file apply to those too. */
const allVersions: Version = { version: "" };

/** Merges the requests for the same package. */
function mergeRequests(selection: Selection): ReadonlyMap<string, readonly PackageRequest[]> {
  const merged = new Map<string, PackageRequest[]>();
  for (const [name, requests] of selection)
    merged.getOrInsert(name, []).push(...(requests.length === 0 ? [allVersions] : requests));
  return merged;
}

/** Omits what a lock file installs from outside the registry, and reports it. */
function selectFromRegistry(selection: Selection, { onNote }: ImportProgress): RegistrySelection {
  const selected = new Map<string, readonly Version[]>();
  const external: string[] = [];
  for (const [name, requests] of mergeRequests(selection)) {
    const versions = requests.filter((request) => "version" in request);
    if (versions.length > 0) selected.set(name, versions);
    const others = requests.filter((request) => "elsewhere" in request);
    external.push(...others.map((request) => `${name} (${request.elsewhere})`));
  }
  if (external.length > 0)
    onNote?.(`left out, since they do not come from the registry: ${formatNames(external)}`);
  return selected;
}

interface PackageSelection {
  readonly name: string;
  readonly upstream: Packument;
  /** Versions, tags or {@link allVersions}. */
  readonly requests: readonly Version[];
}

async function fetchPackage(
  context: ImportContext,
  { name, upstream, requests }: PackageSelection,
): Promise<Pick<FetchedPackage, "files" | "absences">> {
  const fetched = new Map<string, string>();
  const absences: Absence[] = [];
  for (const [version, locked] of resolveVersions({ name, upstream, requests }, absences)) {
    const manifest = upstream.versions[version];
    if (manifest === undefined) continue;
    const path = `${name}/-/${tarballName(upstream.name, version, manifest.dist.tarball)}`;
    const hashes = [integrityOf(manifest), ...locked].filter((hash) => hash !== undefined);
    if (
      await fetchTarball(context, { url: manifest.dist.tarball, path, hashes }).catch(
        recordingFault(absences, context.progress),
      )
    )
      fetched.set(version, path);
  }
  if (fetched.size === 0) return { files: [], absences };
  if (!requests.some((one) => "integrity" in one))
    for (const one of [...fetched.keys()].flatMap((version) => dependenciesOf(upstream, version)))
      context.needed.add(one);
  const reduced = selectVersions(upstream, new Set(fetched.keys()));
  const [latest, upstreamLatest] = [reduced, upstream].map(
    (packument) => packument["dist-tags"]["latest"],
  );
  if (latest !== upstreamLatest && context.progress.isAdding !== true)
    context.progress.onNote?.(
      `${name}: latest points to ${latest} in this mirror, since ${upstreamLatest ?? "none"} is left out`,
    );
  await context.staging.writeText(`${name}/index.json`, JSON.stringify(reduced));
  return { files: [...fetched.values()], absences };
}

function absenceOf({ version, integrity }: Version, error: SourceError): Absence {
  if (integrity === undefined) return { version, error };
  return {
    version,
    error,
    matches: async (_, read) => Boolean(ssri.checkData((await read()) ?? "", integrity)),
  };
}

/** Each requested version is absent too, although a repository may have kept others. A tag is no version. */
const packageAbsences = (text: string, requests: readonly Version[]): Absence[] => [
  { error: new SourceError(text) },
  ...requests
    .filter(({ version }) => /^\d+\.\d+\.\d/.test(version))
    .map((one) => absenceOf(one, new SourceError(`${text} (requested: ${one.version})`))),
];

function dependenciesOf({ versions }: Packument, version: string): readonly string[] {
  return Object.entries(Object(versions[version]?.["dependencies"])).map(
    ([name, range]) => /^npm:(@?[^@]+)/.exec(String(range))?.[1] ?? name,
  );
}

/** Returns the chosen versions, with the hashes of lock files. Adds those that the registry lacks to `absences`. */
function resolveVersions(
  { name, upstream, requests }: PackageSelection,
  absences: Absence[],
): ReadonlyMap<string, readonly string[]> {
  const available = Object.keys(upstream.versions);
  if (available.length === 0) {
    const text = `the registry has no version of ${name}; it may have been unpublished`;
    absences.push(...packageAbsences(text, requests));
    return new Map();
  }
  const chosen = requests.includes(allVersions) ? available : [];
  const versions = new Map<string, readonly string[]>(chosen.map((version) => [version, []]));
  for (const { version: requested, integrity } of requests.filter((one) => one !== allVersions)) {
    const tags = upstream["dist-tags"];
    const version = (Object.hasOwn(tags, requested) ? tags[requested] : undefined) ?? requested;
    if (!Object.hasOwn(upstream.versions, version)) {
      const last = available.slice(-listedMax).join(", ");
      const error = new SourceError(
        `there is no ${name}@${requested}; the registry has, for example, ${last}`,
      );
      absences.push(absenceOf({ version, integrity }, error));
      continue;
    }
    const locked = integrity === undefined ? [] : [integrity];
    versions.set(version, [...(versions.get(version) ?? []), ...locked]);
  }
  return versions;
}

/** Fetches a tarball and checks its hashes. Returns false if it does not exist. */
async function fetchTarball(
  { web, staging, progress }: ImportContext,
  {
    url,
    path,
    hashes,
  }: { readonly url: string; readonly path: string; readonly hashes: readonly string[] },
): Promise<boolean> {
  const file = staging.file(path);
  if (hashes.length > 0) {
    const published = staging.published(path);
    const isKnown = hashes.every((hash) => published?.hashes.includes(hash));
    if (isKnown || (await findMismatch(file, hashes)) === undefined) {
      staging.keep(path, hashes);
      return true;
    }
    await staging.remove(path);
  }
  if (!(await web.download(url, { staging, path }))) {
    progress.onOmitted?.(path, `${url} does not exist`);
    return false;
  }
  const mismatch = await findMismatch(file, hashes);
  if (mismatch === undefined) {
    staging.keep(path, hashes);
    return true;
  }
  await staging.remove(path);
  throw new OtherBytesError(
    `${url} does not have the integrity ${mismatch}, which its packument or the lock file gives`,
  );
}

/** Returns the first hash that a file does not match. A missing file matches none. */
async function findMismatch(file: string, hashes: readonly string[]): Promise<string | undefined> {
  const exists = (await stat(file).catch(() => undefined)) !== undefined;
  for (const hash of new Set(hashes)) {
    const matches =
      exists &&
      (await ssri.checkStream(createReadStream(file), hash).then(
        () => true,
        () => false,
      ));
    if (!matches) return hash;
  }
  return undefined;
}
