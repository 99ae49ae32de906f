import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import Negotiator from "negotiator";
import { type Digest, limits } from "../../../../core/base/index.ts";
import { type Entry, MissingNodeError } from "../../../../core/mirror/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { Pieces } from "../api/pieces.ts";
import { clientOf, runFairly } from "../limits/fair-share.ts";
import { directoryPage, type ListedDirectory } from "../pages/listing.ts";
import { pagePolicy } from "../pages/page.ts";
import { referenceTo } from "../references.ts";
import { type Refusal, refuse } from "../refuse.ts";
import { sendView, type Viewed, viewOf } from "./derived.ts";
import { linkHeader, redirectAway, sendMetalink, sendMirrorList } from "./duplicates.ts";
import {
  cacheFor,
  type File,
  headersOf,
  jsonTypes,
  notAfterNow,
  timeHeaders,
  urlPath,
  wishOf,
} from "./file-headers.ts";
import { HotFiles } from "./hot-files.ts";
import { type ListingPage, Listings, type PageQuery } from "./listings.ts";
import { redirectToTime } from "./memento.ts";
import { isManifest, manifestHeaders, ociTree, refuseOci } from "./oci.ts";
import { type Place, placeOf, resolvePath } from "./places.ts";
import { arePreconditionsMet, isFresh } from "./preconditions.ts";
import { sendBlob } from "./send-blob.ts";
import type { AnswerSigner, TreeExchange, TreeHost } from "./tree-host.ts";

/** Serves trees over HTTP: `/TREE/path` is the newest state, `/@HEIGHT/TREE/path` an earlier one. */
export function treeRoutes(
  server: FastifyInstance,
  now: () => TreeHost,
  sign?: AnswerSigner,
): void {
  const answers = new Map<string, FileAnswer>();
  const listings = new Listings();
  const pieces = new Pieces();
  const pages = new FairLimiter(1);
  const hot = new HotFiles(server, now);
  server.route({
    method: ["GET", "HEAD"],
    url: "/*",
    handler: (request, reply) =>
      serveWhole(now, { answers, hot, listings, pages, pieces, request, reply, sign }),
  });
  // Refuses other methods before any body is parsed.
  server.addHook("onRequest", async (request, reply) => {
    if (
      request.method === "GET" ||
      request.method === "HEAD" ||
      request.url.startsWith("/.smalti/")
    )
      return;
    return refuse(
      reply.header("allow", "GET, HEAD"),
      405,
      "NOT_ALLOWED",
      "trees support only GET and HEAD",
    );
  });
}

/** Serves a request. Fetches missing directory nodes and retries until none is missing. */
async function serveWhole(
  now: () => TreeHost,
  exchange: Omit<Call, "host">,
): Promise<FastifyReply> {
  for (;;) {
    const host = now();
    try {
      return await serve({ ...exchange, host });
    } catch (error) {
      if (!(error instanceof MissingNodeError) || host.bring === undefined) throw error;
      await host.bring(error, exchange.request);
    }
  }
}

async function serve(call: Call): Promise<FastifyReply> {
  const { host, answers, request, reply } = call;
  const [rawPath = "/"] = (request.raw.url ?? "/").split("?");
  if (request.headers["accept-datetime"] !== undefined && !rawPath.startsWith("/@"))
    return redirectToTime(call, rawPath);
  const path = decoded(rawPath);
  if (path === undefined)
    return refuse(reply, 400, "BAD_PATH", "the path is not valid percent-encoded UTF-8");
  // A height never changes, so its answers can be cached.
  const key = `${host.servedHeight} ${wishOf(request)} ${path}`;
  const known = answers.get(key);
  // A proxy may have forgotten where to fetch the file. It learns that when the path is looked up again.
  if (known !== undefined && host.blobs.has(known.file.digest))
    return sendFile(keeping(call, known), known);
  const place = await placeOf(host, path);
  if ("code" in place) return refuse(reply, place.status, place.code, place.message);
  return servePlace({ ...call, path, rawPath, key }, place);
}

function decoded(rawPath: string): string | undefined {
  try {
    return decodeURIComponent(rawPath);
  } catch {
    return undefined;
  }
}

async function servePlace(exchange: Exchange, place: Place): Promise<FastifyReply> {
  const { reply, rawPath } = exchange;
  reply.header("smalti-height", String(place.record.height));
  reply.headers(timeHeaders(place, exchange));
  if (place.tree === "") {
    if (!rawPath.endsWith("/")) return reply.redirect(withSlash(exchange), 301);
    return serveTrees(exchange, place);
  }
  const found = resolvePath(exchange.host, place);
  if ("status" in found) return serveUnresolved(exchange, place, found);
  return serveEntry(exchange, { ...place, ...found }, found.entry);
}

