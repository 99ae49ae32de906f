// Selects what the page of a repository shows.

import { yieldIfDue } from "../../../shared/async/index.ts";
import type { CatalogRow } from "../../../shared/packages/index.ts";
import { compareDebianVersions, type FormatName } from "../../../shared/repository-layout/index.ts";
import { type Catalogs, indicesOfName, type Overview, type ReadIndex } from "./catalogs.ts";
import type { ServedRepository } from "./served-repository.ts";

/** A file of a package, and the suites that list it. */
export interface VersionRow extends CatalogRow {
  readonly format: FormatName;
  readonly suites: readonly string[];
}

/** The packages of one name. The first row of each format is the version that clients choose. */
export interface NamedRows {
  readonly name: string;
  readonly rows: readonly VersionRow[];
}

/** Where rows come from. */
export interface RowSource {
  readonly repository: ServedRepository;
  readonly catalogs: Catalogs;
  readonly overview: Overview;
}

const rowsMax = 500;

/** Returns the first `count` rows of each index, with one row for a file that is in several suites. */
function rowsOf(name: string, indices: readonly ReadIndex[], count: number): readonly VersionRow[] {
  const rows = new Map<string, VersionRow>();
  for (const { format, index, catalog } of indices)
    for (const line of rows.size < rowsMax
      ? (catalog.packages.get(name)?.split("\n", count) ?? [])
      : []) {
      const row = JSON.parse(line) as CatalogRow;
      const suites = new Set(rows.get(row.path)?.suites);
      if (format === "apt") suites.add(index.split("/")[1] ?? "");
      rows.set(row.path, { ...row, format, suites: [...suites] });
    }
  const all = [...rows.values()];
  const debian = all.filter(({ format }) => format === "apt");
  return [
    ...debian.sort((a, b) => compareDebianVersions(b.version, a.version)),
    ...all.filter(({ format }) => format !== "apt"),
  ];
}

/** Adds what only the files tell: the time of a Debian package, and the summary of a Python package. */
async function completed(
  repository: ServedRepository,
  rows: readonly VersionRow[],
): Promise<readonly VersionRow[]> {
  const { host, place } = repository;
  const wheel = rows.find(({ format, path }) => format === "python" && path.endsWith(".whl"));
  const metadata = wheel ? await repository.text(`${wheel.path}.metadata`, 8192) : "";
  const summary = /^Summary: *(.{0,300})/m.exec(metadata.split(/\n\r?\n/, 1)[0] ?? "")?.[1] ?? "";
  return rows.map((row) => ({
    ...row,
    summary: row.format === "python" ? summary : row.summary,
    timeMs:
      row.timeMs ??
      (repository.entry(row.path) &&
        host.archive.changedMs(place.tree, repository.inTree(row.path), place.record.height)),
  }));
}

/** Returns the rows of some names: with `isBrief`, only the first of each index. */
export async function readRows(
  names: readonly string[],
  { repository, catalogs, overview }: RowSource,
  isBrief: boolean,
): Promise<readonly NamedRows[]> {
  const own = await catalogs.read(
    repository,
    names.flatMap((name) => indicesOfName(repository, name)),
  );
  const found: NamedRows[] = [];
  for (const name of names) {
    const indices = own.filter(({ catalog }) => catalog.packages.has(name));
    const all = rowsOf(name, [...overview.tables, ...indices], isBrief ? 1 : rowsMax);
    const rows = await completed(repository, isBrief ? firstOfEachFormat(all) : all);
    found.push({ name, rows });
    await yieldIfDue();
  }
  return found;
}

function firstOfEachFormat(rows: readonly VersionRow[]): readonly VersionRow[] {
  return [...new Set(rows.map(({ format }) => format))].flatMap((format) => {
    const own = rows.filter((row) => row.format === format);
    const first =
      own.find(({ version, summary }) => summary && version === own[0]?.version) ?? own[0];
    const suites = own.flatMap((row) => (row.version === first?.version ? row.suites : []));
    return first ? { ...first, suites: [...new Set(suites)] } : [];
  });
}

/** Returns the names that contain a text. The best matches come first. */
export function searchNames(names: readonly string[], find: string): readonly string[] {
  if (find === "") return names;
  const text = find.toLowerCase();
  const matches = names.filter((name) => name.toLowerCase().includes(text));
  const begins = (name: string): boolean => name.toLowerCase().startsWith(text);
  return [...matches.filter(begins), ...matches.filter((name) => !begins(name))];
}
