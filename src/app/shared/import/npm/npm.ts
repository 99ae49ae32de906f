import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import ssri from "ssri";
import { atOnceMax, Web } from "../http/web.ts";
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
import type { Selection, Wanted } from "./npm-lock.ts";
import {
  addressOf,
  integrityOf,
  isPart,
  type Packument,
  partOf,
  readPackument,
  tarballName,
} from "./npm-packument.ts";

export { readLock } from "./npm-lock.ts";

const packumentBytesMax = 256 * 1024 * 1024;
/** Longest version, as semver bounds it. A part of a packument may name another one as the latest. */
const versionBytesMax = 256;
/** Names that a message lists. */
const namedMax = 10;

/** Parses `name`, `name@version`, `name@tag` and `@scope/name@version`. */
export function selectionOf(specs: readonly string[]): Selection {
  const selection = new Map<string, readonly Wanted[]>();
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

interface Into {
  readonly web: Web;
  readonly staging: Staging;
  readonly progress: Progress;
}

/** Some packages of an npm registry: packuments at `NAME/index.json`, tarballs at `NAME/-/FILE.tgz`. */
export class NpmSource implements Source {
  readonly #reach: Reach;
  readonly #url: string;
  readonly #selection: Selection;
  /** The same registry, as the importer names it. */
  readonly #known: string;

  constructor(reach: Reach, selection: Selection, known = reach.url) {
    this.#reach = reach;
    this.#known = known.replace(/\/+$/, "");
    this.#url = reach.url.replace(/\/+$/, "");
    this.#selection = selection;
  }

  async bring(work: string, progress: Progress): Promise<string> {
    const selection = inRegistry(this.#selection, progress);
    if (selection.size === 0)
      throw new SourceError(
        "name packages of the registry: --package NAME[@VERSION] …, or --lock package-lock.json",
      );
    const web = new Web(this.#reach, progress);
    try {
      const staging = await Staging.open(work);
      await parallel(selection, atOnceMax, async ([name, versions]) => {
        const all = await this.#packument(web, name);
        if (all === undefined && areElsewhere(versions, this.#url))
          return progress.onNote?.(
            `left out, since the lock file has it from ${versions[0]?.host}: ${name}`,
          );
        if (all === undefined) throw new SourceError(`${this.#url} has no package ${name}`);
        await bringPackage({ web, staging, progress }, { name, all, asked: versions });
      });
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  async #packument(web: Web, name: string): Promise<Packument | undefined> {
    const url = `${this.#url}/${name.replace("/", "%2f")}`;
    const found = await web.document(url, packumentBytesMax, { accept: "application/json" });
    return found && readPackument(new TextDecoder().decode(found.bytes), url);
  }

  /** Mirrors of a registry point to their own tarballs. Returns what the importer's one says instead. */
  #asKnown(all: Packument): Packument {
    const versions = Object.entries(all.versions).map(([version, one]) => {
      const { tarball } = one.dist;
      const isOwn = tarball.startsWith(`${this.#url}/`);
      const there = isOwn ? this.#known + tarball.slice(this.#url.length) : tarball;
      return [version, { ...one, dist: { ...one.dist, tarball: there } }];
    });
    return { ...all, versions: Object.fromEntries(versions) };
  }

  async witness(claims: readonly Claim[], seen: UpdateContent): Promise<readonly Mismatch[]> {
    const web = new Web(this.#reach);
    const doubts: Mismatch[] = [];
    const known = remembered((name) => this.#packument(web, name));
    try {
      await parallel(claims, atOnceMax, async (claim) => {
        const [, name = "", rest = ""] = /^(.+?)\/(index\.json|-\/[^/]+)$/.exec(claim.path) ?? [];
        if (claim.leaf.kind !== "file" || claim.leaf.executable || !isPackageName(name))
          return void doubts.push(foreign(claim.path));
        const upstream = await known(name);
        if (upstream === undefined) return void doubts.push(missing(claim.path));
        if (rest === "index.json") {
          const text = Buffer.from(await seen.bytes(claim.path, bytesMax(upstream))).toString();
          if (!isPart(text, upstream) && !isPart(text, this.#asKnown(upstream)))
            doubts.push(differs(claim.path));
          return;
        }
        const url = addressOf(upstream, rest.slice("-/".length));
        doubts.push(...(await web.witness([claim], () => url)));
      });
      return doubts;
    } finally {
      await web.close();
    }
  }
}

/** Whether a lock file names another registry for a package. npm writes its own one where it means any. */
function areElsewhere(versions: readonly Version[], url: string): boolean {
  const here = ["registry.npmjs.org", new URL(url).host, undefined];
  return versions.length > 0 && versions.every(({ host }) => !here.includes(host));
}

/** Length of the longest packument that an importer may publish. */
function bytesMax(upstream: Packument): number {
  const whole = partOf(upstream, new Set(Object.keys(upstream.versions)));
  return Buffer.byteLength(JSON.stringify(whole)) + versionBytesMax;
}

/** Package name → versions with the hashes that a lock file gives; none means all versions. */
type Chosen = ReadonlyMap<string, readonly Version[]>;
type Version = Extract<Wanted, { readonly version: string }>;

/** Joins what is wanted of the same package. */
function joined(selection: Selection): ReadonlyMap<string, readonly Wanted[]> {
  const all = new Map<string, readonly Wanted[]>();
  for (const [name, wanted] of selection) {
    const known = all.get(name);
    const isAll = wanted.length === 0 || known?.length === 0;
    all.set(name, isAll ? [] : [...(known ?? []), ...wanted]);
  }
  return all;
}

/** Leaves out what a lock file installs from elsewhere, and says so. */
function inRegistry(selection: Selection, { onNote }: Progress): Chosen {
  const chosen = new Map<string, readonly Version[]>();
  const elsewhere: string[] = [];
  for (const [name, wanted] of joined(selection)) {
    const here = wanted.filter((one) => "version" in one);
    if (wanted.length === 0 || here.length > 0) chosen.set(name, here);
    const others = wanted.filter((one) => "elsewhere" in one);
    elsewhere.push(...others.map((one) => `${name} (${one.elsewhere})`));
  }
  if (elsewhere.length > 0)
    onNote?.(`left out, since they do not come from the registry: ${listed(elsewhere)}`);
  return chosen;
}

function listed(names: readonly string[]): string {
  const more = names.length - namedMax;
  return `${names.slice(0, namedMax).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

interface Asked {
  readonly name: string;
  readonly all: Packument;
  /** Versions or tags; none means all versions. */
  readonly asked: readonly Version[];
}

async function bringPackage(into: Into, { name, all, asked }: Asked): Promise<void> {
  const brought = new Set<string>();
  for (const [version, locked] of versionsOf({ name, all, asked })) {
    const one = all.versions[version];
    if (one === undefined) continue;
    const path = `${name}/-/${tarballName(all.name, version, one.dist.tarball)}`;
    const hashes = [integrityOf(one), ...locked].filter((hash) => hash !== undefined);
    if (await bringTarball(into, { url: one.dist.tarball, path, hashes })) brought.add(version);
  }
  if (brought.size === 0) return;
  const part = partOf(all, brought);
  const [here, there] = [part, all].map((one) => one["dist-tags"]["latest"]);
  if (here !== there)
    into.progress.onNote?.(
      `${name}: latest names ${here} here, since ${there ?? "none"} is left out`,
    );
  await into.staging.placeText(`${name}/index.json`, JSON.stringify(part));
}

/** Returns the chosen versions, with the hashes of lock files. Throws {@link SourceError} if the registry lacks one. */
function versionsOf({ name, all, asked }: Asked): ReadonlyMap<string, readonly string[]> {
  const known = Object.keys(all.versions);
  if (known.length === 0)
    throw new SourceError(`the registry has no version of ${name}; it may have been unpublished`);
  if (asked.length === 0) return new Map(known.map((version) => [version, []]));
  const versions = new Map<string, readonly string[]>();
  for (const { version: wanted, integrity } of asked) {
    const tags = all["dist-tags"];
    const version = (Object.hasOwn(tags, wanted) ? tags[wanted] : undefined) ?? wanted;
    if (!Object.hasOwn(all.versions, version)) {
      const last = known.slice(-namedMax).join(", ");
      throw new SourceError(
        `there is no ${name}@${wanted}; the registry has, for example, ${last}`,
      );
    }
    const locked = integrity === undefined ? [] : [integrity];
    versions.set(version, [...(versions.get(version) ?? []), ...locked]);
  }
  return versions;
}

/** Fetches a tarball and checks its hashes. Returns false if it does not exist. */
async function bringTarball(
  { web, staging, progress }: Into,
  {
    url,
    path,
    hashes,
  }: { readonly url: string; readonly path: string; readonly hashes: readonly string[] },
): Promise<boolean> {
  const file = staging.file(path);
  if (hashes.length > 0) {
    if ((await wrongIn(file, hashes)) === undefined) {
      staging.keep(path);
      return true;
    }
    await staging.remove(path);
  }
  if (!(await web.keep(url, { staging, path }))) {
    progress.onOmitted?.(path, `${url} does not exist`);
    return false;
  }
  const wrong = await wrongIn(file, hashes);
  if (wrong === undefined) return true;
  await staging.remove(path);
  throw new SourceError(
    `${url} does not have the integrity ${wrong}, which its packument or the lock file gives`,
  );
}

/** Returns the first hash that a file does not have: any, if there is no such file. */
async function wrongIn(file: string, hashes: readonly string[]): Promise<string | undefined> {
  const isThere = (await stat(file).catch(() => undefined)) !== undefined;
  for (const hash of new Set(hashes)) {
    const isRight =
      isThere &&
      (await ssri.checkStream(createReadStream(file), hash).then(
        () => true,
        () => false,
      ));
    if (!isRight) return hash;
  }
  return undefined;
}