const withSlash = ({ host, rawPath }: Exchange): string =>
  referenceTo(`${rawPath}/`, { from: rawPath, host });

/** Serves what hosts make for a path where the tree has no file, or refuses the request. */
async function serveUnresolved(
  exchange: Exchange,
  place: Place,
  why: Refusal,
): Promise<FastifyReply> {
  const { reply, path, rawPath } = exchange;
  if (await sendMetalinkOf(exchange, place, rawPath)) return reply;
  const trace = traceIn(exchange, place);
  if (trace !== undefined) return trace;
  if (why.isAbsent === true && !place.isPinned)
    await exchange.sign?.(exchange, {
      status: 404,
      height: place.record.height,
      content: undefined,
    });
  if (place.tree === ociTree) return refuseOci(reply, why, place.names);
  return refuse(reply, why.status, why.code, `${path}: ${why.message}`);
}

/** The cached part of the answer for a file. Ranges and preconditions are evaluated for each request. */
interface FileAnswer {
  readonly file: File;
  readonly height: number;
  /** Whether the file is at the requested path itself: no link, no index page, no past height. */
  readonly isDirect: boolean;
  /** Whether the file belongs to an OCI registry. OCI clients get no headers that they do not know. */
  readonly isOci: boolean;
  readonly tree: string;
  readonly path: string;
  /** Set if the file is rewritten for some clients. */
  readonly viewed?: Viewed;
  readonly headers: Readonly<Record<string, string>>;
}

/** Cached answers. Each takes some 500 bytes besides its key. */
const answersMax = 16_384;
const keyLengthMax = 512;

interface Call extends TreeExchange {
  readonly host: TreeHost;
  /**
   * Cached answers by height, wish for JSON, and decoded path. Bound: `answersMax` (16 384) answers with keys of up to
   * `keyLengthMax` (512); cleared when full.
   */
  readonly answers: Map<string, FileAnswer>;
  readonly hot: HotFiles;
  /** Gets the bytes of a small file that is sent as a whole. */
  readonly keep?: (body: Buffer) => void;
  readonly listings: Listings;
  readonly pages: FairLimiter;
  readonly pieces: Pieces;
  readonly sign: AnswerSigner | undefined;
}

interface Exchange extends Call {
  /** Key in {@link Call.answers}. */
  readonly key: string;
  /** Percent-decoded. */
  readonly path: string;
  /** As the client sent it, normalised. */
  readonly rawPath: string;
}

async function serveTrees(exchange: Exchange, place: Place): Promise<FastifyReply> {
  const { host, listings, request } = exchange;
  const asked = askedOf(request);
  const listing = await listings.page(host.archive.directories, place.record.trees, asked);
  return sendListing(exchange, place, { ...listing, find: asked.find });
}

function serveEntry(
  exchange: Exchange,
  place: Place,
  entry: Entry,
): FastifyReply | Promise<FastifyReply> {
  const { reply, path } = exchange;
  if (entry.kind === "directory") {
    const index = indexOf(exchange, place);
    if (index !== undefined && (place.hasSlash || index.isWished))
      return serveFile(exchange, { ...place, names: index.names }, index.file, index.type);
    if (!place.hasSlash)
      return reply.code(301).header("cache-control", "no-cache").redirect(withSlash(exchange), 301);
    return serveDirectory(exchange, place, entry.root);
  }
  if (place.hasSlash) return refuse(reply, 404, "NOT_A_DIRECTORY", `${path} is not a directory`);
  if (entry.kind === "file") return serveFile(exchange, place, entry);
  return refuse(reply, 404, "DANGLING_LINK", "the symbolic link points nowhere");
}

interface Index {
  readonly names: readonly string[];
  readonly file: File;
  readonly type: string | undefined;
  /** Whether the client asked for this very type. It then needs no redirect to the directory. */
  readonly isWished: boolean;
}

