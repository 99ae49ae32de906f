// Lets a reverse proxy send a large file from the disk (`docs/operating/proxy.md`).

import type { SizedBlob } from "../../../../io/ports/index.ts";
import type { TreeHost } from "./tree-host.ts";

/** An error, so that a proxy which passes the redirect on delivers no empty file. */
export const redirectStatus = 421;
const internalLocation = "/.smalti/sendfile/";

/** The headers that the shipped configurations copy. Bound: constant. */
const copied: ReadonlySet<string> = new Set([
  ...["access-control-allow-origin", "content-security-policy", "content-type", "etag"],
  ...["last-modified", "link", "memento-datetime", "repr-digest", "smalti-height", "vary"],
  "x-content-type-options",
]);
/** The headers that a proxy computes. Bound: constant. */
const computed: ReadonlySet<string> = new Set(["accept-ranges", "content-length", "content-range"]);

/** The response that this host has decided on, and would otherwise send itself. */
interface Decided {
  readonly blob: SizedBlob;
  readonly isCurrent: boolean;
  readonly status: number;
  /** Names and values, alternating. */
  readonly headers: readonly string[];
}

type Fields = Readonly<Partial<Record<string, string | readonly string[]>>>;

/** Whether the operator has opted in, and the proxy of a request offers to send files. */
export function isProxySending({ blobs }: TreeHost, request: Fields): boolean {
  return blobs.shared !== undefined && request["x-sendfile-type"] === "X-Accel-Redirect";
}

/** A proxy evaluates the request again. It gets only those for which it must come to the same result. */
function isUnambiguous(request: Fields, status: number): boolean {
  if ("if-match" in request || "if-unmodified-since" in request || request["if-none-match"] === "*")
    return false;
  const { range } = request;
  return range === undefined || (status === 206 && /^bytes=\d{1,15}-\d{0,15}$/.test(String(range)));
}

/** The gate for all redirects. Returns their headers, or `undefined` if this host must send the bytes. */
export async function redirectHeaders(
  host: TreeHost,
  request: Fields,
  { blob, isCurrent, status, headers }: Decided,
): Promise<string[] | undefined> {
  if (!isProxySending(host, request) || !isUnambiguous(request, status)) return undefined;
  const fields = ["content-length", "0"];
  for (let i = 0; i < headers.length; i += 2) {
    const [name = "", value = ""] = [headers[i], headers[i + 1]];
    // No cache may keep the redirect itself, or an error in its place.
    if (name === "cache-control") fields.push("smalti-cache-control", value);
    else if (copied.has(name)) fields.push(name, value);
    else if (!computed.has(name)) return undefined;
  }
  const file = await host.blobs.shared?.share(blob, { isCurrent });
  return file === undefined ? undefined : [...fields, "x-accel-redirect", internalLocation + file];
}
