// Says which part of a user's path is at fault, and what cures it.

import { curesOfAddress, lostContentCure, unreachableCure } from "../../shared/health/index.ts";
import type { Failure } from "./failure.ts";

type Cures = readonly (readonly [RegExp, string])[];

const proxyLog = "see the error log of the proxy";

/** The cure for a proxy that refuses some of a burst of requests. */
export const rateLimitCure: string = `raise the rate and connection limits of the proxy (nginx: limit_req, limit_conn); ${proxyLog}`;

const intermittentCure = `if several servers share that URL, check each of them; ${rateLimitCure}`;

const proxyAddressCure =
  "set [http] external of that host to the URL that users request, and restart it; correct the redirects of its proxy";

const typeCure =
  "send that page with its own Content-Type, and index.html as text/html (nginx: include mime.types)";

const proxyCuresByDetail: Cures = [
  [
    /^a POST/,
    "let the proxy pass on POST requests for /.smalti/, with which verifying clients read",
  ],
  [/^it sends npm to/, proxyAddressCure],
  [/^its Content-Type/, typeCure],
  [
    /^the query/,
    "make the proxy pass queries on, and a cache keep them in its key (nginx: no $uri in proxy_pass or proxy_cache_key); then purge that cache",
  ],
  [
    /^HTTP 40[13]/,
    "the proxy denies that request: correct its access rules and its filters for User-Agent, or give it read access to the files that it sends itself",
  ],
  [
    /^HTTP 40[04]/,
    "the proxy does not pass that path on unchanged: remove its other rules for that path (nginx: other location blocks, rewrite, a slash after proxy_pass); if it has a cache, purge that",
  ],
  [/^HTTP 421/, "make the proxy follow X-Accel-Redirect, or stop it from sending X-Sendfile-Type"],
  [/^HTTP (429|503)/, rateLimitCure],
  [/^HTTP 50[24]/, `${proxyLog}; raise its timeouts and its buffer for headers`],
];

const proxyCures: Readonly<Record<Failure["kind"], string>> = {
  transfer: `the proxy breaks the transfer off: ${proxyLog}; give it a writable directory with space for temporary files, or turn those off (nginx: proxy_max_temp_file_size 0)`,
  status: proxyLog,
  stale:
    "purge the cache in front of that host, and make it obey Cache-Control (nginx: remove proxy_ignore_headers and proxy_cache_valid); [http] immutable must match only files that never change",
  altered:
    "make the proxy pass that path to the host, and leave bodies and their Content-Encoding alone (nginx: no root, sub_filter, gunzip or charset); if it has a cache, purge that",
  slow: "raise the bandwidth limit of the proxy (nginx: limit_rate), or check the link to it",
  intermittent: intermittentCure,
  doubtful: "make the proxy pass Last-Modified on, and correct the clocks (see: smalti clock)",
  unfollowed: "try that download with curl -L",
  address: proxyAddressCure,
};

/** The cure for the address to which a download is redirected, if its certificate or its name is at fault. */
const redirectCure = (detail: string): string | undefined =>
  curesOfAddress.find(([error]) => error.test(/\(\w+\)$/.exec(detail)?.[0] ?? ""))?.[1];

/** A reader that has only some trees redirects the requests for the others. */
const addressCure = (detail: string): string =>
  /^it redirects to .* does not respond/.test(detail)
    ? `start the server that it redirects to; if that address is wrong: ${proxyAddressCure}`
    : proxyAddressCure;

const sendfileCure =
  "the proxy cannot open the large files that it sends itself: mount data/blobs/large of that host where the proxy expects it, and make it readable; or set [http] sendfile = false, and restart the host";

interface Circumstances {
  readonly isLarge: boolean;
  readonly usesSendfile: boolean;
  /** Whether the same request has succeeded on the host's own port. */
  readonly isCertain: boolean;
}

const withIntermittentCure = ({ followsIntermittent }: Failure, cure: string): string =>
  followsIntermittent
    ? `other requests failed only at times, so ${intermittentCure}; otherwise: ${cure}`
    : cure;

