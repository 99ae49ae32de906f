// Requests things as users do, and says in what way a response is wrong.

import { unescape as decodePercent } from "node:querystring";
import { setTimeout as sleep } from "node:timers/promises";
import { gunzipSync } from "node:zlib";
import {
  codeOf,
  encodePath,
  limits,
  messageOf,
  toHex,
  unreachable,
} from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { bulkNodesRoute, headEndpoint, urlAt } from "../../shared/api/index.ts";
import type { HealthFinding } from "../../shared/health/index.ts";
import { conclusion, oneLine } from "../../shared/health/index.ts";
import { discardBody, parseJsonObject, ServerError, sendRequest } from "../../shared/http/index.ts";
import { parseLeniently, tarballName } from "../../shared/repository-layout/index.ts";
import { getAsUser, type UserResponse } from "../audit/index.ts";
import { headersFor } from "./client-headers.ts";
import { type FileTarget, requestedPath, type Target, wholeBytesMax } from "./targets.ts";

type PageTarget = Extract<Target, { readonly kind: "project" | "packument" }>;

/** What is wrong with a response. */
export interface Failure {
  /**
   * `transfer`: there is no complete response. `status`: an error. `stale`: an earlier state. `altered`: other bytes.
   * `address`: it sends the client to an address that does not work. `unfollowed`: to one that must not be tried.
   * `intermittent`: the same request also succeeds. `doubtful`: it may fail for some clients.
   */
  readonly kind:
    | "transfer"
    | "status"
    | "stale"
    | "altered"
    | "slow"
    | "address"
    | "unfollowed"
    | "intermittent"
    | "doubtful";
  /** It begins with the system's error code or the HTTP status, if there is one. */
  readonly detail: string;
  /** The error code, if a host wrote the response. */
  readonly hostCode?: string | undefined;
  /** Whether other requests have failed only at times, so that this one may have been unlucky. */
  readonly followsIntermittent?: boolean | undefined;
  /** The height that the response names. */
  readonly height?: number | undefined;
}

/** A base URL, and the height that it should serve. */
export interface Source {
  readonly url: string;
  readonly height: number;
}

/** A large file is read for this long, and must arrive at this rate. */
const large = { budgetMs: 4000, bytesPerMsMin: 16, pauseMs: 200 };
/** Any other response must be complete within this time, milliseconds. */
export const otherBudgetMs = 15_000;
/** The clocks of a publisher and a server may differ by this much, milliseconds. */
const clockErrorMs = 60_000;
/** The versions of an npm package among which one with a tarball in the tree is looked for. */
const versionsMax = 1000;
/** A proxy refuses a method at once, so a later response is not awaited; milliseconds. */
const refusalMs = 1500;
/** A host may be switching to a new height, or repairing a file. */
export const retryMs = 1500;

/** Whether a host says that its operator withholds the file. */
export const isWithheld = ({ detail, hostCode }: Failure): boolean =>
  hostCode !== undefined && detail.startsWith("HTTP 451");

/** Whether users cannot download at all. */
export const isOutage = ({ kind }: Failure): boolean =>
  !["slow", "intermittent", "unfollowed", "doubtful"].includes(kind);

/** No update makes a proxy refuse a path or break a transfer, or explains a response from an earlier height. */
export function mayFollowFromUpdate(failure: Failure, surveyed: number): boolean {
  const { kind, detail, hostCode, height = surveyed } = failure;
  if (height < surveyed) return false;
  if (kind === "status") return hostCode !== undefined || /^HTTP (404|410|451)/.test(detail);
  return kind === "altered" || kind === "stale" || kind === "address";
}

/** The result of a request. */
interface Download {
  readonly failure: Failure | undefined;
  /** The failure of the first attempt, if it was repeated. */
  readonly earlier?: Failure | undefined;
  /** Why a right response shows less than that this server delivers the target. */
  readonly caveat?: "partial" | "redirected" | undefined;
}

/** Requests a target, and again if that fails. */
export function download(source: Source, target: Target): Promise<Download> {
  return withRetries(() => downloadOnce(source, target));
}

/** Requests a target once. */
export function downloadOnce(source: Source, target: Target): Promise<Download> {
  return attempt(source, target).catch((error: unknown) => ({
    failure: transferFailure(error),
  }));
}

const mayBeRateLimit = ({ detail, hostCode }: Failure): boolean =>
  hostCode === undefined && /^HTTP (429|503)/.test(detail);

/** Repeats a request that fails. The check itself may have used up a proxy's rate limit, so it backs off from that. */
async function withRetries(request: () => Promise<Download>): Promise<Download> {
  let earlier: Failure | undefined;
  for (let retries = 0; ; await sleep(retryMs * 2 ** retries++)) {
    const result = { ...(await request()), earlier };
    const { failure } = result;
    if (failure === undefined || failure.kind === "slow" || isWithheld(failure)) return result;
    if (retries >= (mayBeRateLimit(failure) ? 3 : 1)) return result;
    earlier ??= failure;
  }
}

