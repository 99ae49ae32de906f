// npm requests `NAME`, for which a web server sends `NAME/index.html`, and it needs absolute URLs in there.

import { readFileSync, utimesSync, writeFileSync } from "node:fs";
import { encodePath } from "../../../core/base/index.ts";
import { parseLeniently, pointTarballs, tarballsIn } from "../../shared/repository-layout/index.ts";
import type { PathRecord } from "./ledger.ts";
import type { Placement } from "./place-files.ts";
import { type ExportedTree, saveRecord } from "./stored-files.ts";

const packumentBytesMax = 64 * 1024 * 1024;

/** How a generated file begins. */
const ownPrefix = '{"_smalti":1,';

/** Whether {@link writePackuments} has written a file, and will keep it current. */
export function isStaticPackument(tree: ExportedTree, path: string): boolean {
  return (
    path.endsWith("/index.html") &&
    tree.ledger.get(path.replace(/html$/, "json")) !== undefined &&
    readText(tree, path).startsWith(ownPrefix)
  );
}

/** Returns the directories of the npm packages among some records. */
export function packagesAmong(batches: Iterable<readonly PathRecord[]>): ReadonlySet<string> {
  const packages = new Set<string>();
  for (const batch of batches)
    for (const { path } of batch) {
      const directory = /^(.+)\/(index\.json|-\/[^/]+)$/s.exec(path)?.[1];
      if (directory !== undefined) packages.add(directory);
    }
  return packages;
}

/** Writes or removes `index.html` for each package. It lists only tarballs of this web root. The tree's own files win. */
export function writePackuments(
  placement: Placement,
  packages: Iterable<string>,
  external: string,
): void {
  for (const name of packages) writePackument(placement, name, external);
}

function writePackument({ tree, staging }: Placement, name: string, external: string): void {
  const { ledger, directory } = tree;
  const path = `${name}/index.html`;
  const record = ledger.get(path);
  if (record?.wanted || directory.stat(path)?.isDirectory()) return;
  const text = packumentFor(tree, name, `${external}/${encodePath(`${tree.name}/${name}`)}`);
  const old = readText(tree, path);
  if (text === undefined && !old.startsWith(ownPrefix)) return;
  // A run without the option has taken the file for a deleted one.
  if (record) ledger.transact([record], () => saveRecord(tree, { ...record, stored: undefined }));
  if (text === undefined) directory.remove(path);
  else if (old !== text) replace({ tree, staging }, path, text);
}

function replace(
  { tree: { directory }, staging }: Pick<Placement, "tree" | "staging">,
  path: string,
  text: string,
): void {
  staging.open();
  const temporary = staging.temporary();
  writeFileSync(temporary, text, { flag: "wx" });
  // `If-Modified-Since` would miss a change within one second.
  const timeS = Math.floor(
    Math.max(Date.now(), (directory.stat(path)?.mtimeMs ?? 0) + 1000) / 1000,
  );
  utimesSync(temporary, timeS, timeS);
  directory.moveIn(temporary, path);
}

function packumentFor(tree: ExportedTree, name: string, url: string): string | undefined {
  const isCurrent = (path: string): boolean =>
    tree.ledger.get(`${name}/${path}`)?.status === "current";
  if (!isCurrent("index.json")) return undefined;
  const packument = parseLeniently(readText(tree, `${name}/index.json`));
  if (tarballsIn(packument).length === 0 && packument["dist-tags"] === undefined) return undefined;
  pointTarballs(packument, (file) =>
    isCurrent(`-/${file}`) ? `${url}/-/${encodeURIComponent(file)}` : "omit",
  );
  try {
    // Browsers take this file for HTML.
    return ownPrefix + JSON.stringify(packument).slice(1).replaceAll("<", "\\u003c");
  } catch {
    // It is nested too deeply, which must not stop the export.
    return undefined;
  }
}

function readText({ directory }: ExportedTree, path: string): string {
  const stat = directory.stat(path);
  return stat?.isFile() && stat.size <= packumentBytesMax
    ? readFileSync(directory.pathOf(path), "utf8")
    : "";
}
