import type { FastifyReply, FastifyRequest } from "fastify";
import { yieldIfDue } from "../../../shared/async/index.ts";
import {
  type ClientUsage,
  describeUsage,
  keyFileName,
} from "../../../shared/repository-layout/index.ts";
import { cacheControlFor, urlPath } from "../files/file-headers.ts";
import type { PathContext } from "../files/request-context.ts";
import type { TreeLocation } from "../files/tree-location.ts";
import { waitForFairShare } from "../limits/fair-share.ts";
import { type InstallSection, packagePage, packagesPage } from "../pages/package-pages.ts";
import { pagePolicy } from "../pages/page.ts";
import { refusePath } from "../pages/refusal-page.ts";
import { baseUrlFor } from "../references.ts";
import { type RowSource, readRows, searchNames } from "./package-rows.ts";
import { ServedRepository } from "./served-repository.ts";
import { fingerprintFor } from "./signing-key.ts";

const namesPerPage = 50;

/** Whether a request prefers HTML. pip and npm do not, and curl and wget state no preference. */
export function isFromBrowser({ headers: { accept = "" } }: FastifyRequest): boolean {
  return accept.startsWith("text/html") && !accept.includes("json");
}

/** Returns the commands that install from a repository at the requested path. */
export async function usageOf(
  { host, request, path }: PathContext,
  location: TreeLocation,
  suite?: string,
): Promise<readonly ClientUsage[]> {
  const [base, repository] = [baseUrlFor(host, request), ServedRepository.at(host, location)];
  if (base === undefined || repository === undefined) return [];
  return describeUsage({
    url: base + urlPath(path.split("/").filter(Boolean)),
    list: async (below) => repository.list(below).map(({ name }) => name),
    suite,
    isSelfContained:
      location.isPinned || location.delayed !== undefined || host.fetchNode !== undefined,
  });
}

/** Sends a browser from the directory of an npm package to its page. Returns whether the location is one. */
export function tryRedirectToPackage(
  { host, request, reply, rawPath }: PathContext,
  location: TreeLocation,
): boolean {
  if (!isFromBrowser(request) || host.fetchNode !== undefined) return false;
  const { names } = location;
  const depth = names.at(-2)?.startsWith("@") ? 2 : 1;
  const name = names.slice(-depth).join("/");
  const repository = ServedRepository.at(host, { ...location, names: names.slice(0, -depth) });
  if (
    name === "" ||
    location.via.length > 1 ||
    !repository?.uses("npm") ||
    !repository.entry(`${name}/-`)
  )
    return false;
  const levels = depth - Number(/%2f/i.test(rawPath)) - Number(!location.hasSlash);
  const target = `${"../".repeat(Math.max(0, levels)) || "./"}?package=${encodeURIComponent(name)}`;
  reply.header("cache-control", "no-cache").redirect(target, 302);
  return true;
}

function queryOf(request: FastifyRequest, key: string): string | undefined {
  const value = (request.query as Readonly<Record<string, unknown>>)[key];
  return typeof value === "string" ? value.trim().slice(0, 256).toWellFormed() : undefined;
}

/** Shows a browser the packages, if the location is a repository. A proxy would have to download its indices first. */
export async function tryServePackages(
  context: PathContext,
  location: TreeLocation,
): Promise<boolean> {
  const { host, request, reply } = context;
  const repository = host.fetchNode === undefined && ServedRepository.at(host, location);
  if (!repository) return false;
  reply.header("vary", [reply.getHeader("vary"), "accept"].filter(Boolean).join(", "));
  if (!isFromBrowser(request) || queryOf(request, "files") !== undefined) return false;
  const name = queryOf(request, "package");
  const visit = { tree: location.tree, hasLeft: (): boolean => request.raw.socket.destroyed };
  const page = await context.catalogs.build(visit, async (catalogs) => {
    const pause = catalogs.isExclusive ? yieldIfDue : () => waitForFairShare(request);
    const source = { repository, catalogs, pause, overview: await catalogs.overview(repository) };
    await pause();
    return name === undefined
      ? listPage(context, location, source)
      : namePage(context, location, { ...source, name });
  });
  if (page === undefined)
    refusePath(context, { status: 404, code: "NOT_FOUND", message: `there is no package ${name}` });
  else send(reply, location, page);
  return true;
}

function send(reply: FastifyReply, location: TreeLocation, page: string): void {
  reply
    .headers({ "cache-control": cacheControlFor(location), "content-security-policy": pagePolicy })
    .type("text/html; charset=utf-8")
    .send(page);
}

const frameOf = ({ host, path }: PathContext): { names: readonly string[]; moniker: string } => ({
  names: path.split("/").filter(Boolean),
  moniker: host.status().moniker,
});

function withFingerprints(
  repository: ServedRepository,
  usage: readonly ClientUsage[],
): Promise<readonly InstallSection[]> {
  return Promise.all(
    usage.map(async (one) => {
      const fingerprint = one.signedIndex && (await fingerprintFor(repository, one.signedIndex));
      const hasKey = one.signedIndex === undefined || fingerprint || repository.entry(keyFileName);
      return hasKey
        ? { ...one, fingerprint }
        : { ...one, note: "These commands work once the publisher has set up a signing key." };
    }),
  );
}

async function listPage(
  context: PathContext,
  location: TreeLocation,
  source: RowSource,
): Promise<string> {
  const [{ request }, { repository, overview }] = [context, source];
  const find = queryOf(request, "find") ?? "";
  const matches = searchNames(overview.names, find);
  const pages = Math.max(1, Math.ceil(matches.length / namesPerPage));
  const page = Math.min(pages, Math.max(1, Math.trunc(Number(queryOf(request, "page"))) || 1));
  const names = matches.slice((page - 1) * namesPerPage, page * namesPerPage);
  const packages = await readRows(names, source, true);
  const usage = await usageOf(context, location);
  return packagesPage({
    ...frameOf(context),
    install: await withFingerprints(repository, usage),
    packages,
    find,
    counts: { total: overview.names.length, matches: matches.length, page, pages },
    isPartial: overview.isPartial,
  });
}

async function namePage(
  context: PathContext,
  location: TreeLocation,
  { name, ...source }: RowSource & { readonly name: string },
): Promise<string | undefined> {
  const { repository, overview } = source;
  if (!overview.names.includes(name)) return undefined;
  const packages = await readRows([name], source, false);
  const rows = packages[0]?.rows ?? [];
  const suites = rows.flatMap((row) => row.suites);
  const suite = suites.includes("stable") ? "stable" : suites[0];
  const usage = await usageOf(context, location, suite);
  const own = usage.filter((one) => rows.some(({ format }) => format === one.format));
  return packagePage({
    ...frameOf(context),
    install: await withFingerprints(repository, own),
    name,
    rows,
  });
}
