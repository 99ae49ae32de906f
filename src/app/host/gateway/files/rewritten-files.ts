import { randomBytes } from "node:crypto";
import type { FastifyReply, FastifyRequest } from "fastify";
import { type Digest, fromHex, toBase64 } from "../../../../core/base/index.ts";
import { sha256, sha256Text } from "../../../../core/crypto/index.ts";
import type { DirectoryStore } from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import {
  parseLeniently,
  pointTarballs,
  tarballsIn,
  withoutFiles,
} from "../../../shared/repository-layout/index.ts";
import { clientOf, waitForFairShare } from "../limits/fair-share.ts";
import { baseUrlFor } from "../references.ts";
import { isFresh } from "./preconditions.ts";
import type { TreeHost } from "./tree-host.ts";
import { readerFor } from "./tree-host.ts";

/**
 * Files that are rewritten for some clients, because the URLs in them must point to the server that the client used. A
 * packument is npm's document of a package's versions.
 */
export type RewriteKind = "packument" | "python-page" | "cargo-config";

const rewriteBytesMax = 64 * 1024 * 1024;

/** Media types by which npm and similar clients request a package. */
const packumentTypes = ["application/vnd.npm.install-v1+json", "application/json"];

/**
 * Returns how a file is rewritten, or `undefined` if it is served as stored. `type` is the media type that was
 * negotiated for a directory.
 */
export function rewriteKindFor(
  names: readonly string[],
  type: string | undefined,
): RewriteKind | undefined {
  if (type !== undefined && packumentTypes.includes(type)) return "packument";
  return names.at(-1) === "config.json" ? "cargo-config" : undefined;
}

/** A file that is rewritten before it is served. */
export interface RewrittenFile {
  readonly leaf: object;
  readonly view: RewriteKind;
  readonly digest: Digest;
  readonly size: number;
  /** URL path of its directory, with a trailing slash. */
  readonly directory: string;
  /** The directory `-` beside the file, where npm registries keep tarballs; `undefined` if there is none. */
  readonly tarballs: Digest | undefined;
  /** The files that a waiting period leaves out of an index. */
  readonly withdrawn: readonly string[];
}

/**
 * Sends the rewritten file. Returns false if the stored file must be sent instead. The rewritten file has an ETag and a
 * digest of its own, is never signed, and shared caches must not store it, because it depends on the `Host` header.
 */
export async function sendRewritten(
  { host, request, reply }: { host: TreeHost; request: FastifyRequest; reply: FastifyReply },
  file: RewrittenFile,
): Promise<boolean> {
  const base = baseUrlFor(host, request);
  // Clients that verify need the stored file, so only Cargo itself gets the rewritten `config.json`.
  const isApplicable =
    file.view !== "cargo-config" || /^cargo\b/.test(request.headers["user-agent"] ?? "");
  if (
    !isApplicable ||
    base === undefined ||
    file.size > rewriteBytesMax ||
    !host.blobs.has(file.digest)
  )
    return false;
  const read = async (): Promise<string | undefined> => {
    try {
      const pieces = readerFor(host, file.leaf).stream(file.digest, 0, file.size);
      return (await readAll(pieces, file.size, base)).toString();
    } catch (error) {
      // A host then tries to send the stored file, and reports the error. On a proxy, that read might succeed.
      if (host.fetchNode !== undefined) throw error;
      return undefined;
    }
  };
  const directory = `${base}${file.directory}`;
  const text =
    file.view !== "cargo-config"
      ? await packuments.fill(file, directory, {
          directories: host.archive.directories,
          read,
          request,
        })
      : await rewriteCargoConfig(file, directory, read);
  if (text === undefined) return false;
  const bytes = Buffer.from(text);
  const digest = sha256(bytes);
  const etag = `"${digest}"`;
  reply
    .header("etag", etag)
    .header("repr-digest", `sha-256=:${toBase64(fromHex(digest))}:`)
    .header("vary", "accept, host, user-agent")
    .header("cache-control", "private, no-cache")
    .removeHeader("accept-ranges")
    .removeHeader("last-modified");
  if (isFresh(request.headers, { etag })) reply.code(304).removeHeader("content-type").send();
  else reply.send(request.method === "HEAD" ? undefined : bytes);
  return true;
}