/** Returns the index file of a directory: `index.html`, or `index.json` for clients that prefer it. */
function indexOf({ host, request, reply }: Exchange, place: Place): Index | undefined {
  const at = (name: string): Index | undefined => {
    const names = [...place.names, name];
    const file = host.archive.entry(place.record, place.tree, names);
    return file?.kind === "file" ? { names, file, type: undefined, isWished: false } : undefined;
  };
  const [html, json] = [at("index.html"), at("index.json")];
  if (json === undefined) return html;
  const vary = reply.getHeader("vary");
  reply.header("vary", typeof vary === "string" ? `${vary}, accept` : "accept");
  // All clients that do not name JSON share one cached answer. It must not depend on what else one of them accepts.
  if (html !== undefined && wishOf(request) === "") return html;
  const offered = html === undefined ? jsonTypes : ["text/html", ...jsonTypes];
  const [type] = new Negotiator(request).mediaTypes(offered);
  if (type === "text/html") return html;
  if (type === undefined && html !== undefined) return html;
  const isWished = wishOf(request) !== "";
  return { ...json, type: isWished ? type : "application/json", isWished };
}

/** Longest listing that shows dates. Each date is a lookup in the store. */
const datedMax = 5000;

function askedOf(request: FastifyRequest): Required<PageQuery> {
  const { after, find } = request.query as { after?: unknown; find?: unknown };
  return {
    after: typeof after === "string" ? after : "",
    find: typeof find === "string" ? find.trim().slice(0, limits.pathBytesMax) : "",
    client: clientOf(request),
  };
}

async function serveDirectory(
  exchange: Exchange,
  place: Place,
  root: Digest,
): Promise<FastifyReply> {
  const { host, listings, request } = exchange;
  const asked = askedOf(request);
  const listing = await listings.page(host.archive.directories, root, asked);
  const { tree, names, record } = place;
  const changedMs = (name: string): number | undefined =>
    host.archive.changedMs(tree, [...names, name].join("/"), record.height);
  const dates = listing.total <= datedMax ? { changedMs } : {};
  return sendListing(exchange, place, { ...listing, ...dates, find: asked.find });
}

async function sendListing(
  { host, request, reply, path, pages }: Exchange,
  place: Place,
  listing: ListingPage & Pick<ListedDirectory, "find" | "changedMs">,
): Promise<FastifyReply> {
  const { height, tsMs } = place.record;
  const names = path.split("/").filter((name) => name !== "");
  const { moniker } = host.status();
  const page = await runFairly(request, pages, () =>
    directoryPage({ ...listing, names, height, tsMs, moniker }),
  );
  return reply
    .header("cache-control", cacheFor(place))
    .header("content-security-policy", pagePolicy)
    .type("text/html; charset=utf-8")
    .send(page);
}

// biome-ignore lint/complexity/useMaxParams: what is served, where, and as what
async function serveFile(
  exchange: Exchange,
  place: Place,
  file: File,
  type?: string,
): Promise<FastifyReply> {
  const { answers, key, host, reply } = exchange;
  const where = place.names.join("/");
  // The index file of a directory is not at the requested path itself.
  const isDirect = !place.isPinned && place.via.join("//") === where && !place.hasSlash;
  const { height } = place.record;
  const form = type === undefined ? {} : { "content-type": type };
  const vary = reply.getHeader("vary");
  const negotiated = typeof vary === "string" ? { vary } : {};
  const isOci = place.tree === ociTree;
  const oci = isManifest(place.tree, place.names) ? await manifestHeaders(host, file) : {};
  const times = timeHeaders(place, exchange);
  const headers = { ...headersOf(host, place, file), ...form, ...times, ...negotiated, ...oci };
  const viewed = viewedOf(exchange, place, file, type);
  const about = { file, height, isDirect, isOci, headers, tree: place.tree, path: where };
  const answer = { ...about, ...(viewed === undefined ? {} : { viewed }) };
  if (answers.size >= answersMax) answers.clear();
  if (key.length <= keyLengthMax && !place.isMoving) answers.set(key, answer);
  return sendFile(exchange, answer);
}