/** Requests the newest state and an earlier one, as a verifying client does. The host has reported `height` before. */
export async function downloadHead({ url, height }: Source): Promise<Failure | undefined> {
  const bytesMax = limits.proofBytesMax;
  const get = (query: { readonly height?: number }): Promise<UserResponse> =>
    getAsUser(url + headEndpoint.url(query), {
      bytesMax,
      keptBytes: bytesMax,
      budgetMs: otherBudgetMs,
    });
  const heightOf = ({ status, start }: UserResponse): number => {
    const served = status === 200 ? parseJsonObject(start.toString())?.["height"] : undefined;
    return typeof served === "number" ? served : Number.NaN;
  };
  const request = async (): Promise<Failure | undefined> => {
    const [newest, ofPost] = await Promise.all([get({}), postFailure(url)]);
    if (newest.status !== 200) return statusFailure(newest);
    if (heightOf(newest) < height)
      return { kind: "stale", detail: `it is of height ${heightOf(newest)}, not ${height}` };
    if (ofPost !== undefined) return ofPost;
    // The host may have dropped that height.
    return height > 1 && heightOf(await get({ height: height - 1 })) >= height
      ? { kind: "altered", detail: "the query of a request has no effect" }
      : undefined;
  };
  const once = async (): Promise<Download> => ({
    failure: await request().catch(transferFailure),
  });
  return (await withRetries(once)).failure;
}

/** Verifying clients request directories and small files in bulk, with POST. A host gives its own refusals a code. */
async function postFailure(url: string): Promise<Failure | undefined> {
  const headers = { "content-type": "application/json" };
  const signal = AbortSignal.timeout(refusalMs);
  const options = { method: "POST", headers, body: "{}", signal } as const;
  try {
    discardBody((await sendRequest(urlAt(url, bulkNodesRoute, {}), options)).body);
    return undefined;
  } catch (error) {
    if (!(error instanceof ServerError))
      return signal.aborted
        ? undefined
        : { kind: "transfer", detail: `a POST request gets ${codeOf(error)}` };
    // Other probes find a rate limit.
    const isRefused = error.code === "HTTP" && error.status !== 429 && error.status !== 503;
    return isRefused
      ? { kind: "status", detail: `a POST request gets HTTP ${error.status}` }
      : undefined;
  }
}

function transferFailure(error: unknown): Failure {
  const code = codeOf(error);
  if (error instanceof Error && code === "REDIRECTED") {
    const kind = codeOf(error.cause) === "WITHIN_NETWORK" ? "unfollowed" : "address";
    const cause =
      kind === "address" && error.cause !== undefined ? ` (${codeOf(error.cause)})` : "";
    return { kind, detail: oneLine(error.message + cause, 200) };
  }
  if (code === "TOO_SLOW") return { kind: "slow", detail: "it arrives too slowly" };
  return { kind: "transfer", detail: oneLine(`${code} (${messageOf(error)})`, 200) };
}

function statusFailure({ status, start }: UserResponse): Failure {
  const code = parseJsonObject(start.toString())?.["code"];
  const hostCode = typeof code === "string" && /^[A-Z_]{1,40}$/.test(code) ? code : undefined;
  return { kind: "status", detail: `HTTP ${status}${hostCode ? ` ${hostCode}` : ""}`, hostCode };
}

async function attempt(source: Source, target: Target): Promise<Download> {
  const response = await getAsUser(`${source.url}/${spell(target)}`, requestFor(target));
  const height = Number(response.headers["smalti-height"] ?? Number.NaN);
  const failure = await judgeResponse(response, source, target);
  if (failure === undefined) return { failure, caveat: caveatOf(response, source, target) };
  if (failure.kind === "slow" || Number.isNaN(height)) return { failure };
  return {
    failure: height < source.height ? staleFailure(height, source) : { ...failure, height },
  };
}

function caveatOf(response: UserResponse, source: Source, { kind }: Target): Download["caveat"] {
  const [asked, final] = [new URL(source.url), new URL(response.url)];
  const isUpgrade = asked.hostname === final.hostname && asked.protocol !== final.protocol;
  if (asked.origin !== final.origin && !isUpgrade) return "redirected";
  return kind === "file" && response.digest === undefined ? "partial" : undefined;
}

/** Returns the path as the client spells it. */
function spell(target: Target): string {
  const [{ kind }, path] = [target, requestedPath(target)];
  if (kind === "project") return `${encodePath(path)}/`;
  return kind === "packument"
    ? encodePath(path).replace(/\/(?:@|%40)([^/]+)\/([^/]+)$/, "/@$1%2f$2")
    : encodePath(path);
}