/** Stands for the URL of the directory in a template. It is random, so no stored file contains it. */
const placeholder = `smalti-${randomBytes(16).toString("hex")}`;
/** Limit on the characters of all cached templates. */
const cachedLengthMax = 64 * 1024 * 1024;
/** Overhead of a cached template, in characters. */
const entryLength = 1024;

/** Where a packument and the names of its tarballs are read, and for which request. */
interface Source {
  readonly request: FastifyRequest;
  readonly directories: DirectoryStore;
  readonly read: () => Promise<string | undefined>;
}

/**
 * Caches packuments with a placeholder for the URL of their directory. They are kept by content, so a packument is
 * parsed once for all heights, spellings of a URL, and names of this host.
 */
class Packuments {
  /**
   * `undefined` for a file that is not a packument. Bound: cleared when the finished templates exceed `cachedLengthMax`
   * (64 Mi characters); one unfinished template per waiting request.
   */
  readonly #templates = new Map<string, Promise<string | undefined>>();
  /** One at a time, because parsing takes many times the memory of the file. */
  readonly #limiter = new FairLimiter(1);
  #length = 0;

  async fill(file: RewrittenFile, directory: string, source: Source): Promise<string | undefined> {
    const key = `${file.digest} ${file.view} ${file.tarballs} ${sha256Text(file.withdrawn.join("/"))}`;
    const template = await (this.#templates.get(key) ?? this.#build(key, file, source));
    // All requests that waited for the template would otherwise fill it in at once.
    await waitForFairShare(source.request);
    return template?.replaceAll(placeholder, () => directory);
  }

  #build(key: string, file: RewrittenFile, source: Source): Promise<string | undefined> {
    const template = this.#limiter.run(clientOf(source.request), async () => {
      const stored = await source.read();
      if (stored !== undefined && file.view === "python-page")
        return withoutFiles(stored, new Set(file.withdrawn));
      if (stored !== undefined) return rewritePackument(stored, source.directories, file);
      this.#templates.delete(key);
      return undefined;
    });
    this.#templates.set(key, template);
    template.then(
      (text) => this.#accountFor(key, text),
      // A directory node may have to be fetched first. The request that awaits this result does so and retries.
      () => this.#templates.delete(key),
    );
    return template;
  }

  #accountFor(key: string, text: string | undefined): void {
    if (!this.#templates.has(key)) return;
    this.#length += (text?.length ?? 0) + entryLength;
    if (this.#length <= cachedLengthMax) return;
    this.#templates.clear();
    this.#length = 0;
  }
}

const packuments = new Packuments();

/**
 * Points the URLs of tarballs to this host if `tarballs` has them. Returns `undefined` if the text is not a packument.
 * Throws MissingNodeError.
 */
async function rewritePackument(
  text: string,
  directories: DirectoryStore,
  { tarballs, withdrawn }: RewrittenFile,
): Promise<string | undefined> {
  const packument = parseLeniently(text);
  const { versions } = packument;
  if (typeof versions !== "object" || versions === null) return undefined;
  const local = new Set<string>();
  await runInSlices(
    directories.finding(tarballs, tarballsIn(packument), ({ name, entry }) => {
      if (entry.kind === "file") local.add(name);
    }),
  );
  const omitted = new Set(withdrawn);
  pointTarballs(packument, (name) => {
    if (omitted.has(name)) return "omit";
    return local.has(name) ? `${placeholder}-/${encodeURIComponent(name)}` : undefined;
  });
  return JSON.stringify(packument);
}

const configBytesMax = 64 * 1024;

/** Makes a `dl` relative to the registry's directory absolute, because Cargo accepts nothing else. */
async function rewriteCargoConfig(
  { size }: RewrittenFile,
  directory: string,
  read: Source["read"],
): Promise<string | undefined> {
  const stored = size <= configBytesMax ? await read() : undefined;
  const json: { readonly dl?: unknown } = stored === undefined ? {} : parseLeniently(stored);
  const { dl } = json;
  if (typeof dl !== "string" || !/^\.{0,2}\//.test(dl)) return undefined;
  // Cargo's own placeholders, such as `{crate}`, must stay unescaped.
  const url = new URL(dl, directory).href.replaceAll("%7B", "{").replaceAll("%7D", "}");
  return JSON.stringify({ ...json, dl: url });
}
