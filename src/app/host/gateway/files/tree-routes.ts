import type { FastifyInstance, FastifyReply } from "fastify";
import Negotiator from "negotiator";
import { BoundedMap } from "../../../../core/base/index.ts";
import { type Entry, MissingNodeError } from "../../../../core/mirror/index.ts";
import { apiPrefix, treeFileRoute } from "../../../shared/api/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { PieceHashes } from "../api/piece-hashes.ts";
import { clientOf } from "../limits/fair-share.ts";
import { refusePath } from "../pages/refusal-page.ts";
import { referenceTo } from "../references.ts";
import { type Refusal, refuse } from "../refuse.ts";
import { Catalogs } from "../repositories/catalogs.ts";
import { tryRedirectToRegistry } from "../repositories/fallback-registry.ts";
import { isFromBrowser, tryRedirectToPackage } from "../repositories/serve-packages.ts";
import { trySendSigningKey } from "../repositories/signing-key.ts";
import { trySendTrace } from "./archive-trace.ts";
import { locateDelayed } from "./delayed-location.ts";
import { describeRewrite } from "./describe-rewrite.ts";
import { type File, fileHeaders, jsonAccept, jsonTypes, timeHeaders } from "./file-headers.ts";
import { HotFiles } from "./hot-files.ts";
import { isImmutableFile } from "./immutable-paths.ts";
import { Listings } from "./listings.ts";
import { redirectToTime } from "./memento.ts";
import { sendMetalink } from "./mirror-links.ts";
import { trySendNpmVersion } from "./npm-version.ts";
import { isManifest, manifestHeaders, ociTree, refuseOci } from "./oci.ts";
import { droppedHeightRefusal } from "./pinned.ts";
import type { FileResponse, PathContext, RequestContext } from "./request-context.ts";
import { sendFile, withHotCache } from "./send-file.ts";
import { serveDirectory, serveTrees } from "./send-listing.ts";
import type { ResponseSigner, TreeHost } from "./tree-host.ts";
import { parseTreeLocation, resolvePath, type TreeLocation } from "./tree-location.ts";
import { refuseIfWithheld, sendNotices } from "./withheld.ts";

const readOnlyMessage =
  "trees support only GET and HEAD. To upload packages with your own tool, run it like this: smalti add TREE --run 'npm publish'";

/** Serves trees over HTTP: `/TREE/path` is the newest state, `/@HEIGHT/TREE/path` an earlier one. */
export function treeRoutes(
  server: FastifyInstance,
  currentHost: () => TreeHost,
  sign?: ResponseSigner,
): void {
  const responses = new BoundedMap<string, FileResponse>(responsesMax, "all");
  const listings = new Listings();
  const pieces = new PieceHashes();
  const pages = new FairLimiter(1);
  const catalogs = new Catalogs();
  const hot = new HotFiles(server, currentHost);
  let cachedFor: TreeHost | undefined;
  // After a refounding, a height may name other content.
  const useHost = (): TreeHost => {
    const host = currentHost();
    if (host !== cachedFor) responses.clear();
    cachedFor = host;
    return host;
  };
  server.route({
    method: ["GET", "HEAD"],
    url: treeFileRoute.route,
    handler: (request, reply) =>
      serveWithRetry(useHost, {
        responses,
        hot,
        listings,
        pages,
        catalogs,
        pieces,
        request,
        reply,
        sign,
      }).catch((error: unknown) => refuseUpstreamFailure(currentHost(), reply, error)),
  });
  // Refuses other methods before any body is parsed.
  server.addHook("onRequest", async (request, reply) => {
    if (request.method === "GET" || request.method === "HEAD" || request.url.startsWith(apiPrefix))
      return;
    const [rawPath = ""] = request.url.split("?");
    const isAudit =
      /^[\w./:@+~[\]-]*\/\.get\/-\/npm\/v1\/security\/[\w/]+$/.test(rawPath) &&
      currentHost().fetchNode === undefined;
    if (isAudit && (await tryRedirectToRegistry({ host: currentHost(), request, reply, rawPath })))
      return reply;
    // npm shows only the field `error`.
    return reply
      .code(405)
      .headers({ allow: "GET, HEAD", "cache-control": "no-store" })
      .send({ code: "NOT_ALLOWED", message: readOnlyMessage, error: readOnlyMessage });
  });
}

/** On a proxy, any lookup can fail because of its servers. Other errors are thrown again. */
function refuseUpstreamFailure(host: TreeHost, reply: FastifyReply, error: unknown): FastifyReply {
  if (host.fetchNode === undefined || !(error instanceof Error) || "statusCode" in error)
    throw error;
  const mapped = host.mapError?.(error);
  if (mapped === undefined) throw error;
  for (const name of ["etag", "repr-digest", "last-modified", "content-type"])
    reply.removeHeader(name);
  return refuse(reply, mapped.status, mapped.code, error.message);
}

