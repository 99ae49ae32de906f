import { shellQuote } from "../../../../core/base/index.ts";
import type { NamedEntry } from "../../../../core/mirror/index.ts";
import { consoleRoute } from "../../../shared/api/index.ts";
import type { ClientUsage } from "../../../shared/repository-layout/index.ts";
import type { ListingPage } from "../files/listings.ts";
import { installSection } from "./package-pages.ts";
import { breadcrumbs, dateText, escapeHtml, htmlPage } from "./page.ts";
import { type VerifiedLinks, verifiedAttribute, verifiedNote } from "./verified-links.ts";

/** A listing with at least this many entries has a search field. */
const searchEntriesMin = 20;

const howToInstall =
  "<p>Get <code>smalti</code> from the publisher of these files, or build it from its source; never take it from a mirror that you want to verify. It installs as a Debian package, or with <code>npm install --global FILE</code>.</p>";

function sizeText(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  return `${unit === 0 ? value : value.toFixed(1)} ${units[unit] ?? ""}`;
}

/** Returns when a file last changed, in POSIX milliseconds, if that is known. */
type ChangedMs = (name: string) => number | undefined;

function row({ name, entry }: NamedEntry, changedMs: ChangedMs, verified?: VerifiedLinks): string {
  const attribute = verified && entry.kind === "file" ? verifiedAttribute(verified, name) : "";
  const slash = entry.kind === "directory" ? "/" : "";
  const link = `<a href="${encodeURIComponent(name)}${slash}"${attribute}>${escapeHtml(name)}${slash}</a>`;
  const target = entry.kind === "link" ? ` → ${escapeHtml(entry.target)}` : "";
  const size = entry.kind === "file" ? sizeText(entry.size) : "";
  const date = entry.kind === "directory" ? "" : dateText(changedMs(name));
  return `<tr><td>${link}${target}</td><td class="n">${size}</td><td class="n">${date}</td></tr>`;
}

/** A directory, with the facts that its listing shows. */
export interface ListedDirectory extends ListingPage {
  /** Names in the URL: `@HEIGHT` first if it names one, then the tree. */
  readonly names: readonly string[];
  readonly height: number;
  /** When that height was published, POSIX milliseconds. */
  readonly tsMs: number;
  readonly moniker: string;
  /** The download link of this directory. */
  readonly link?: string | undefined;
  readonly verified?: VerifiedLinks | undefined;
  /** What the client searches for; empty if it wants everything. */
  readonly find: string;
  /** A file that the host generates in this directory, unless the tree has it. */
  readonly generated?: string | undefined;
  readonly changedMs?: ChangedMs;
  /** For a package repository. */
  readonly usage?: readonly ClientUsage[];
}

/** Returns the HTML listing of a directory. It works without script. */
export function directoryPage(page: ListedDirectory): string {
  const { names, moniker, entries, changedMs = () => undefined } = page;
  const rootHref = names.length === 0 ? "./" : "../".repeat(names.length);
  const isRoot = names.length === 0 || (names.length === 1 && names[0]?.startsWith("@") === true);
  const path = names.filter((name, i) => i > 0 || !name.startsWith("@")).join("/");
  const listCommand =
    page.link === undefined
      ? ""
      : `<p>To list them with verification: <kbd>smalti ls ${escapeHtml(shellQuote(page.link))}</kbd></p>`;
  const intro = isRoot
    ? `<p>Every mirror of this network serves these files. To verify that, <a href="${rootHref}${consoleRoute.url({}).slice(1)}" rel="nofollow">check whether the mirrors agree</a>.</p>${listCommand}`
    : `<p>To download and verify this directory: <kbd>smalti get ${escapeHtml(shellQuote(page.link ?? path))}</kbd></p>
<p>To verify a file that you already have, <a href="${rootHref}${consoleRoute.url({}).slice(1)}#file" rel="nofollow">drop it into the console</a>.</p>`;
  const parent =
    names.length === 0 ? "" : '<tr><td><a href="../">../</a></td><td></td><td></td></tr>';
  const rows = entries.map((entry) => row(entry, changedMs, page.verified)).join("\n");
  return htmlPage({
    title: escapeHtml(path === "" ? "Files" : path),
    moniker: escapeHtml(moniker),
    up: rootHref,
    body: `<div class="head"><h1>${breadcrumbs(names)}</h1>${searchField(page)}</div>
${(page.usage ?? []).map((one) => installSection(one)).join("")}<details><summary>${isRoot ? "Verify these files" : "Download and verify these files"}</summary>${intro}${howToInstall}</details>${page.verified ? verifiedNote(page.verified, rootHref) : ""}
<table class="files"><thead><tr><th aria-sort="ascending">Name</th><th class="n">Size</th><th class="n">Last modified (UTC)</th></tr></thead>
<tbody>${parent}${rows}${generatedRow(page)}</tbody></table>
${footer(page, rootHref)}`,
  });
}

function generatedRow({ generated: name, entries, find }: ListedDirectory): string {
  if (name === undefined || find !== "" || entries.some((entry) => entry.name === name)) return "";
  return `<tr><td><a href="${encodeURIComponent(name)}">${escapeHtml(name)}</a></td><td></td><td></td></tr>`;
}

function searchField({ total, find, usage = [] }: ListedDirectory): string {
  const isRepository = usage.length > 0;
  if (total < searchEntriesMin && find === "") return "";
  return `<form role="search">${isRepository ? '<input type="hidden" name="files">' : ""}<input type="search" name="find" value="${escapeHtml(find)}" aria-label="Search this directory by name" placeholder="Search ${total} entries" autocomplete="off" spellcheck="false"></form>`;
}

function footer(page: ListedDirectory, rootHref: string): string {
  const { names, height, tsMs, find, entries, total, more } = page;
  const count =
    find !== ""
      ? `${entries.length} of ${total} entries match “${escapeHtml(find)}”`
      : entries.length === total
        ? `${total} ${total === 1 ? "entry" : "entries"}`
        : `${entries.length} of ${total} entries`;
  const searchQuery = `${page.usage?.length ? "files&amp;" : ""}${find === "" ? "" : `find=${encodeURIComponent(find)}&amp;`}`;
  const next =
    more === undefined
      ? ""
      : ` <a rel="next" href="?${searchQuery}after=${encodeURIComponent(more)}">Next page, after ${escapeHtml(more)}</a>.`;
  const rest = names
    .filter((name, i) => i > 0 || !name.startsWith("@"))
    .map((name) => `${encodeURIComponent(name)}/`);
  const previousLink =
    height < 2
      ? ""
      : ` <a href="${rootHref}@${height - 1}/${rest.join("")}" rel="nofollow">View height ${height - 1}</a>`;
  return `<p class="small">${count} at height ${height}, published ${dateText(tsMs)}.${next}${previousLink}</p>`;
}
