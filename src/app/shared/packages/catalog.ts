// What the page of a repository shows of one index.

import { tryReadPage } from "../import/index.ts";
import { debianSortKey } from "../repository-layout/index.ts";
import { AptTable } from "./apt-table.ts";
import { BlockGzip } from "./block-gzip.ts";
import { formatOfIndex } from "./formats.ts";
import { npmEntries } from "./npm-index.ts";
import { demand, type ListedEntry, type PackageFormat } from "./package-format.ts";
import { pythonEntries } from "./python-index.ts";

/** An index and its content; for `repomd.xml`, that of its primary list. */
export interface CatalogSource {
  readonly index: string;
  readonly bytes: Uint8Array;
}

/** One file of a package. */
export interface CatalogRow {
  readonly version: string;
  readonly architecture: string;
  readonly summary: string;
  readonly path: string;
  readonly timeMs?: number | undefined;
  readonly marks: readonly string[];
  /** For Debian packages, which several indices list: a host sorts by this text, and compares no versions. */
  readonly order: string;
}

/** The packages of an index. */
export interface Catalog {
  /** Name → lines with the JSON of a {@link CatalogRow}: the version that clients choose, and then the newest. */
  readonly packages: ReadonlyMap<string, string>;
  readonly characters: number;
}

type Row = Omit<CatalogRow, "order">;

const catalogMax = {
  rowsPerName: 500,
  versionCharacters: 80,
  rowCharacters: 4096,
  linkCharacters: 1024,
  names: 250_000,
  characters: 2 ** 26,
};

function* entriesOf(
  { name }: PackageFormat,
  { index, bytes }: CatalogSource,
): Generator<ListedEntry> {
  const content = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const directory = index.replace(/\/index\.json$/, "");
  switch (name) {
    case "apt":
      return yield* new AptTable(new BlockGzip(index, content)).entries();
    case "npm":
      return yield* npmEntries(directory, JSON.parse(content.toString()));
    case "python": {
      const page = tryReadPage("json", content.toString());
      return yield* page ? pythonEntries(directory.slice("simple/".length), page) : [];
    }
    case "rpm":
      for (const text of new BlockGzip(index, content).entries("</package>\n"))
        yield [/<location href="([^"]+)"/.exec(text)?.[1] ?? "", text];
  }
}

/** Positive for what clients prefer to a higher version. */
const rankOf = ({ marks }: Row): number =>
  Number(marks.includes("latest")) - Number(marks.includes("yanked"));

function linesOf(format: PackageFormat, rows: Row[]): string {
  rows.sort((a, b) => format.compareVersions(b.version, a.version));
  const chosen = rows.reduce((best, row) => (rankOf(row) > rankOf(best) ? row : best));
  return [chosen, ...rows.filter((row) => row !== chosen)]
    .slice(0, catalogMax.rowsPerName)
    .map((row) =>
      JSON.stringify({ ...row, order: format.name === "apt" ? debianSortKey(row.version) : "" }),
    )
    .filter((line) => line.length <= catalogMax.rowCharacters)
    .join("\n");
}

function readCatalog(source: CatalogSource): Catalog {
  const format = formatOfIndex(source.index);
  const byName = new Map<string, Row[]>();
  for (const [path, text] of entriesOf(format, source)) {
    const { name, version, architecture, summary, timeMs, marks } = format.describe(path, text);
    if (encodeURIComponent(path.toWellFormed()).length > catalogMax.linkCharacters) continue;
    const row = {
      version: version.slice(0, catalogMax.versionCharacters),
      architecture,
      summary,
      path,
      timeMs,
      marks,
    };
    if (byName.get(name)?.push(row) === undefined) byName.set(name, [row]);
  }
  const packages = new Map(Array.from(byName, ([name, rows]) => [name, linesOf(format, rows)]));
  const characters = [...packages].reduce(
    (sum, [name, text]) => sum + name.length + text.length + 64,
    0,
  );
  const isValid = ([name, text]: readonly [string, string]): boolean =>
    /^[!-~]{1,214}$/.test(name) && text !== "";
  demand(
    packages.size <= catalogMax.names &&
      characters <= catalogMax.characters &&
      [...packages].every(isValid),
    "too large",
  );
  return { packages, characters };
}

/** Gives `undefined` for an index that is invalid, or that makes all of them together too large. */
export function catalogsOf(sources: readonly CatalogSource[]): readonly (Catalog | undefined)[] {
  let characters = 0;
  return sources.map((source) => {
    try {
      const catalog = characters <= catalogMax.characters ? readCatalog(source) : undefined;
      characters += catalog?.characters ?? 0;
      return characters <= catalogMax.characters ? catalog : undefined;
    } catch {
      return undefined;
    }
  });
}