/** Serves a request. Fetches missing directory nodes and retries until none is missing. */
async function serveWithRetry(
  currentHost: () => TreeHost,
  context: Omit<RequestContext, "host">,
): Promise<FastifyReply> {
  for (;;) {
    const host = currentHost();
    try {
      return await serve({ ...context, host });
    } catch (error) {
      if (!(error instanceof MissingNodeError)) throw error;
      if (host.fetchNode === undefined) return refuseDropped({ ...context, host }, error);
      await host.fetchNode(error, context.request);
    }
  }
}

/** Responds with 410 if the request is for a height that this host has dropped. Otherwise throws the error. */
async function refuseDropped(
  { host, request, reply }: RequestContext,
  error: MissingNodeError,
): Promise<FastifyReply> {
  const [rawPath = "/"] = (request.raw.url ?? "/").split("?");
  const refusal = await droppedHeightRefusal(host, decodePath(rawPath) ?? "/");
  if (refusal === undefined) throw error;
  return refusePath({ host, request, reply }, refusal);
}

async function serve(context: RequestContext): Promise<FastifyReply> {
  const { host, responses, request, reply } = context;
  const [rawPath = "/"] = (request.raw.url ?? "/").split("?");
  if (request.headers["accept-datetime"] !== undefined && !rawPath.startsWith("/@"))
    return redirectToTime(context, rawPath);
  const path = decodePath(rawPath);
  if (path === undefined)
    return refuse(reply, 400, "BAD_PATH", "the path is not valid percent-encoded UTF-8");
  // A height never changes, so its responses can be cached. The client chooses two parts of the key.
  const key = JSON.stringify([
    host.servedHeight,
    isFromBrowser(request) || jsonAccept(request),
    path,
  ]);
  const cached = responses.get(key);
  if (cached !== undefined && host.blobs.has(cached.file.digest))
    return sendFile(withHotCache(context, cached), cached);
  if (sendNotices(context, path)) return reply;
  const parsed = await parseTreeLocation(host, path);
  const location = "code" in parsed ? parsed : await locateDelayed(host, parsed);
  if ("code" in location) return refusePath(context, location);
  return serveLocation({ ...context, path, rawPath, key }, location);
}

function decodePath(rawPath: string): string | undefined {
  try {
    return decodeURIComponent(rawPath);
  } catch {
    return undefined;
  }
}

async function serveLocation(context: PathContext, location: TreeLocation): Promise<FastifyReply> {
  const { reply, rawPath } = context;
  reply.header("smalti-height", String(location.record.height));
  reply.headers(timeHeaders(location, context));
  if (location.tree === "") {
    if (!rawPath.endsWith("/")) return reply.redirect(withSlash(context), 301);
    return serveTrees(context, location);
  }
  const resolved = resolvePath(context.host, location);
  if ("status" in resolved) return serveUnresolved(context, location, resolved);
  const isImmutable = location.isImmutable || isImmutableFile(context.host, location, resolved);
  return serveEntry(context, { ...location, ...resolved, isImmutable }, resolved.entry);
}

const withSlash = ({ host, rawPath }: PathContext): string =>
  referenceTo(`${rawPath}/`, { from: rawPath, host });

/** Serves a generated file (metalink, trace, npm version or key) at a path where the tree has none, or refuses the request. */
async function serveUnresolved(
  context: PathContext,
  location: TreeLocation,
  refusal: Refusal,
): Promise<FastifyReply> {
  const { reply, path, rawPath } = context;
  if (await trySendMetalink(context, location, rawPath)) return reply;
  if (await trySendTrace(context, location)) return reply;
  if (await trySendNpmVersion(context, location)) return reply;
  if (trySendSigningKey(context, location) || (await tryRedirectToRegistry(context))) return reply;
  if (refusal.isAbsent === true && !location.isPinned)
    await context.sign?.(context, {
      status: 404,
      height: location.record.height,
      content: undefined,
    });
  if (location.tree === ociTree) return refuseOci(reply, refusal, location.names);
  return refusePath(context, { ...refusal, message: `${path}: ${refusal.message}` });
}

/** The number of cached responses. Each takes about 500 bytes besides its key. */
const responsesMax = 16_384;
const keyLengthMax = 512;