function requestFor(target: Target): Parameters<typeof getAsUser>[1] {
  const isFile = target.kind === "file" || target.kind === "deleted";
  const bytesMax = Math.min(isFile ? target.file.size : Infinity, wholeBytesMax);
  const isLarge = bytesMax > limits.packedBlobBytesMax && target.kind === "file";
  const headers = headersFor(target);
  return { bytesMax, keptBytes: bytesMax, budgetMs: otherBudgetMs, headers, ...(isLarge && large) };
}

async function judgeResponse(
  response: UserResponse,
  source: Source,
  target: Target,
): Promise<Failure | undefined> {
  switch (target.kind) {
    case "file":
      return judge(response, target) ?? judgeFileTime(response, target);
    case "deleted":
      // The other server may be an export, which keeps deleted files for a while.
      return caveatOf(response, source, target) ? undefined : judge(response, target);
    case "key":
      return judgeStatus(response) ?? (target.accepts(response.start) ? undefined : otherPage);
    case "absent":
      return judgeAbsence(response);
    case "project":
    case "packument":
      return judgePage(response, source, target);
    default:
      return unreachable(target);
  }
}

const staleFailure = (height: number, source: Source): Failure => ({
  kind: "stale",
  detail: `the response is of height ${height}, not ${source.height}`,
  height,
});

const judgeStatus = (response: UserResponse): Failure | undefined =>
  response.status === 200 ? undefined : statusFailure(response);

async function judgePage(
  response: UserResponse,
  source: Source,
  target: PageTarget,
): Promise<Failure | undefined> {
  if (response.status !== 200) return statusFailure(response);
  if (response.digest === undefined) return { kind: "slow", detail: "it arrives too slowly" };
  const page = decode(response);
  if (page === undefined) return { kind: "altered", detail: "its Content-Encoding is wrong" };
  const difference = await target.compare(page, response.headers["content-type"] ?? "");
  if (difference !== undefined) return { kind: "stale", detail: oneLine(difference, 250) };
  return target.kind === "project" ? judgeBase(response) : judgeTarballUrl(page, source, target);
}

function decode({ headers, start }: UserResponse): Buffer | undefined {
  try {
    const isCompressed = /gzip/i.test(headers["content-encoding"] ?? "");
    return isCompressed ? gunzipSync(start, { maxOutputLength: wholeBytesMax }) : start;
  } catch {
    return undefined;
  }
}

/** pip resolves the relative links of a page against its final URL. */
const judgeBase = ({ url }: UserResponse): Failure | undefined =>
  url.endsWith("/")
    ? undefined
    : { kind: "address", detail: "a redirect removes its final slash, which breaks its links" };

/** apt goes on to the next name only after a 404. */
function judgeAbsence(response: UserResponse): Failure | undefined {
  if (response.status === 404) return undefined;
  const { detail, hostCode } = statusFailure(response);
  return response.status === 200
    ? { kind: "altered", detail: "it is not published, but something is served in its place" }
    : {
        kind: "status",
        detail: `${detail}, but a file that is not published must get 404`,
        hostCode,
      };
}

const otherPage: Failure = { kind: "altered", detail: "it is another page" };

function judge(response: UserResponse, target: FileTarget): Failure | undefined {
  const { kind, file } = target;
  const isServed = response.status === 200 && response.digest === file.digest;
  // npm undoes an encoding that it has not asked for, and then finds another hash.
  if (isServed && response.headers["content-encoding"] && /\/-\/[^/]+\.tgz$/.test(target.path))
    return {
      kind: "altered",
      detail: "it has a Content-Encoding, so npm unpacks it and refuses its hash",
    };
  if (kind === "file")
    return isServed ? undefined : (judgeStatus(response) ?? judgeBody(response, target));
  return isServed && !/immutable/.test(response.headers["cache-control"] ?? "")
    ? { kind: "stale", detail: "it was deleted, and is still served" }
    : undefined;
}

/** apt sends `Last-Modified` back, so a server whose file times do not advance tells it that nothing has changed. */
async function judgeFileTime(
  { url, headers, start }: UserResponse,
  target: FileTarget,
): Promise<Failure | undefined> {
  if (!/\/(In)?Release$/.test(target.path)) return undefined;
  const [, date = ""] = /^Date: *(.+)$/m.exec(start.toString("latin1", 0, 4096)) ?? [];
  const [dateMs, modified] = [Date.parse(date), headers["last-modified"] ?? ""];
  // The probe of indices reports a date in the future.
  if (!(dateMs < Date.now() && Date.parse(modified) < dateMs - clockErrorMs)) return undefined;
  const again = { ...headersFor(target), "if-modified-since": modified };
  const { status } = await getAsUser(url, { bytesMax: 0, headers: again });
  const detail = `its Last-Modified, ${modified}, is before its Date, so apt may keep an earlier copy`;
  return status === 304 ? { kind: "doubtful", detail } : undefined;
}

