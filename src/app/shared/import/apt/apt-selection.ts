// Chooses some packages of an archive, and what apt installs with them (Debian Policy §7).

import { compareDebianVersions } from "../../repository-layout/index.ts";
import { SourceError } from "../source-error.ts";
import { fieldOf, type Stanza } from "./deb822.ts";

interface Relation {
  readonly name: string;
  /** As in `lib:i386`. */
  readonly architecture: string | undefined;
  readonly operator: string | undefined;
  readonly version: string;
}

interface Package {
  readonly name: string;
  readonly version: string;
  readonly architecture: string;
  /** The name and version of its source package. */
  readonly source: string;
  readonly needs: string;
  readonly paths: readonly string[];
}

/** A package, and the version with which it offers some name; empty if it states none. */
type Offer = readonly [version: string, from: Package];

const signs: Readonly<Record<string, readonly number[]>> = {
  "<<": [-1],
  "<=": [-1, 0],
  "<": [-1, 0],
  "=": [0],
  ">": [0, 1],
  ">=": [0, 1],
  ">>": [1],
};

function parseRelation(text: string): Relation {
  const [, name = "", qualifier, operator, version = ""] =
    /^([^\s:(=]*)(?::([\w-]+))?\s*(?:\(?\s*([<=>]+)\s*([^\s)]+))?/.exec(text.trim()) ?? [];
  return {
    name,
    architecture: /^(any|native)$/.test(qualifier ?? "") ? undefined : qualifier,
    operator,
    version,
  };
}

function satisfies(offered: string, { operator, version }: Relation): boolean {
  if (operator === undefined || offered === "") return operator === undefined;
  return signs[operator]?.includes(Math.sign(compareDebianVersions(offered, version))) === true;
}

function push<T>(lists: Map<string, T[]>, key: string, value: T): void {
  if (lists.get(key)?.push(value) === undefined) lists.set(key, [value]);
}

/** Learns the indices of all suites, and then selects. */
export class AptSelection {
  readonly #wanted: readonly Relation[];
  /** Bound: the indices. */
  readonly #real = new Map<string, Offer[]>();
  /** Bound: the indices. */
  readonly #virtual = new Map<string, Offer[]>();
  /** The paths of source packages, by name and version. Bound: the indices. */
  readonly #sources = new Map<string, string[]>();
  /** Bound: the indices. */
  readonly #architectures = new Set<string>();

  /** Takes `NAME` and `NAME=VERSION`. Throws {@link SourceError}. */
  constructor(specs: readonly string[]) {
    const invalid = specs.find((spec) => !/^[\w+.-]+(=[\w+.~:-]+)?$/.test(spec));
    if (invalid !== undefined)
      throw new SourceError(
        `${JSON.stringify(invalid)} is not a package; expected NAME or NAME=VERSION`,
      );
    this.#wanted = specs.map(parseRelation);
  }

  add(kind: "Packages" | "Sources", stanza: Stanza, paths: readonly string[]): void {
    const field = (key: string): string => fieldOf(stanza, key) ?? "";
    const [name, version, architecture] = [
      field("Package"),
      field("Version"),
      field("Architecture"),
    ];
    if (kind === "Sources") {
      for (const path of paths) push(this.#sources, `${name} ${version}`, path);
      return;
    }
    const [, sourceName = name, sourceVersion = version] =
      /^(\S+)(?:\s*\((.*)\))?/.exec(field("Source")) ?? [];
    const needs = ["Pre-Depends", "Depends", "Recommends"].map(field).filter(Boolean).join(",");
    const own = {
      name,
      version,
      architecture,
      source: `${sourceName} ${sourceVersion}`,
      needs,
      paths,
    };
    this.#architectures.add(architecture);
    push(this.#real, name, [version, own]);
    for (const provided of field("Provides").split(",").filter(Boolean).map(parseRelation))
      push(this.#virtual, provided.name, [provided.version, own]);
  }

  /** Returns the paths of the selected files, and the dependencies that no suite has. Throws {@link SourceError}. */
  resolve(): { readonly paths: ReadonlySet<string>; readonly missing: readonly string[] } {
    const roots = this.#wanted.flatMap((one) => {
      const found = this.#offering(one, undefined);
      if (found.length > 0) return found;
      throw new SourceError(
        `the selected suites have no binary package ${one.name}${one.version && `=${one.version}`}; check --suite, --component and --arch`,
      );
    });
    const machines = [...this.#architectures].filter((one) => one !== "all");
    const [paths, missing] = [new Set<string>(), new Set<string>()];
    for (const machine of machines.length > 0 ? machines : ["all"])
      for (const one of this.#closure(roots, machine, missing))
        for (const path of [...one.paths, ...(this.#sources.get(one.source) ?? [])])
          paths.add(path);
    return { paths, missing: [...missing].sort() };
  }

  /** Of several alternatives, apt takes the first that it can install. */
  #closure(roots: readonly Package[], machine: string, missing: Set<string>): ReadonlySet<Package> {
    const chosen = new Set(roots.filter((one) => runsOn(one, machine)));
    for (const { needs, architecture } of chosen)
      for (const alternatives of needs.split(",").filter((text) => text.trim() !== "")) {
        const relations = alternatives.split("|").map(parseRelation);
        const found = relations
          .map((one) =>
            this.#offering(
              one,
              one.architecture ?? (architecture === "all" ? machine : architecture),
            ),
          )
          .find((all) => all.length > 0);
        if (found === undefined) missing.add(relations[0]?.name ?? "");
        for (const one of found ?? []) chosen.add(one);
      }
    return chosen;
  }

  #offering(relation: Relation, machine: string | undefined): readonly Package[] {
    const [real = [], virtual = []] = [this.#real, this.#virtual].map((offers) =>
      (offers.get(relation.name) ?? []).flatMap(([version, from]) =>
        runsOn(from, machine) && satisfies(version, relation) ? from : [],
      ),
    );
    return real.length > 0 ? real : virtual;
  }
}

const runsOn = ({ architecture }: Package, machine: string | undefined): boolean =>
  machine === undefined || architecture === "all" || architecture === machine;