/** The cure for a failure that the host has not reported itself. */
export function proxyCure(failure: Failure, circumstances: Circumstances): string {
  const cure = withIntermittentCure(failure, cureOfProxy(failure, circumstances));
  return circumstances.isCertain || failure.kind !== "altered"
    ? cure
    : `${cure}; if the proxy is in order: ${hostCure(failure)}`;
}

function cureOfProxy({ kind, detail }: Failure, { isLarge, usesSendfile }: Circumstances): string {
  if (kind === "intermittent") return intermittentCure;
  if (kind === "address") return redirectCure(detail) ?? addressCure(detail);
  if (kind === "status" && isLarge && usesSendfile && /^HTTP (40[34]|50[03])/.test(detail))
    return sendfileCure;
  if (kind === "transfer" && !/^(ECONNRESET|SILENT|HPE_|EPIPE|a POST)/.test(detail))
    return unreachableCure(detail, "");
  return proxyCuresByDetail.find(([pattern]) => pattern.test(detail))?.[1] ?? proxyCures[kind];
}

/** The cure for a failure of the host itself. */
export function hostCure({ kind, detail, hostCode = "" }: Failure): string {
  if (kind === "address" || detail.startsWith("it sends npm to")) return addressCure(detail);
  if (/TAKEN_DOWN|WITHHELD/.test(hostCode))
    return "on that host, see why it withholds files: smalti takedown ls";
  if (kind === "slow") return "check the disk and the link of that host";
  const isCutOff = kind === "transfer" && !detail.startsWith("ECONNREFUSED");
  return kind === "altered" || isCutOff || hostCode.startsWith("BLOB_")
    ? lostContentCure
    : "cure the other findings about that host, and see its log";
}

const exportAgain = "export that directory again, and copy all of it to the web server";

const pageCure =
  "export with the public URL of that directory in --external, copy all of it to the web server, and let that serve index.html for a directory";

const accessCure =
  "let the web server read the export (chmod -R a+rX DIR, and export with umask 022), and correct its access rules and its filters for User-Agent";

const webServerCuresByDetail: Cures = [
  [/^its Last-Modified/, "keep the times of the files when you copy the export (rsync -a)"],
  [/^its Content-Type/, typeCure],
  [
    /must get 404$/,
    "let the web server respond with 404 for missing files (S3: allow everyone to list the bucket); or publish an InRelease",
  ],
  [/^HTTP (429|503)/, "raise the rate limits of the web server, and see its error log"],
];

/** The cure for a failure of a web server with an exported copy. */
export function staticCure(failure: Failure, { isPage }: { readonly isPage: boolean }): string {
  return withIntermittentCure(failure, cureOfWebServer(failure, { isPage }));
}

function cureOfWebServer(
  { kind, detail }: Failure,
  { isPage }: { readonly isPage: boolean },
): string {
  if (kind === "intermittent") return intermittentCure;
  const ofRedirect = kind === "address" ? redirectCure(detail) : undefined;
  if (ofRedirect !== undefined) return ofRedirect;
  const known = webServerCuresByDetail.find(([pattern]) => pattern.test(detail));
  if (known !== undefined) return known[1];
  // A web server may refuse a directory without an index page, too.
  if (/^HTTP 40[13]/.test(detail)) return isPage ? `${pageCure}; or ${accessCure}` : accessCure;
  if (kind === "transfer") return "see the error log of the web server";
  if (kind === "slow") return "raise the bandwidth limit of the web server";
  if (kind === "address" || isPage)
    return `${pageCure}; correct its redirects, and purge its cache`;
  return `${exportAgain.replace("export", "export --checksum")}; purge a cache in front of it, and let it send files unchanged`;
}

/** The cure for an exported copy that is not kept current. */
export const laggingCure: string = `${exportAgain}; if an export with --follow or a timer should do that, restart it and see its output; purge a cache in front of the web server`;