/** Judges a body that is wrong, or was not read to its end. */
function judgeBody(
  { digest, length, headers, start }: UserResponse,
  { file, chunks }: FileTarget,
): Failure | undefined {
  const stated = Number(headers["content-length"] ?? file.size);
  if (
    digest !== undefined ||
    length > file.size ||
    stated !== file.size ||
    hasWrongChunk(start, chunks)
  ) {
    const size = digest ? length : stated;
    const sizes = size === file.size ? "" : ` (${size} instead of ${file.size})`;
    return { kind: "altered", detail: `its bytes are not the published ones${sizes}` };
  }
  return length < Math.min(file.size, large.budgetMs * large.bytesPerMsMin) ||
    file.size <= limits.packedBlobBytesMax
    ? { kind: "slow", detail: `it arrives at ${Math.round(length / large.budgetMs)} kB/s` }
    : undefined;
}

function hasWrongChunk(start: Buffer, chunks: Uint8Array = new Uint8Array(0)): boolean {
  const size = limits.blobChunkBytes;
  const count = Math.min(chunks.length / 32, Math.floor(start.length / size));
  return Array.from({ length: count }).some(
    (_, i) =>
      sha256(start.subarray(i * size, (i + 1) * size)) !==
      toHex(chunks.subarray(32 * i, 32 * i + 32)),
  );
}

/** Requests a tarball of the tree at the address that a page for npm names, if possible that of the default version. */
async function judgeTarballUrl(
  page: Buffer,
  { url }: Source,
  { path, fileAt }: PageTarget,
): Promise<Failure | undefined> {
  const { versions, "dist-tags": tags } = parseLeniently(page.toString());
  if (versions === undefined && !page.toString("latin1", 0, 1).startsWith("{")) return otherPage;
  const listed = new Map(Object.entries(Object(versions)));
  const addresses = [listed.get(Object(tags).latest), ...listed.values()]
    .map((manifest): unknown => Object(Object(manifest).dist).tarball)
    .filter((address) => typeof address === "string");
  // A version that was imported without its file keeps the address of its registry.
  for (const tarball of addresses.slice(0, versionsMax)) {
    const target = await fileAt(`${path}/-/${decodePercent(tarballName(tarball) ?? "")}`);
    if (target !== undefined) return judgeAddress(tarball, target, url);
  }
  return undefined;
}

/** Judges whether the users of `url` can download a file at the address `tarball`. */
async function judgeAddress(
  tarball: string,
  target: FileTarget,
  url: string,
): Promise<Failure | undefined> {
  const named = URL.parse(tarball);
  if (named === null)
    return { kind: "address", detail: "its addresses are relative, which npm cannot use" };
  const plain = decodePercent(tarball);
  if (plain === `${decodePercent(url)}/${target.path}`) return undefined;
  const isCopy = plain.endsWith(`/${target.path}`);
  const base = isCopy ? plain.slice(0, -target.path.length - 1) : named.origin;
  const detail = `it sends npm to ${oneLine(base, 200)}`;
  if (!isCopy) return { kind: "doubtful", detail: `${detail}, although the tree has that tarball` };
  if (url.startsWith("https:") && named.protocol !== "https:")
    return { kind: "doubtful", detail: `${detail}, without TLS` };
  const failure = await getAsUser(tarball, { ...requestFor(target), chosenBy: url }).then(
    (response) => judge(response, target),
    (error: unknown) =>
      codeOf(error) === "WITHIN_NETWORK" ? unfollowedAddress : transferFailure(error),
  );
  if (failure === undefined) return undefined;
  // A host names its public URL also to those who reach it on its own port, and this machine may not reach that one.
  const own = new URL(url).hostname;
  const isOnOwnPort = named.hostname !== own && /^(localhost|127\.|\[::1)/.test(own);
  const isUnknown = failure.kind === "unfollowed" || (isOnOwnPort && failure.kind === "transfer");
  return { kind: isUnknown ? "unfollowed" : "address", detail: `${detail}: ${failure.detail}` };
}

const unfollowedAddress: Failure = {
  kind: "unfollowed",
  detail: "that is another private address, which was not tried",
};

/** Returns the finding for a failure that does not show whether users can download. */
export const unfollowedFinding = (url: string, { detail }: Failure): HealthFinding =>
  conclusion(
    "not-probed",
    `the downloads from ${url} were not checked: ${detail}`,
    "try one with curl -L",
  );
