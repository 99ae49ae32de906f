// The pages of a package repository. They work without script.

import { posix } from "node:path";
import type { ClientUsage, FormatName } from "../../../shared/repository-layout/index.ts";
import type { NamedRows, VersionRow } from "../repositories/package-rows.ts";
import { breadcrumbs, dateText, escapeHtml, htmlPage } from "./page.ts";

/** The commands for one client, and the fingerprint of the key that they install. */
export interface InstallSection extends ClientUsage {
  readonly fingerprint?: string | undefined;
}

interface Frame {
  /** Names in the URL of the repository. */
  readonly names: readonly string[];
  readonly moniker: string;
  readonly install: readonly InstallSection[];
}

const formatLabels: Readonly<Record<FormatName, string>> = {
  apt: "deb",
  rpm: "rpm",
  npm: "npm",
  python: "Python",
};
const installers: Readonly<Record<string, string>> = { apt: "apt-get install", rpm: "dnf install" };

const dayOf = (ms: number | undefined): string => dateText(ms).slice(0, 10);
const countText = (count: number): string =>
  `${count.toLocaleString("en")} package${count === 1 ? "" : "s"}`;
const small = (text: string): string =>
  text === "" ? "" : `<div class="small">${escapeHtml(text)}</div>`;
const placeOf = ({ format, suites }: VersionRow): string =>
  suites.join(", ") || formatLabels[format];

/** Returns the commands for one client: for any package, or unfolded for one. */
export function installSection(
  { format, client, lines, note, fingerprint }: InstallSection,
  name?: string,
): string {
  const isPlain = name !== undefined && /^[@\w][\w@/.+~-]*$/.test(name);
  const own = isPlain && installers[format] ? [`${installers[format]} ${name}`] : [];
  const commands = [
    ...lines.map((line) => (isPlain ? line.replace(/PACKAGE$/, name) : line)),
    ...own,
  ];
  const key = fingerprint
    ? `<p class="small">The key’s fingerprint is <code>${fingerprint}</code>. Compare it with the one that the publisher gives you.</p>`
    : "";
  return `<details${name === undefined ? "" : " open"}><summary>Install with ${client}</summary>${commands.map((line) => `<p><kbd>${escapeHtml(line)}</kbd></p>`).join("")}${key}${small(note ?? "")}</details>`;
}

function framed(
  { names, moniker }: Frame,
  parts: { readonly name?: string; readonly search: string; readonly body: string },
): string {
  const { name, search, body } = parts;
  return htmlPage({
    title: escapeHtml([...(name === undefined ? [] : [name]), names.join("/")].join(" · ")),
    moniker: escapeHtml(moniker),
    up: "../".repeat(names.length),
    body: `<div class="head"><h1>${breadcrumbs(names, name)}</h1><form role="search"><input type="search" name="find" ${search} aria-label="Search packages by name" autocomplete="off" spellcheck="false"></form></div>\n${body}`,
  });
}

function briefRow({ name, rows }: NamedRows): string {
  const link = `<a href="?package=${encodeURIComponent(name)}">${escapeHtml(name)}</a>`;
  if (rows.length === 0) return `<tr><td>${link}</td><td></td><td></td></tr>`;
  return rows
    .map(
      (row) =>
        `<tr><td>${link}${small(row.summary)}</td><td>${escapeHtml(row.version)}${small(placeOf(row))}</td><td class="n">${dayOf(row.timeMs)}</td></tr>`,
    )
    .join("\n");
}

/** One page of the packages of a repository. */
export function packagesPage(
  page: Frame & {
    readonly packages: readonly NamedRows[];
    readonly find: string;
    readonly counts: Readonly<Record<"total" | "matches" | "page" | "pages", number>>;
    readonly isPartial: boolean;
  },
): string {
  const { install, packages, find, counts, isPartial } = page;
  const query = find === "" ? "" : `find=${encodeURIComponent(find)}&amp;`;
  const link = (rel: string, number: number, text: string): string =>
    number < 1 || number > counts.pages
      ? ""
      : ` <a rel="${rel}" href="?${query}page=${number}">${text}</a>`;
  const found =
    find === ""
      ? countText(counts.total)
      : `${counts.matches.toLocaleString("en")} of ${countText(counts.total)} match “${escapeHtml(find)}”`;
  const position = counts.pages === 1 ? "" : ` Page ${counts.page} of ${counts.pages}.`;
  const table =
    packages.length === 0
      ? ""
      : `<table class="packages"><thead><tr><th>Package</th><th>Version</th><th class="n">Date</th></tr></thead>\n<tbody>${packages.map(briefRow).join("\n")}</tbody></table>`;
  return framed(page, {
    search: `value="${escapeHtml(find)}" placeholder="Search ${countText(counts.total)}"`,
    body: `${install.map((one) => installSection(one)).join("")}${table}
<p class="small">${found}.${isPartial ? " Some indices cannot be shown here." : ""}${position}${link("prev", counts.page - 1, "Previous")}${link("next", counts.page + 1, "Next")}</p>
<p class="small"><a href="?files">Browse and verify the files</a></p>`,
  });
}

function versionRow(row: VersionRow): string {
  const href = `./${row.path.split("/").map(encodeURIComponent).join("/")}`;
  const name = escapeHtml(posix.basename(row.path));
  const file = /(^|\/)\.\.(\/|$)/.test(row.path)
    ? name
    : `<a href="${escapeHtml(href)}">${name}</a>`;
  return `<tr><td>${file}</td><td>${escapeHtml(row.version)}${small([...row.suites, ...row.marks].join(", "))}</td><td class="n">${dayOf(row.timeMs)}</td></tr>`;
}

/** The versions of one package. */
export function packagePage(page: Frame & Pick<NamedRows, "name" | "rows">): string {
  const { name, rows, install } = page;
  const summary = rows.find((row) => row.summary !== "")?.summary ?? "";
  return framed(page, {
    name,
    search: 'placeholder="Search packages"',
    body: `<p>${escapeHtml(summary)}</p>${install.map((one) => installSection(one, name)).join("")}
<table class="packages"><thead><tr><th>File</th><th>Version</th><th class="n">Date</th></tr></thead>
<tbody>${rows.map(versionRow).join("\n")}</tbody></table>`,
  });
}
