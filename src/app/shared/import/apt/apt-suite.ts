import { readFile } from "node:fs/promises";
import { limits } from "../../../../core/base/index.ts";
import { type ArchiveClient, type ExpectedContent, urlBelow } from "../http/archive-client.ts";
import { OtherPageError } from "../http/redirects.ts";
import type { ImportProgress } from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { Staging } from "../staging.ts";
import {
  compressionSuffixes,
  indexBytesMax,
  type PackageFile,
  packageFilesOf,
  readIndex,
} from "./apt-index.ts";
import type { AptOptions } from "./apt-options.ts";
import {
  type AptIndex,
  hashFields,
  isSelected,
  packageIndexKind,
  type Release,
  readRelease,
  stemOf,
} from "./apt-release.ts";
import type { AptSelection } from "./apt-selection.ts";
import { unverifiedText, verifiedText } from "./apt-signature.ts";
import { stanzasOf } from "./deb822.ts";

const releaseBytesMax = 16 * 1024 * 1024;
const releaseNames = ["InRelease", "Release", "Release.gpg"] as const;

interface SuiteContext extends AptOptions {
  readonly web: ArchiveClient;
  readonly url: string;
  readonly staging: Staging;
  /** Directory of the import, which persists between runs. */
  readonly work: string;
  readonly progress: ImportProgress;
  readonly selection: AptSelection | undefined;
}

