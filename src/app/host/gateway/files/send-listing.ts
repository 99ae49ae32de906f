import type { FastifyReply, FastifyRequest } from "fastify";
import { type Digest, limits } from "../../../../core/base/index.ts";
import { clientOf, runFairly } from "../limits/fair-share.ts";
import { directoryPage, type ListedDirectory } from "../pages/listing.ts";
import { pagePolicy } from "../pages/page.ts";
import { verifiedLinks } from "../pages/verified-links.ts";
import { downloadLink } from "../references.ts";
import { tryServePackages, usageOf } from "../repositories/serve-packages.ts";
import { traceNameIn } from "./archive-trace.ts";
import { cacheControlFor } from "./file-headers.ts";
import type { ListingPage, PageQuery } from "./listings.ts";
import type { PathContext } from "./request-context.ts";
import type { TreeLocation } from "./tree-location.ts";

/** Lists all trees. */
export async function serveTrees(
  context: PathContext,
  location: TreeLocation,
): Promise<FastifyReply> {
  const { host, listings, request } = context;
  const query = parsePageQuery(request);
  const listing = await listings.page(host.archive.directories, location.record.trees, query);
  return sendListing(context, location, { ...listing, find: query.find });
}

/** Longest listing that shows dates. Each date is a lookup in the store. */
const datedEntriesMax = 5000;

function parsePageQuery(request: FastifyRequest): Required<PageQuery> {
  const { after, find } = request.query as { after?: unknown; find?: unknown };
  return {
    after: typeof after === "string" ? after : "",
    find: typeof find === "string" ? find.trim().slice(0, limits.pathBytesMax) : "",
    client: clientOf(request),
  };
}

/** Lists one page of a directory. */
export async function serveDirectory(
  context: PathContext,
  location: TreeLocation,
  root: Digest,
): Promise<FastifyReply> {
  const { host, listings, request } = context;
  if (await tryServePackages(context, location)) return context.reply;
  const query = parsePageQuery(request);
  const listing = await listings.page(host.archive.directories, root, query);
  const { tree, names, record } = location;
  const changedMs = (name: string): number | undefined =>
    host.archive.changedMs(tree, [...names, name].join("/"), record.height);
  const dates = listing.total <= datedEntriesMax ? { changedMs } : {};
  return sendListing(context, location, {
    ...listing,
    ...dates,
    usage: await usageOf(context, location),
    generated: traceNameIn(host, location, names),
    find: query.find,
  });
}

async function sendListing(
  { host, request, reply, path, pages }: PathContext,
  location: TreeLocation,
  listing: ListingPage & Pick<ListedDirectory, "find" | "changedMs" | "generated" | "usage">,
): Promise<FastifyReply> {
  const { height, tsMs } = location.record;
  const names = path.split("/").filter((name) => name !== "");
  const { moniker } = host.status();
  const link = downloadLink(host, request, location);
  const page = await runFairly(request, pages, () =>
    directoryPage({
      ...listing,
      names,
      height,
      tsMs,
      moniker,
      link,
      verified: verifiedLinks(host, location),
    }),
  );
  return reply
    .header("cache-control", cacheControlFor(location))
    .header("content-security-policy", pagePolicy)
    .type("text/html; charset=utf-8")
    .send(page);
}