// biome-ignore lint/complexity/useMaxParams: what is served, where, and as what
function viewedOf(
  { host, path }: Exchange,
  { names, tree, record, isPinned }: Place,
  { digest, size }: File,
  type: string | undefined,
): Viewed | undefined {
  const view = viewOf(names, type);
  if (view === undefined) return undefined;
  const above = names.slice(0, -1);
  const [pin = ""] = isPinned ? path.replace(/^\//, "").split("/") : [];
  const directory = `${urlPath([...(isPinned ? [pin] : []), tree, ...above])}/`;
  const beside = host.archive.entry(record, tree, [...above, "-"]);
  const tarballs = beside?.kind === "directory" ? beside.root : undefined;
  return { view, digest, size, directory, tarballs };
}

/** Serves `FILE.meta4` if FILE exists and `FILE.meta4` itself does not. Returns false if it does not exist. */
async function sendMetalinkOf(call: Call, place: Place, rawPath: string): Promise<boolean> {
  const { host } = call;
  const name = place.names.at(-1)?.replace(/\.meta4$/, "") ?? "";
  if (host.duplicates === undefined || name === place.names.at(-1)) return false;
  const file = host.archive.entry(place.record, place.tree, [...place.names.slice(0, -1), name]);
  if (file?.kind !== "file") return false;
  const pieces = await call.pieces.of(host.blobs, file, clientOf(call.request));
  const about = { ...file, name, rawPath: rawPath.replace(/\.meta4$/, ""), pieces };
  sendMetalink(call, host.duplicates(), about);
  return true;
}

/** Serves `project/trace/HOST` in a Debian archive, where Debian's tools look for it, if the tree has no such file. */
function traceIn({ host, reply }: Call, place: Place): FastifyReply | undefined {
  const path = `project/trace/${host.status().moniker}`;
  if (host.trace === undefined || place.isPinned || place.names.join("/") !== path)
    return undefined;
  if (host.archive.entry(place.record, place.tree, ["dists"])?.kind !== "directory")
    return undefined;
  return reply
    .header("cache-control", "max-age=60")
    .type("text/plain; charset=utf-8")
    .send(host.trace());
}

async function sendFile(call: Call, answer: FileAnswer): Promise<FastifyReply> {
  const { host, request, reply } = call;
  const { file, headers, height, isDirect } = answer;
  const elsewhere = answer.isOci ? undefined : sendElsewhere(call, answer);
  if (elsewhere !== undefined) return elsewhere;
  if (!host.blobs.has(file.digest)) {
    const others = host.elsewhere?.(answer.tree, answer.path);
    if (others !== undefined) return sendAway(call, others);
  }
  reply.headers({ ...headers, ...linksOf(call, answer) });
  if (answer.viewed !== undefined && (await sendView(call, answer.viewed))) return reply;
  const { etag = "", "last-modified": changed = "" } = headers;
  const lastModified = notAfterNow(changed);
  if (changed !== "") reply.header("last-modified", lastModified);
  if (!arePreconditionsMet(request.headers, { etag, lastModified }))
    return refuse(
      reply.removeHeader("etag").removeHeader("repr-digest").removeHeader("last-modified"),
      412,
      "PRECONDITION_FAILED",
      "the file does not meet the preconditions of the request",
    );
  // Compares by the order's time, because two changes of a path never share a second of it.
  if (isFresh(request.headers, { etag, lastModified: changed }))
    return reply.code(304).removeHeader("content-type").send();
  if (isDirect && host.blobs.has(file.digest) && request.headers.range === undefined)
    await call.sign?.(call, { status: 200, height, content: file.digest });
  return sendBlob(call, file, height);
}

/** Keeps the answer for a file that is asked for again, unless it depends on the client or on the time. */
function keeping(call: Call, { file, headers, viewed }: FileAnswer): Call {
  if (viewed !== undefined) return call;
  const remember = call.hot.keeper(call, file.digest);
  const keep = (body: Buffer): void => {
    if (call.reply.getHeader("last-modified") === headers["last-modified"]) remember(body);
  };
  return { ...call, keep };
}

/** Redirects to a mirror that holds the file, because this host does not. */
function sendAway(call: Call, others: readonly string[]): FastifyReply {
  const { request, reply } = call;
  const [rawPath = ""] = (request.raw.url ?? "").split("?");
  const sent = redirectAway(call, others, rawPath);
  return (
    sent ??
    refuse(
      reply,
      421,
      "NOT_MIRRORED",
      "this host does not mirror this tree, and knows no mirror that does",
    )
  );
}

/** Answers `?mirrorlist` and `?redirect`, which ask for other mirrors of the file instead of the file. */
function sendElsewhere(call: Call, { file }: FileAnswer): FastifyReply | undefined {
  const mirrors = call.host.duplicates?.();
  const [rawPath = "", query] = (call.request.raw.url ?? "").split("?");
  if (mirrors === undefined) return undefined;
  if (query === "mirrorlist") return sendMirrorList(call, mirrors, { ...file, name: "", rawPath });
  return query === "redirect" ? redirectAway(call, mirrors, rawPath) : undefined;
}

function linksOf(
  { host, request }: Call,
  { headers, isOci }: FileAnswer,
): Readonly<Record<string, string>> {
  const mirrors = isOci ? undefined : host.duplicates?.();
  if (mirrors === undefined) return {};
  const [rawPath = ""] = (request.raw.url ?? "").split("?");
  const { link } = headers;
  return { link: [...(link ? [link] : []), linkHeader(mirrors, { rawPath, host })].join(", ") };
}
