import { posix } from "node:path";
import { CodedError, type Digest, defined } from "../../../core/base/index.ts";
import {
  aptFormat,
  aptPlaceOf,
  formatOfIndex,
  type IndexEntry,
  type PackageFacts,
  type PackageFormat,
  packageIdentity,
  relocateStanza,
  versionExistsError,
} from "../../shared/packages/index.ts";
import { removedPath } from "../../shared/repository-layout/index.ts";
import { findHolders, type Listing, readListings, resolveSuite } from "./listings.ts";
import { suiteScope } from "./removals.ts";
import type { Addition, PackageContent, RepositoryEdit } from "./repository-edit.ts";

/** A package that is to join an index. */
export interface Candidate extends IndexEntry {
  /** The content of its files, in the order of its entry. The repository must have those that are left out. */
  readonly contents: readonly (PackageContent | undefined)[];
  readonly metadata?: Uint8Array | undefined;
  /** Why clients cannot install it. */
  readonly flaw?: string;
  /** Whether it keeps its path, as in an adoption or a promotion. */
  readonly isPlaced?: boolean;
}

/** A package that is, or will be, in an index. */
interface Member extends IndexEntry {
  readonly digest: string | undefined;
}

const describe = ({ index, path, text }: IndexEntry): PackageFacts =>
  formatOfIndex(index).describe(path, text);

/** Equal for the indices in which a version has the same bytes: those of one suite, for one architecture. */
function scopeOf(index: string): string {
  const { suite, table } = aptPlaceOf(index);
  return aptFormat.indexPath.test(index) ? `${suite} ${table}` : index;
}

/** Equal for the entries that must have the same bytes. */
export const versionKey = (index: string, { defaultPath }: PackageFacts): string =>
  `${scopeOf(index)} ${packageIdentity(defaultPath)}`;

/** The gate through which a publisher's packages join indices. It chooses their paths, and keeps their versions' bytes. */
export class Admission {
  readonly #edit: RepositoryEdit;
  /** By scope and identity. Bound: the versions of this command's packages. */
  readonly #members = new Map<string, Member>();
  /** The index that lists a name, by scope and name. Bound: the same. */
  readonly #homes = new Map<string, string>();
  /** The directory of each named suite. Bound: the packages of one command. */
  readonly #suites = new Map<string, string>();
  /** The new entries of npm and Python, by index. Bound: the packages of one command. */
  readonly #merged = new Map<string, Map<string, string>>();

  private constructor(edit: RepositoryEdit) {
    this.#edit = edit;
  }

  /** Reads what the indices say about the names of some packages. Only those can be admitted. Throws FOREIGN_INDEX. */
  static async open(edit: RepositoryEdit, candidates: readonly Candidate[]): Promise<Admission> {
    const admission = new Admission(edit);
    await edit.prepare(
      candidates.flatMap((one) => describe(one).files.map(({ path }) => path)),
      candidates.flatMap(relatedPaths),
    );
    const names = new Map<string, Set<string>>();
    const formats = new Set<PackageFormat>();
    for (const one of candidates) {
      const index = await admission.#resolve(one.index);
      names.set(
        scopeOf(index),
        (names.get(scopeOf(index)) ?? new Set<string>()).add(describe(one).name),
      );
      formats.add(formatOfIndex(index));
    }
    for (const format of [...formats].filter(({ adoptedPath }) => adoptedPath))
      for (const index of (await format.allIndices(edit)).filter((one) => names.has(scopeOf(one))))
        for (const one of await readListings(edit, {
          format,
          index,
          names: names.get(scopeOf(index)),
        }))
          admission.#learn(one);
    return admission;
  }

