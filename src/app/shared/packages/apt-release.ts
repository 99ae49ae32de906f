// The `Release` file of a suite, as the Debian wiki's DebianRepository/Format describes it.

import { type RepositorySettings, releaseDateS } from "../repository-layout/index.ts";
import { foreignIndexError, type RepositoryView } from "./package-format.ts";

/** A `Release` file. */
export interface Suite {
  readonly dateS: number;
  /** The values of the fields that smalti does not derive, by their names. */
  readonly fields: ReadonlyMap<string, string>;
  /** Declared ones need no index. */
  readonly architectures: readonly string[];
  readonly components: readonly string[];
  /** Path below the suite → its hash and size. */
  readonly files: ReadonlyMap<string, string>;
  /** Releases up to 0.4.0 edit only version 1. They would drop what version 2 adds. */
  readonly version: 1 | 2;
}

/** apt warns a user whose architecture a suite does not declare. */
const defaultArchitectures =
  "amd64 arm64 armel armhf i386 loong64 mips64el ppc64el riscv64 s390x".split(" ");
const derivedField =
  /^(date|valid-until|signed-by|architectures|components|acquire-by-hash|no-support-for-architecture-all|x-smalti|md5sum|sha\d+)$/i;
const indexRow =
  /^ (\w{64} \d+) (\w[\w.+-]*\/(?:(?:debian-installer\/)?binary-[\w-]+\/Packages|source\/Sources)(?:\.gz)?)$/gm;

/** Parses a `Release` of any tool. It keeps only the fields of one line. */
export function parseRelease(text: string): Suite {
  const lines = Array.from(
    text.matchAll(/^(\w[\w-]*): *(\S.*)$/gm),
    ([, name = "", value = ""]) => [name, value.trimEnd()] as const,
  );
  const wordsOf = (field: string): readonly string[] =>
    lines.find(([name]) => name.toLowerCase() === field)?.[1].split(/\s+/) ?? [];
  return {
    dateS: releaseDateS(text) ?? 0,
    fields: new Map(lines.filter(([name]) => !derivedField.test(name))),
    architectures: wordsOf("architectures"),
    components: wordsOf("components"),
    files: new Map(Array.from(text.matchAll(indexRow), ([, sum = "", path = ""]) => [path, sum])),
    version: text.includes("\nX-Smalti: 1\n") ? 1 : 2,
  };
}

/** Whether smalti has written a `Release`. */
export const isOwnRelease = (text: string): boolean => /\nX-Smalti: [12]\n/.test(text);

/** Returns the suites by the names of their directories. A link is another name for one of them. Throws FOREIGN_INDEX. */
export async function readSuites(view: RepositoryView): Promise<ReadonlyMap<string, Suite>> {
  const suites = new Map<string, Suite>();
  for (const name of await view.list("dists")) {
    const text = (await view.read(`dists/${name}/Release`))?.toString();
    if (text === undefined && (await view.entry(`dists/${name}/InRelease`)) === undefined) continue;
    if (text === undefined || !isOwnRelease(text)) throw foreignIndexError(`dists/${name}/Release`);
    suites.set(name, parseRelease(text));
  }
  return suites;
}

/** The architectures that some indices are for. */
export const architecturesOf = (paths: Iterable<string>): readonly string[] => [
  ...new Set([...paths].flatMap((path) => /(?<=\/binary-)[^/]+/.exec(path) ?? [])),
];

/** The components that some indices are in. */
export const componentsOf = (paths: Iterable<string>): readonly string[] => [
  ...new Set([...paths].map((path) => path.slice(0, path.indexOf("/")))),
];

const settingFields = { Origin: "origin", Label: "label", Description: "description" } as const;

/** Returns a suite with some settings. An empty text removes its field. */
export function withSettings(suite: Suite, settings: RepositorySettings): Suite {
  const fields = new Map(suite.fields);
  for (const [name, key] of Object.entries(settingFields)) {
    const value = settings[key];
    if (value === "") fields.delete(name);
    else if (value !== undefined) fields.set(name, value);
  }
  const { architectures = suite.architectures } = settings;
  const isFirst = suite.version === 1 && fields.size === 2 && settings.architectures === undefined;
  return { ...suite, fields, architectures, version: isFirst ? 1 : 2 };
}

/** Returns a suite without indices. */
export function newSuite(name: string, settings: RepositorySettings): Suite {
  const fields = new Map([
    ["Suite", name],
    ["Codename", name],
  ]);
  const empty = { dateS: 0, architectures: defaultArchitectures, components: [], files: new Map() };
  return withSettings({ ...empty, fields, version: 1 }, settings);
}

/** Returns a suite that an edit continues. Version 1 has nothing but its indices, whatever a copy has put there. */
export function continuedSuite(name: string, suite: Suite): Suite {
  return suite.version === 2
    ? suite
    : { ...newSuite(name, {}), dateS: suite.dateS, files: suite.files };
}

/** The text of a `Release`. */
export function releaseText(suite: Suite): string {
  const paths = [...suite.files.keys()].sort();
  const list = (...names: readonly string[]): string => [...new Set(names)].sort().join(" ");
  const lines = [
    ...[...suite.fields].map(([name, value]) => `${name}: ${value}`),
    `Date: ${new Date(suite.dateS * 1000).toUTCString().replace("GMT", "UTC")}`,
    `Architectures: ${list(...suite.architectures, ...architecturesOf(paths))}`,
    `Components: ${list(...suite.components, ...componentsOf(paths))}`,
    "Acquire-By-Hash: yes",
    `X-Smalti: ${suite.version}`,
    "SHA256:",
    ...paths.map((path) => ` ${suite.files.get(path)} ${path}`),
  ];
  return `${lines.join("\n")}\n`;
}
