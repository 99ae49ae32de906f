import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { limits } from "../../../../core/base/index.ts";
import { addressBelow, atOnceMax, type Expected, type Web } from "../http/web.ts";
import { type Progress, parallel, SourceError } from "../source.ts";
import type { Staging } from "../staging.ts";
import { filesIn, forms, indexBytesMax, type Named, textOf } from "./apt-index.ts";
import type { AptOptions } from "./apt-options.ts";
import {
  hashes,
  type Index,
  isChosen,
  kindOf,
  type Release,
  readRelease,
  stemOf,
} from "./apt-release.ts";
import { unverifiedText, verifiedText } from "./apt-signature.ts";

const releaseBytesMax = 16 * 1024 * 1024;
const releaseNames = ["InRelease", "Release", "Release.gpg"] as const;

interface Archive extends AptOptions {
  readonly web: Web;
  readonly url: string;
  readonly staging: Staging;
  /** Directory of the import, which persists between runs. */
  readonly work: string;
  readonly progress: Progress;
}

/** Indices of content that is not imported. Clients that find them would request that content. */
const leftOut = [
  { names: /\.diff\/Index$/, why: "diffs between versions of an index are not imported" },
  { names: /\/installer-[^/]+\//, why: "installer images are not imported" },
] as const;

/** Imports one suite, from its Release file down. Each file must match the hash in the file that names it. */
export class Suite {
  readonly name: string;
  readonly #use: Archive;
  /** Directory of the Release file, with a trailing slash: below `dists`, or anywhere in a flat archive. */
  readonly #dist: string;

  constructor(use: Archive, name: string) {
    this.name = name;
    this.#use = use;
    this.#dist = this.isFlat ? name.replace(/^(\.?\/)+/, "") : `dists/${name}/`;
  }

  get isFlat(): boolean {
    return this.name.endsWith("/");
  }

  /** Fetches and parses the Release file. Returns `undefined` for a flat archive without one. */
  async release(): Promise<Release | undefined> {
    const { url, staging, keyring, progress } = this.#use;
    for (const name of releaseNames) await this.#keep(this.#dist + name, { max: releaseBytesMax });
    const found = releaseNames.find((name) => staging.has(this.#dist + name));
    const isNamed = found !== undefined && found !== "Release.gpg";
    if (!isNamed && this.isFlat && keyring === undefined) return undefined;
    if (!isNamed)
      throw new SourceError(`${url} has no suite ${this.name}: neither InRelease nor Release`);
    const file = staging.file(this.#dist + found);
    const text =
      keyring === undefined
        ? unverifiedText(await readFile(file, "utf8"))
        : await this.#verified(keyring, file);
    return readRelease(text, addressBelow(url, this.#dist + found), progress);
  }

  #verified(keyring: string, file: string): Promise<string> {
    const { staging, work } = this.#use;
    if (file.endsWith("/InRelease")) return verifiedText(keyring, { kind: "inline", file }, work);
    const signature = `${this.#dist}Release.gpg`;
    if (!staging.has(signature))
      throw new SourceError(
        `the suite ${this.name} is not signed: it has neither InRelease nor Release.gpg. To import it unchecked, leave out --keyring`,
      );
    const signed = { kind: "detached", file, signature: staging.file(signature) } as const;
    return verifiedText(keyring, signed, work);
  }

  /** Imports the chosen indices and what they name. Returns the paths of indices that are named by their hash. */
  async bring(release: Release | undefined): Promise<readonly string[]> {
    const byHash: string[] = [];
    const absent: Absent = new Map();
    const indices = release === undefined ? unnamed : this.#chosen(release, absent);
    const wanted = new Map<string, Named>();
    let count = 0;
    for (const group of formsOf(indices)) {
      const kept = await this.#index(group, release?.isByHash === true ? byHash : undefined);
      if (kept.length === 0 && release !== undefined) this.#tellMissing(group, absent);
      if (await this.#read(kept, wanted)) count++;
    }
    if (count === 0)
      throw new SourceError(
        `${this.#use.url}: the suite ${this.name} has no Packages or Sources for the given --component and --arch`,
      );
    this.#tell(absent);
    await this.#pool(wanted);
    return byHash;
  }

  /** Adds the files that an index names to `wanted`. Returns whether it is an index of packages. */
  async #read(forms: readonly string[], wanted: Map<string, Named>): Promise<boolean> {
    const [path = ""] = forms;
    const kind = kindOf(path);
    if (kind === undefined) return false;
    const text = await textOf(forms.map((form) => this.#use.staging.file(form)));
    for (const file of filesIn(kind, text)) this.#want(wanted, file, path);
    return true;
  }

  #keep(path: string, expected?: Expected, from = path): Promise<boolean> {
    const { web, url, staging } = this.#use;
    return web.keep(addressBelow(url, from), { staging, path }, expected);
  }

  async #pool(files: ReadonlyMap<string, Named>): Promise<void> {
    await parallel(files.values(), atOnceMax, async ({ path, spelled, expected }) => {
      if (await this.#keep(path, expected)) return;
      // Object stores do not merge slashes. What apt requests exists there.
      if (spelled !== path && (await this.#keep(path, expected, spelled))) return;
      this.#use.progress.onOmitted?.(path, "an index names it, but it does not exist");
    });
  }

  #chosen({ indices }: Release, absent: Absent): readonly Index[] {
    return indices.filter((index) => {
      // Some tools list the Release file in itself, with the hash of a half-written version.
      if (releaseNames.some((name) => name === index.name)) return false;
      if (!isChosen(index, this.#use)) return false;
      const left = leftOut.find(({ names }) => names.test(index.name));
      if (left !== undefined) leave(absent, index.name, left.why);
      return left === undefined;
    });
  }

  #want(wanted: Map<string, Named>, file: Named, index: string): void {
    const { progress, url } = this.#use;
    const isChecked = Object.keys(file.expected).length > 0;
    if (file.path === "") progress.onOmitted?.(index, "it has a package without a file name");
    else if (!isChecked)
      progress.onOmitted?.(file.path, "its index has no SHA-512, SHA-256 or SHA-1 of it");
    else wanted.set(file.path, file);
    if (wanted.size > limits.changesMax)
      throw new SourceError(`${url} names more than ${limits.changesMax} packages`);
  }

  /** Imports the stored forms of an index. Release files also name forms that archives do not store. */
  async #index(group: Forms, byHash: string[] | undefined): Promise<readonly string[]> {
    const kept: string[] = [];
    for (const { name, expected } of group) {
      const path = this.#dist + name;
      const names = byHash === undefined ? [] : namesByHash(path, expected);
      if (!(await this.#oneOf([path, ...names], expected))) continue;
      kept.push(path);
      // Reads the local copy if its hash matches, else the archive's file of this name.
      for (const named of names) if (await this.#keep(named, expected)) byHash?.push(named);
    }
    return kept;
  }

  /** Imports an index by its name or, while the archive is updating, by its hash. */
  async #oneOf([path = "", ...names]: readonly string[], expected: Expected): Promise<boolean> {
    try {
      return await this.#keep(path, expected);
    } catch (error) {
      for (const name of names) if (await this.#keep(path, expected, name)) return true;
      throw error;
    }
  }

  /** Reports each reason once: a large archive has hundreds of indices. */
  #tell(absent: Absent): void {
    for (const [why, [first = "", ...more]] of absent) {
      const others = more.length > 0 ? ` and ${more.length} more` : "";
      this.#use.progress.onNote?.(`${this.#dist}${first}${others}: ${why}`);
    }
  }

  /** Reports an index without any stored form. Archives need not store an empty one. */
  #tellMissing(group: Forms, absent: Absent): void {
    const { components, architectures, progress, staging } = this.#use;
    const [{ name }] = group;
    if (group.some((index) => index.expected.size === 0)) return;
    const why = "the Release file names it, but it does not exist";
    // Release files also name indices that an archive never had, such as those of ports. What was there may come back.
    const wasThere = group.some((index) => existsSync(staging.file(this.#dist + index.name)));
    const isAsked = components.length > 0 || architectures.length > 0;
    if ((isAsked || wasThere) && kindOf(name) !== undefined)
      progress.onOmitted?.(this.#dist + name, why);
    else leave(absent, name, why);
  }
}

/** Why indices are not imported, with their names. */
type Absent = Map<string, string[]>;

function leave(absent: Absent, name: string, why: string): void {
  const names = absent.get(why);
  if (names === undefined) absent.set(why, [name]);
  else names.push(name);
}

/** Possible indices of a flat archive without a Release file. */
const unnamed: readonly Index[] = ["Packages", "Sources"].flatMap((name) =>
  forms.map((form) => ({ name: name + form, expected: { max: indexBytesMax } })),
);

/** An index in its forms, compressed or not. */
type Forms = readonly [Index, ...Index[]];

function formsOf(list: readonly Index[]): Iterable<Forms> {
  const groups = new Map<string, [Index, ...Index[]]>();
  for (const index of list) {
    const group = groups.get(stemOf(index.name));
    if (group === undefined) groups.set(stemOf(index.name), [index]);
    else group.push(index);
  }
  return groups.values();
}

/** Paths of an index by its hashes. Clients request the strongest one in the Release file. */
function namesByHash(path: string, expected: Expected): readonly string[] {
  // Some tools list these copies in the Release file too.
  if (path.includes("/by-hash/")) return [];
  const directory = path.slice(0, path.lastIndexOf("/") + 1);
  return hashes.flatMap(({ field, name }) => {
    const hash = field === "SHA1" ? undefined : expected[name];
    return hash === undefined ? [] : [`${directory}by-hash/${field}/${hash}`];
  });
}