  #learn({ index, path, text, facts }: Listing): void {
    this.#members.set(versionKey(index, facts), {
      index,
      path,
      text,
      digest: facts.files[0]?.digest,
    });
    this.#homes.set(`${scopeOf(index)} ${facts.name}`, index);
  }

  #noteOtherComponent(index: string, { name }: PackageFacts): void {
    const home = this.#homes.get(`${scopeOf(index)} ${name}`) ?? index;
    if (home !== index)
      this.#edit.warn(
        `warning: ${name} joins the component ${aptPlaceOf(index).component}, but ${aptPlaceOf(home).component} has it too; to choose one, use --component`,
      );
  }

  async #resolve(index: string): Promise<string> {
    if (!aptFormat.indexPath.test(index)) return index;
    const { suite, component, table } = aptPlaceOf(index);
    const directory = this.#suites.get(suite) ?? (await resolveSuite(this.#edit, suite));
    this.#suites.set(suite, directory);
    return `dists/${directory}/${component}/${table}`;
  }

  /** Returns the entry that a package gets. Throws VERSION_EXISTS, TAKEN_DOWN, BAD_PACKAGE or KIND_CHANGED, and then has changed nothing. */
  async admit(given: Candidate): Promise<IndexEntry> {
    const candidate = { ...given, index: await this.#resolve(given.index) };
    const facts = describe(candidate);
    const contents = await this.#contentsOf(candidate, facts);
    const { digest } = defined(contents[0], "a package has a file").leaf;
    const entry = await this.#place(candidate, { facts, contents, digest });
    const additions = describe(entry).files.map(
      ({ path }, i): Addition => ({
        ...defined(contents[i], "the same files"),
        path,
        metadata: candidate.metadata,
      }),
    );
    for (const { path, leaf } of additions)
      if ((await this.#edit.files.file(path)) && (await this.#edit.isTakenDown(path, leaf)))
        throw new CodedError(
          "TAKEN_DOWN",
          `${JSON.stringify(path)} was taken down; see: smalti takedown ls`,
        );
    await this.#edit.add(...additions);
    const { index, path, text } = entry;
    if (candidate.flaw !== undefined)
      this.#edit.warn(`warning: clients cannot install ${JSON.stringify(path)}: ${candidate.flaw}`);
    if (!candidate.isPlaced) this.#noteOtherComponent(index, facts);
    this.#members.set(versionKey(index, facts), { ...entry, digest });
    if (formatOfIndex(index).merge === undefined) this.#edit.enter(entry);
    else
      this.#merged.set(
        index,
        (this.#merged.get(index) ?? new Map<string, string>()).set(path, text),
      );
    return entry;
  }

  /** An upload of a new Debian revision need not repeat the upstream tarball. */
  async #contentsOf(candidate: Candidate, facts: PackageFacts): Promise<readonly PackageContent[]> {
    const contents: PackageContent[] = [];
    for (const [i, { path, digest }] of facts.files.entries()) {
      const content = candidate.contents[i] ?? (await this.#stored(path, digest, facts));
      if (content === undefined)
        throw new CodedError(
          "BAD_PACKAGE",
          `${JSON.stringify(posix.basename(candidate.path))} needs ${JSON.stringify(posix.basename(path))}, which is neither beside it nor in the repository; add it with that file`,
        );
      contents.push(content);
    }
    return contents;
  }

  async #stored(
    path: string,
    digest: string | undefined,
    { name }: PackageFacts,
  ): Promise<PackageContent | undefined> {
    const own = await this.#edit.files.file(path);
    if (own !== undefined && own.digest === digest) return { leaf: own };
    const members = [...this.#members.values()].map(describe).filter((one) => one.name === name);
    const twin = members.flatMap(({ files }) => files).find((file) => file.digest === digest);
    const leaf = twin && (await this.#edit.files.file(twin.path));
    return leaf && leaf.digest === digest ? { leaf } : undefined;
  }

  async #place(
    candidate: Candidate,
    {
      facts,
      contents,
      digest,
    }: {
      readonly facts: PackageFacts;
      readonly contents: readonly PackageContent[];
      readonly digest: Digest;
    },
  ): Promise<IndexEntry> {
    const { index, path, text, isPlaced } = candidate;
    const member = this.#members.get(versionKey(index, facts));
    if (member !== undefined && member.digest !== digest)
      throw versionExistsError(member.path, "exists");
    // An adopted entry may have fields that its package lacks.
    if (member !== undefined && (isPlaced || member.path !== path)) return { ...member, index };
    if (!aptFormat.indexPath.test(index)) {
      await this.#edit.permanence.refuseOtherBytes(facts.defaultPath, digest);
      return candidate;
    }
    const { suite } = aptPlaceOf(index);
    const recorded = await this.#edit.permanence.findRecord(
      suiteScope(suite),
      facts.defaultPath,
      digest,
    );
    if (recorded !== undefined) throw versionExistsError(recorded, `once was in ${suite}`);
    if (isPlaced || !(await this.#belongsToOtherBuild(facts, contents))) return candidate;
    const own = `${posix.dirname(path)}/${suite}/${posix.basename(path)}`;
    return { index, path: own, text: relocateStanza(text, own) };
  }

  /** Whether another suite has, or had, other bytes at the usual path. Those of an unknown suite count for all. */
  async #belongsToOtherBuild(
    { files }: PackageFacts,
    contents: readonly PackageContent[],
  ): Promise<boolean> {
    const edit = this.#edit;
    for (const [i, { path }] of files.entries()) {
      const { digest } = defined(contents[i], "the same files").leaf;
      if (edit.hasAddedOther(path, digest)) return true;
      const other = await edit.permanence.findOther(path, digest);
      if (other !== undefined) return i > 0 || this.#hasKnownSuite(other.path);
    }
    return false;
  }

  async #hasKnownSuite(path: string): Promise<boolean> {
    for (const suite of await this.#edit.list(removedPath("dists")))
      if (await this.#edit.entry(removedPath(suiteScope(suite) + path))) return true;
    return (await findHolders(this.#edit, new Set([path]))).size > 0;
  }

  /** Enters the npm and Python packages, which become public at `timeMs`. */
  async finish(timeMs: number): Promise<void> {
    // A new name has no index yet that a removal would change.
    for (const format of new Set(this.#merged.keys().map(formatOfIndex)))
      await this.#edit.relyOnMarker(format);
    for (const [index, added] of this.#merged) {
      const format = formatOfIndex(index);
      const listed = new Map(await format.read(index, this.#edit));
      this.#edit.touch(index);
      for (const [path, text] of format.merge?.(listed, added, timeMs) ?? [])
        this.#edit.enter({ index, path, text });
    }
  }
}

/** What is looked up for a package, apart from its files. */
function relatedPaths(candidate: Candidate): readonly string[] {
  const { index, path } = candidate;
  const { defaultPath } = describe(candidate);
  if (!aptFormat.indexPath.test(index))
    return [index, `${path}.metadata`, defaultPath, removedPath(defaultPath)];
  const scope = suiteScope(aptPlaceOf(index).suite);
  const generated = ["Release", "InRelease", "Release.gpg"].map((name) => scope + name);
  return [index, ...generated, "dists/superseded", removedPath(scope + defaultPath)];
}
