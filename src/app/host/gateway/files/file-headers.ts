import type { FastifyRequest } from "fastify";
import { lookup } from "mrmime";
import type { Leaf } from "../../../../core/mirror/index.ts";
import { memoise } from "../memoise.ts";
import { referenceTo } from "../references.ts";
import { ociTree } from "./oci.ts";
import { httpDate } from "./preconditions.ts";
import type { TreeHost } from "./tree-host.ts";
import type { TreeLocation } from "./tree-location.ts";

export type File = Extract<Leaf, { kind: "file" }>;

/**
 * Returns Memento headers (RFC 7089) for a decoded path. A past height gets its time and the URL of the newest state.
 * The newest state gets a `Vary` header, because clients may request it for another time.
 */
export function timeHeaders(
  { isPinned, record, tree }: TreeLocation,
  { path, rawPath, host }: { path: string; rawPath: string; host: Pick<TreeHost, "externalUrl"> },
): Readonly<Record<string, string>> {
  if (tree === ociTree) return {};
  if (!isPinned) return { vary: "accept-datetime" };
  const original = urlPath(path.split("/").slice(2)) || "/";
  return {
    "memento-datetime": new Date(record.tsMs).toUTCString(),
    link: `<${referenceTo(original, { from: rawPath, host })}>; rel=original`,
  };
}

/** Writes names as the path of a URL, each after a slash. */
export function urlPath(names: readonly string[]): string {
  return names.map((name) => `/${encodeURIComponent(name).replaceAll("%40", "@")}`).join("");
}

export function cacheControlFor(location: Pick<TreeLocation, "isImmutable">): string {
  return location.isImmutable ? "public, max-age=31536000, immutable" : "no-cache";
}

/** Media types that an `index.json` may have: listings for pip (PEP 691), packuments for npm. */
export const jsonTypes = [
  "application/vnd.pypi.simple.v1+json",
  "application/vnd.npm.install-v1+json",
  "application/json",
];

/** Returns the `Accept` header if it names JSON, else an empty string. It is part of the key of cached responses. */
export function jsonAccept(request: FastifyRequest): string {
  const { accept = "" } = request.headers;
  return accept.includes("json") ? accept : "";
}

/**
 * Content security policy for pages of a tree. They may run scripts, but each in its own origin, isolated from this
 * host and from one another.
 */
const sandboxPolicy = "sandbox allow-scripts allow-forms allow-popups allow-downloads";

function lookUpMediaType(name: string): string | undefined {
  // For a name such as `constructor`, the library returns a property that its table inherits.
  const type: unknown = lookup(name);
  return typeof type === "string" ? type : undefined;
}

/** Whether browsers usually show a file of this name, instead of saving it. */
export function isViewable(name: string): boolean {
  return /^(text|image|audio|video)\/|[/+](json|xml|pdf)$/.test(lookUpMediaType(name) ?? "");
}

/**
 * Returns the media type for a file name. Plain text counts as UTF-8, as nearly all of it is. Other types declare their
 * encoding themselves.
 */
function contentTypeFor(name: string): string {
  const type = lookUpMediaType(name) ?? "application/octet-stream";
  return /^text\/(plain|markdown|csv)$/.test(type) ? `${type}; charset=utf-8` : type;
}

export function fileHeaders(
  host: TreeHost,
  location: Pick<TreeLocation, "via" | "record" | "tree" | "names" | "isImmutable">,
  file: File,
): Readonly<Record<string, string>> {
  const { names, via, tree, record } = location;
  const path = names.join("/");
  let changedMs = host.archive.changedMs(tree, path, record.height) ?? 0;
  for (const link of via)
    if (link !== path)
      changedMs = Math.max(changedMs, host.archive.changedMs(tree, link, record.height) ?? 0);
  const type = contentTypeFor(names.at(-1) ?? "");
  const headers: Record<string, string> = {
    "smalti-height": String(record.height),
    etag: `"${file.digest}"`,
    "repr-digest": `sha-256=:${Buffer.from(file.digest, "hex").toString("base64")}:`,
    "accept-ranges": "bytes",
    "cache-control": cacheControlFor(location),
    "content-type": type,
  };
  if (/html|svg|xml/.test(type)) headers["content-security-policy"] = sandboxPolicy;
  if (changedMs !== 0) headers["last-modified"] = httpDate(changedMs);
  return headers;
}

const parseOwnDate = memoise(1024, Date.parse);

/** Caps `Last-Modified` at this host's time (RFC 9110 §8.8.2.1), because order time may be ahead of it. */
export function capAtNow(changed: string): string {
  return parseOwnDate(changed) > Date.now() ? new Date().toUTCString() : changed;
}
