import type { ExpectedContent } from "../http/archive-client.ts";
import type { ImportProgress } from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { AptOptions } from "./apt-options.ts";
import { fieldOf, linesOf, type Stanza, stanzasOf, wordsOf } from "./deb822.ts";

/** Fields of hashes that an import can check, strongest first, with the number of their hexadecimal digits. */
export const hashFields = [
  { field: "SHA512", name: "sha512", digits: 128 },
  { field: "SHA256", name: "sha256", digits: 64 },
  { field: "SHA1", name: "sha1", digits: 40 },
] as const;

/** Maximum number of components in a suite; Debian has four. Each index is compared with all of them. */
const componentsMax = 1000;

/** An index that a Release file names, relative to its directory. */
export interface AptIndex {
  readonly name: string;
  readonly expected: ExpectedContent;
  readonly component?: string | undefined;
  /** `source` for source packages; `undefined` for indices of every architecture. */
  readonly architecture?: string | undefined;
}

/** A parsed Release file. */
export interface Release {
  readonly indices: readonly AptIndex[];
  readonly components: ReadonlySet<string>;
  readonly architectures: ReadonlySet<string>;
  /** Whether clients request indices by their hash. */
  readonly isByHash: boolean;
}

/** Parses the text of a Release file. `location` names it in errors. Throws {@link SourceError}. */
export function readRelease(text: string, location: string, progress: ImportProgress): Release {
  const [release = new Map()] = stanzasOf(text);
  const declared = wordsOf(release, "Components");
  if (declared.length > componentsMax)
    throw new SourceError(`${location} has more than ${componentsMax} components`);
  const indices = indicesIn(release, declared, location);
  warnIfAptRejects(release, location, progress);
  const packages = indices.filter(({ name }) => packageIndexKind(name) !== undefined);
  const components = new Set(packages.flatMap(({ component }) => component ?? []));
  for (const component of declared)
    if (!components.has(stripPrefix(component))) components.add(component);
  const architectures = new Set(packages.flatMap(({ architecture }) => architecture ?? []));
  for (const architecture of wordsOf(release, "Architectures")) architectures.add(architecture);
  const isByHash = /^(yes|true|with|on|enable|1)$/i.test(fieldOf(release, "Acquire-By-Hash") ?? "");
  return { indices, components, architectures, isByHash };
}

function indicesIn(
  release: Stanza,
  declared: readonly string[],
  location: string,
): readonly AptIndex[] {
  const sums = sumsIn(release, location);
  if (sums.size === 0)
    throw new SourceError(
      fieldOf(release, "MD5Sum") === undefined
        ? `${location} is not a Release file: it names no indices (is it a login or error page?)`
        : `${location} names its indices by MD5 only, which is too weak to check them. Import this archive with the kind http or rsync`,
    );
  return [...sums].map(([name, expected]) => ({
    name,
    expected,
    component: componentIn(name, declared),
    architecture: architectureIn(name),
  }));
}

/** Merges the hash lists of a Release file, which may name different files. */
function sumsIn(release: Stanza, location: string): ReadonlyMap<string, ExpectedContent> {
  const sums = new Map<string, ExpectedContent>();
  for (const { field, name, digits } of hashFields) {
    for (const line of linesOf(release, field)) {
      const sum = parseSumLine(line, digits);
      if (sum === undefined)
        throw new SourceError(
          `${location}: ${field} has the line ${JSON.stringify(line.slice(0, 200))}; expected a hash, a size and a name`,
        );
      const path = normalisePath(sum.name);
      sums.set(path, { ...sums.get(path), size: sum.size, [name]: sum.hash });
    }
  }
  return sums;
}

/** Parses a line of a hash list: hash, size and name. */
export function parseSumLine(
  line: string,
  digits: number,
): { readonly hash: string; readonly size: number; readonly name: string } | undefined {
  const [hash = "", size = "", name = "", ...more] = line.split(/\s+/);
  const isSum = hash.length === digits && /^[0-9a-f]+$/i.test(hash) && name !== "";
  return isSum && more.length === 0 && isSize(size)
    ? { hash: hash.toLowerCase(), size: Number(size), name }
    : undefined;
}

/** Whether a text is a number of bytes that a file can have. */
export const isSize = (text: string): boolean =>
  /^\d{1,16}$/.test(text) && Number.isSafeInteger(Number(text));

/**
 * Normalises a path as web servers do, which merge slashes and resolve `.` and `..`. Throws {@link SourceError} if it
 * leads out of its root.
 */
export function normalisePath(path: string): string {
  const names: string[] = [];
  for (const name of path.split("/")) {
    if (name === "" || name === ".") continue;
    if (name !== "..") names.push(name);
    else if (names.pop() === undefined)
      throw new SourceError(
        `an index names the path ${JSON.stringify(path)}, which is not inside the archive`,
      );
  }
  return names.join("/");
}