/** Indices of content that is not imported. Clients that find them would request that content. */
const excludedIndices = [
  { names: /\.diff\/Index$/, reason: "diffs between versions of an index are not imported" },
  { names: /\/installer-[^/]+\//, reason: "installer images are not imported" },
] as const;

/** Imports one suite, from its Release file down. Each file must match the hash in the file that names it. */
export class Suite {
  readonly name: string;
  readonly #context: SuiteContext;
  /** Directory of the Release file, with a trailing slash: below `dists`, or anywhere in a flat archive. */
  readonly #dist: string;
  /** Those that the indices list, until they are fetched. Bound: `limits.changesMax`. */
  readonly #packageFiles = new Map<string, PackageFile>();

  constructor(context: SuiteContext, name: string) {
    this.name = name;
    this.#context = context;
    this.#dist = this.isFlat ? name.replace(/^(\.?\/)+/, "") : `dists/${name}/`;
  }

  get isFlat(): boolean {
    return this.name.endsWith("/");
  }

  /** Fetches and parses the Release file. Returns `undefined` for a flat archive without one. */
  async fetchRelease(): Promise<Release | undefined> {
    const { url, staging, keyring, progress } = this.#context;
    for (const name of releaseNames)
      await this.#fetchIndex(this.#dist + name, { max: releaseBytesMax }).catch(asAbsence);
    const signatures = ["InRelease", "Release.gpg"].map((name) => this.#dist + name);
    const isSigned = signatures.some((one) => staging.has(one));
    const why = isSigned ? "it would sign an earlier Release" : "the suite has no other signature";
    for (const path of signatures.filter((one) => !staging.has(one)))
      progress.onMissing?.(path, why, isSigned ? ["kept"] : ["deleted", "kept"]);
    const found = releaseNames.find((name) => staging.has(this.#dist + name));
    const hasRelease = found !== undefined && found !== "Release.gpg";
    if (!hasRelease && this.isFlat && keyring === undefined) return undefined;
    if (!hasRelease)
      throw new SourceError(`${url} has no suite ${this.name}: neither InRelease nor Release`);
    const file = staging.file(this.#dist + found);
    const text =
      keyring === undefined
        ? unverifiedText(await readFile(file, "utf8"))
        : await this.#verifyRelease(keyring, file);
    return readRelease(text, urlBelow(url, this.#dist + found), progress);
  }

  #verifyRelease(keyring: string, file: string): Promise<string> {
    const { staging, work } = this.#context;
    if (file.endsWith("/InRelease")) return verifiedText(keyring, { kind: "inline", file }, work);
    const signature = `${this.#dist}Release.gpg`;
    if (!staging.has(signature))
      throw new SourceError(
        `the suite ${this.name} is not signed: it has neither InRelease nor Release.gpg. To import it unchecked, leave out --keyring`,
      );
    const signed = { kind: "detached", file, signature: staging.file(signature) } as const;
    return verifiedText(keyring, signed, work);
  }

  /** Imports the selected indices. Returns their `by-hash` paths. */
  async fetchIndices(release: Release | undefined): Promise<readonly string[]> {
    const byHash: string[] = [];
    const skipped: SkippedIndices = new Map();
    const indices =
      release === undefined ? defaultFlatIndices : this.#selectIndices(release, skipped);
    let count = 0;
    for (const group of groupVariants(indices)) {
      const fetched = await this.#fetchVariants(
        group,
        release?.isByHash === true ? byHash : undefined,
      );
      if (fetched.length === 0) await this.#reportMissing(group, release && skipped);
      else if (release !== undefined) this.#reportMissingVariants(group, fetched);
      if (await this.#collectPackages(fetched)) count++;
    }
    if (count === 0)
      throw new SourceError(
        `${this.#context.url}: the suite ${this.name} has no Packages or Sources for the given --component and --arch`,
      );
    this.#reportSkipped(skipped);
    return byHash;
  }

  /** Notes the files that an index lists. Returns whether it is an index of packages. */
  async #collectPackages(variants: readonly string[]): Promise<boolean> {
    const [path = ""] = variants;
    const kind = packageIndexKind(path);
    if (kind === undefined) return false;
    const text = await readIndex(variants.map((variant) => this.#context.staging.file(variant)));
    for (const stanza of stanzasOf(text)) {
      const files = packageFilesOf(kind, stanza);
      for (const file of files) this.#addPackage(file, path);
      this.#context.selection?.add(
        kind,
        stanza,
        files.map((file) => file.path),
      );
    }
    return true;
  }

  /** Fetches a file that describes the archive. Later runs read it again, so its content stays. */
  #fetchIndex(path: string, expected: ExpectedContent, from = path): Promise<boolean> {
    this.#context.staging.pin(path);
    return this.#fetchFile(path, expected, from);
  }

  #fetchFile(path: string, expected: ExpectedContent, from = path): Promise<boolean> {
    const { web, url, staging } = this.#context;
    return web.download(urlBelow(url, from), { staging, path }, expected);
  }

  /** Imports the packages that the indices list: all, or those at some paths. */
  async fetchPackages(paths?: ReadonlySet<string>): Promise<void> {
    const files = [...this.#packageFiles.values()].filter(({ path }) => paths?.has(path) ?? true);
    this.#packageFiles.clear();
    await this.#context.web.forEach(files, async ({ path, spelled, expected }) => {
      if (this.#context.progress.filter?.excludes(path, false) === true) return;
      if (await this.#fetchFile(path, expected)) return;
      // Object stores do not merge slashes, so the file may exist only under the spelling that apt requests.
      if (spelled !== path && (await this.#fetchFile(path, expected, spelled))) return;
      this.#context.progress.onOmitted?.(path, "an index names it, but it does not exist");
    });
  }

  #selectIndices({ indices }: Release, skipped: SkippedIndices): readonly AptIndex[] {
    return indices.filter((index) => {
      // Some tools list the Release file in itself, with the hash of a half-written version.
      if (releaseNames.some((name) => name === index.name)) return false;
      if (!isSelected(index, this.#context)) return false;
      // The packages are found through their indices, whether or not those are published.
      const isNeeded = packageIndexKind(index.name) !== undefined;
      if (!isNeeded && this.#context.progress.filter?.excludes(this.#dist + index.name, false))
        return false;
      const exclusion = excludedIndices.find(({ names }) => names.test(index.name));
      if (exclusion !== undefined) addSkipped(skipped, index.name, exclusion.reason);
      return exclusion === undefined;
    });
  }

  #addPackage(file: PackageFile, index: string): void {
    const packageFiles = this.#packageFiles;
    const { progress, url } = this.#context;
    const hasHash = Object.keys(file.expected).length > 0;
    if (file.path === "") progress.onOmitted?.(index, "it has a package without a file name");
    else if (!hasHash)
      progress.onOmitted?.(file.path, "its index has no SHA-512, SHA-256 or SHA-1 of it");
    else packageFiles.set(file.path, file);
    if (packageFiles.size > limits.changesMax)
      throw new SourceError(`${url} names more than ${limits.changesMax} packages`);
  }

  /** Imports the variants of an index that exist. Release files also list variants that archives do not store. */
  async #fetchVariants(
    group: IndexVariants,
    byHash: string[] | undefined,
  ): Promise<readonly string[]> {
    const fetched: string[] = [];
    for (const { name, expected } of group) {
      const path = this.#dist + name;
      const names = byHash === undefined ? [] : namesByHash(path, expected);
      if (!(await this.#fetchByNameOrHash([path, ...names], expected))) continue;
      fetched.push(path);
      // Reads the local copy if its hash matches, else the archive's file of this name.
      for (const hashPath of names)
        if (await this.#fetchIndex(hashPath, expected)) byHash?.push(hashPath);
    }
    return fetched;
  }

  /** Imports an index by its name or, while the archive is updating, by its hash. */
  async #fetchByNameOrHash(
    [path = "", ...names]: readonly string[],
    expected: ExpectedContent,
  ): Promise<boolean> {
    const byName = this.#fetchIndex(path, expected);
    if (await byName.catch(() => false)) return true;
    for (const name of names) if (await this.#fetchIndex(path, expected, name)) return true;
    return byName;
  }

  /** Reports each reason once: a large archive has hundreds of indices. */
  #reportSkipped(skipped: SkippedIndices): void {
    for (const [reason, [first = "", ...more]] of skipped) {
      const others = more.length > 0 ? ` and ${more.length} more` : "";
      this.#context.progress.onNote?.(`${this.#dist}${first}${others}: ${reason}`);
    }
  }

  /** apt would take an earlier file of that name, and refuse it for its hash. */
  #reportMissingVariants(group: IndexVariants, fetched: readonly string[]): void {
    for (const path of group.map(({ name }) => this.#dist + name))
      if (!fetched.includes(path))
        this.#context.progress.onMissing?.(path, "the Release file still names it", ["kept"]);
  }

  /** Reports an index of which no variant exists. Archives need not store an empty one. Only a Release file has `skipped`. */
  async #reportMissing(group: IndexVariants, skipped: SkippedIndices | undefined): Promise<void> {
    const { components, architectures, progress, web, url } = this.#context;
    const [{ name }] = group;
    if (group.some((index) => index.expected.size === 0)) return;
    const reason = skipped
      ? "the Release file names it, but it does not exist"
      : "it does not exist";
    if (skipped && packageIndexKind(name) !== undefined) {
      if (components.length + architectures.length > 0)
        return progress.onOmitted?.(this.#dist + name, reason);
      if (await web.hasRefusedFile(urlBelow(url, `${this.#dist}Release`)))
        return progress.onOmitted?.(this.#dist + name, "the server lacks it, or refuses it");
    }
    // Release files also list indices that an archive never had, such as those of ports.
    if (skipped) addSkipped(skipped, name, reason);
    for (const index of group)
      progress.onMissing?.(this.#dist + index.name, reason, ["deleted", "kept"]);
  }
}

/** Some servers redirect to their home page instead of responding with 404. */
function asAbsence(error: unknown): false {
  if (!(error instanceof OtherPageError)) throw error;
  return false;
}

/** Reason → names of the indices that were not imported for it. */
type SkippedIndices = Map<string, string[]>;

function addSkipped(skipped: SkippedIndices, name: string, reason: string): void {
  const names = skipped.get(reason);
  if (names === undefined) skipped.set(reason, [name]);
  else names.push(name);
}

/** Possible indices of a flat archive without a Release file. */
const defaultFlatIndices: readonly AptIndex[] = ["Packages", "Sources"].flatMap((name) =>
  compressionSuffixes.map((suffix) => ({ name: name + suffix, expected: { max: indexBytesMax } })),
);

/** The variants of one index, compressed or not. */
type IndexVariants = readonly [AptIndex, ...AptIndex[]];

function groupVariants(list: readonly AptIndex[]): Iterable<IndexVariants> {
  const groups = new Map<string, [AptIndex, ...AptIndex[]]>();
  for (const index of list) {
    const group = groups.get(stemOf(index.name));
    if (group === undefined) groups.set(stemOf(index.name), [index]);
    else group.push(index);
  }
  return groups.values();
}

/** Paths of an index by its hashes. Clients request the strongest one in the Release file. */
function namesByHash(path: string, expected: ExpectedContent): readonly string[] {
  // Some tools list these copies in the Release file too.
  if (path.includes("/by-hash/")) return [];
  const directory = path.slice(0, path.lastIndexOf("/") + 1);
  return hashFields.flatMap(({ field, name }) => {
    const hash = field === "SHA1" ? undefined : expected[name];
    return hash === undefined ? [] : [`${directory}by-hash/${field}/${hash}`];
  });
}
