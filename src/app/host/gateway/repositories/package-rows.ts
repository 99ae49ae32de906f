// Selects what the page of a repository shows.

import type { CatalogRow } from "../../../shared/packages/index.ts";
import type { FormatName } from "../../../shared/repository-layout/index.ts";
import { type CatalogReader, indicesOfName, type Overview, type ReadIndex } from "./catalogs.ts";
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
  readonly catalogs: CatalogReader;
  readonly overview: Overview;
  /** Resolves when the visitor may use the event loop again. */
  readonly pause: () => Promise<void>;
}

/** The lines that are read for one name, whatever its indices hold. There are fewer indices than that. */
const linesMax = 1000;

/** Returns up to `count` rows of each index, with one row for a file that is in several suites. */
export function rowsOf(
  name: string,
  indices: readonly Omit<ReadIndex, "file">[],
  count: number,
): readonly VersionRow[] {
  const listing = indices.filter(({ catalog }) => catalog.packages.has(name));
  const share = Math.min(count, Math.floor(linesMax / listing.length));
  const rows = new Map<string, VersionRow & { readonly suites: string[] }>();
  for (const { format, index, catalog } of listing)
    for (const line of catalog.packages.get(name)?.split("\n", share) ?? []) {
      const parsed = JSON.parse(line) as CatalogRow;
      const row = rows.get(parsed.path) ?? { ...parsed, format, suites: [] as string[] };
      if (format === "apt") row.suites.push(index.split("/")[1] ?? "");
      rows.set(row.path, row);
    }
  return Array.from(rows.values(), (row) => ({ ...row, suites: [...new Set(row.suites)] })).sort(
    (a, b) => Number(a.order < b.order) - Number(a.order > b.order),
  );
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
  { repository, catalogs, overview, pause }: RowSource,
  isBrief: boolean,
): Promise<readonly NamedRows[]> {
  const own = await catalogs.read(
    repository,
    names.flatMap((name) => indicesOfName(repository, name)),
  );
  const found: NamedRows[] = [];
  await pause();
  for (const name of names) {
    const indices = own.filter(({ catalog }) => catalog.packages.has(name));
    const all = rowsOf(name, [...overview.tables, ...indices], isBrief ? 1 : linesMax);
    const rows = await completed(repository, isBrief ? firstOfEachFormat(all) : all);
    found.push({ name, rows });
    await pause();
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
  const { 0: first = [], 1: others = [] } = Object.groupBy(names, (name) =>
    Math.sign(name.toLowerCase().indexOf(text)),
  );
  return [...first, ...others];
}