function serveEntry(
  context: PathContext,
  location: TreeLocation,
  entry: Entry,
): FastifyReply | Promise<FastifyReply> {
  const { reply, path } = context;
  if (entry.kind === "directory") {
    const index = findIndexFile(context, location);
    if (index?.type !== undefined && tryRedirectToPackage(context, location)) return reply;
    if (index !== undefined && (location.hasSlash || index.isRequested))
      return serveFile(context, { ...location, names: index.names }, index.file, index.type);
    if (!location.hasSlash)
      return reply.code(301).header("cache-control", "no-cache").redirect(withSlash(context), 301);
    return serveDirectory(context, location, entry.root);
  }
  const notFound = (code: string, message: string): FastifyReply =>
    refusePath(context, { status: 404, code, message });
  if (location.hasSlash) return notFound("NOT_A_DIRECTORY", `${path} is not a directory`);
  if (entry.kind === "file") return serveFile(context, location, entry);
  return notFound("DANGLING_LINK", "the target of the symbolic link does not exist");
}

interface IndexFile {
  readonly names: readonly string[];
  readonly file: File;
  readonly type: string | undefined;
  /** Whether the client explicitly accepts this type. It then needs no redirect to the directory. */
  readonly isRequested: boolean;
}

/** Returns the index file of a directory: `index.html`, or `index.json` for clients that prefer it. */
function findIndexFile(
  { host, request, reply }: PathContext,
  location: TreeLocation,
): IndexFile | undefined {
  const lookUp = (name: string): IndexFile | undefined => {
    const names = [...location.names, name];
    const file = host.archive.entry(location.record, location.tree, names);
    return file?.kind === "file" ? { names, file, type: undefined, isRequested: false } : undefined;
  };
  const html = lookUp("index.html");
  const json = lookUp("index.json");
  if (json === undefined) return html;
  const vary = reply.getHeader("vary");
  reply.header("vary", typeof vary === "string" ? `${vary}, accept` : "accept");
  // All clients that do not accept JSON explicitly share one cached response, so it must not depend on their other
  // types.
  if (html !== undefined && jsonAccept(request) === "") return html;
  const offered = html === undefined ? jsonTypes : ["text/html", ...jsonTypes];
  const [type] = new Negotiator(request).mediaTypes(offered);
  if (type === "text/html") return html;
  if (type === undefined && html !== undefined) return html;
  const isRequested = jsonAccept(request) !== "";
  return { ...json, type: isRequested ? type : "application/json", isRequested };
}

async function serveFile(
  context: PathContext,
  location: TreeLocation,
  file: File,
  type?: string,
): Promise<FastifyReply> {
  const { responses, key, host, reply } = context;
  const treePath = location.names.join("/");
  const refused = refuseIfWithheld(context, file.digest, { tree: location.tree, path: treePath });
  if (refused !== undefined) return refused;
  // The index file of a directory is not at the requested path itself.
  const isDirect = !location.isPinned && location.via.join("//") === treePath && !location.hasSlash;
  const { height } = location.record;
  const contentType = type === undefined ? {} : { "content-type": type };
  const vary = reply.getHeader("vary");
  const negotiated = typeof vary === "string" ? { vary } : {};
  const isOci = location.tree === ociTree;
  const oci = isManifest(location.tree, location.names)
    ? await manifestHeaders(host, file, clientOf(context.request))
    : {};
  const times = timeHeaders(location, context);
  const headers = {
    ...fileHeaders(host, location, file),
    ...contentType,
    ...times,
    ...negotiated,
    ...oci,
  };
  const rewritten = await describeRewrite(context, location, file, type);
  const fields = { file, height, isDirect, isOci, headers, tree: location.tree, path: treePath };
  const response = { ...fields, ...(rewritten === undefined ? {} : { rewritten }) };
  if (key.length <= keyLengthMax && isFixedByHeight(location)) responses.set(key, response);
  return sendFile(context, response);
}

/** Whether a URL means the same for as long as the served height does. */
function isFixedByHeight({ isRegister, delayed }: TreeLocation): boolean {
  return !isRegister && delayed === undefined;
}

/** Serves `FILE.meta4` if FILE exists and `FILE.meta4` itself does not. Returns false if it does not exist. */
async function trySendMetalink(
  context: RequestContext,
  location: TreeLocation,
  rawPath: string,
): Promise<boolean> {
  const { host } = context;
  const name = location.names.at(-1)?.replace(/\.meta4$/, "") ?? "";
  if (host.healthyMirrors === undefined || name === location.names.at(-1)) return false;
  const file = host.archive.entry(location.record, location.tree, [
    ...location.names.slice(0, -1),
    name,
  ]);
  if (file?.kind !== "file") return false;
  const path = [...location.names.slice(0, -1), name].join("/");
  if (refuseIfWithheld(context, file.digest, { tree: location.tree, path })) return true;
  const pieces = await context.pieces.get(host.blobs, file, clientOf(context.request));
  const fields = { ...file, name, rawPath: rawPath.replace(/\.meta4$/, ""), pieces };
  const copies = location.isPinned
    ? []
    : host.staticMirrors?.holding({ tree: location.tree, path, digest: file.digest });
  sendMetalink(context, [...host.healthyMirrors(), ...(copies ?? [])], fields);
  return true;
}