/** Warns of reasons why apt will reject the imported suite. The importing user cannot fix them. */
function warnIfAptRejects(release: Stanza, location: string, { onNote }: ImportProgress): void {
  const date = fieldOf(release, "Date");
  const until = fieldOf(release, "Valid-Until");
  if (until !== undefined && !(Date.parse(until) > Date.now()))
    onNote?.(
      `${location} has expired (Valid-Until: ${JSON.stringify(until)}). apt refuses it, unless its users set Check-Valid-Until=no`,
    );
  if (date !== undefined && Date.parse(date) > Date.now() + futureMs)
    onNote?.(
      `${location} is not valid yet (Date: ${JSON.stringify(date)}). apt refuses it until then`,
    );
  if (fieldOf(release, "SHA256") === undefined && fieldOf(release, "SHA512") === undefined)
    onNote?.(`${location} has no SHA-256, without which apt refuses it`);
}

/** Milliseconds by which the clock of an archive may be ahead, as for apt (`Acquire::Max-FutureTime`). */
const futureMs = 10_000;

/** A component without the directory that old security archives put before it, as in `updates/main`. */
const stripPrefix = (component: string): string => component.replace(/^.*\//, "");

/** Returns the component of an index: the declared one that starts its path, or else the part before `binary-…`. */
function componentIn(name: string, declared: readonly string[]): string | undefined {
  const found = [...declared, ...declared.map(stripPrefix)].find((component) =>
    name.startsWith(`${component}/`),
  );
  return found ?? /^(.+?)\/(?:debian-installer\/)?(?:binary-[^/]+|source)\//.exec(name)?.[1];
}

/** Whether the user's name for a component or architecture matches the archive's. */
const isSame = (requested: string, known: string): boolean =>
  requested === known || stripPrefix(requested) === known || requested === stripPrefix(known);

/** Returns the architecture of an index, `source` for source packages. */
function architectureIn(name: string): string | undefined {
  const [, binary, source, other] =
    /(?:^|\/)(?:binary-([^/.]+)\/|(source)\/|(?:Contents|Components|Commands)-(?:udeb-)?([^/.]+)(?:\.[^/]*)?$)/.exec(
      name,
    ) ?? [];
  return binary ?? source ?? other;
}

/** Name of an index without its compression suffix. */
export const stemOf = (name: string): string => name.replace(/\.(gz|xz|bz2|lzma|zst)$/, "");

/** Whether an index names binary or source packages; `undefined` for other indices. */
export function packageIndexKind(name: string): "Packages" | "Sources" | undefined {
  const last = stemOf(name).replace(/^.*\//, "");
  return last === "Packages" || last === "Sources" ? last : undefined;
}

type Selection = Pick<AptOptions, "components" | "architectures">;

/** Whether the user selected an index. Indices without a component or architecture are never excluded by it. */
export function isSelected(
  { component, architecture }: AptIndex,
  { components, architectures }: Selection,
): boolean {
  if (component !== undefined && components.length > 0)
    if (!components.some((selected) => isSame(selected, component))) return false;
  // Clients of every architecture also need the packages for `all`.
  if (architecture === undefined || architecture === "all" || architectures.length === 0)
    return true;
  return architectures.includes(architecture);
}

/**
 * Throws {@link SourceError} if no suite knows a chosen component or architecture, and reports suites that have no
 * packages for it. apt only warns, but then a mistyped name would give an empty mirror.
 */
export function checkSelection(
  releases: ReadonlyMap<string, Release>,
  { components, architectures }: Selection,
  { onNote }: ImportProgress,
): void {
  if (releases.size === 0) return;
  for (const [flag, selection, releaseField, indexField] of [
    ["--component", components, "components", "component"],
    ["--arch", architectures, "architectures", "architecture"],
  ] as const) {
    // Archives that name no index for `all` list such packages in those of every architecture.
    for (const selected of selection.filter((name) => name !== "all")) {
      const all = [...releases];
      if (
        !all.some(([, release]) =>
          [...release[releaseField]].some((known) => isSame(selected, known)),
        )
      )
        throw new SourceError(
          `${suiteNames(all)}: there is no ${flag} ${selected}; known: ${formatNames(all.flatMap(([, release]) => [...release[releaseField]]))}`,
        );
      const emptySuites = all.filter(([, { indices }]) =>
        indices.every(
          ({ name, [indexField]: known }) =>
            packageIndexKind(name) === undefined || !isSame(selected, known ?? ""),
        ),
      );
      if (emptySuites.length > 0)
        onNote?.(`${suiteNames(emptySuites)}: no index of packages for ${flag} ${selected}`);
    }
  }
}

const suiteNames = (suites: readonly (readonly [string, Release])[]): string =>
  suites.map(([suite]) => suite).join(", ");

/** Maximum number of names that an error lists. */
const listedMax = 50;

/** Lists names from the archive, except those that could not be typed as an argument. */
function formatNames(names: readonly string[]): string {
  const known = [...new Set(names)].filter((name) => /^[\w.+~/-]{1,64}$/.test(name)).sort();
  const more = known.length - listedMax;
  return `${known.slice(0, listedMax).join(", ") || "none"}${more > 0 ? ` and ${more} more` : ""}`;
}
