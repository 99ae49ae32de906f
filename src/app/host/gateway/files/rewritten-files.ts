import type { FastifyReply, FastifyRequest } from "fastify";
import { type Digest, fromHex, type Steps, toBase64 } from "../../../../core/base/index.ts";
import { sha256, sha256Text } from "../../../../core/crypto/index.ts";
import type { DirectoryStore } from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import {
  parseLeniently,
  pointTarballs,
  tarballName,
  withoutFiles,
} from "../../../shared/repository-layout/index.ts";
import { clientOf, waitForFairShare } from "../limits/fair-share.ts";
import { baseUrlFor } from "../references.ts";
import { isFresh } from "./preconditions.ts";
import { findingTarballUrls, type Span, stringAt } from "./tarball-urls.ts";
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

/** Returns `undefined` if the stored file must be used instead. */
export async function readRewritten(
  { host, request }: { host: TreeHost; request: FastifyRequest },
  file: RewrittenFile,
): Promise<Buffer | undefined> {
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
    return undefined;
  const read = async (): Promise<Buffer | undefined> => {
    try {
      const pieces = readerFor(host, file.leaf).stream(file.digest, 0, file.size);
      return await readAll(pieces, file.size, base);
    } catch (error) {
      // A host then tries to send the stored file, and reports the error. On a proxy, that read might succeed.
      if (host.fetchNode !== undefined) throw error;
      return undefined;
    }
  };
  const directory = `${base}${file.directory}`;
  return file.view !== "cargo-config"
    ? await packuments.fill(file, directory, {
        directories: host.archive.directories,
        read,
        request,
      })
    : await rewriteCargoConfig(file, directory, read);
}

/**
 * Sends the rewritten file. Returns false if the stored file must be sent instead. The rewritten file has an ETag and a
 * digest of its own, is never signed, and shared caches must not store it, because it depends on the `Host` header.
 */
export async function sendRewritten(
  { host, request, reply }: { host: TreeHost; request: FastifyRequest; reply: FastifyReply },
  file: RewrittenFile,
): Promise<boolean> {
  const bytes = await readRewritten({ host, request }, file);
  if (bytes === undefined) return false;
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

/** Limit on the memory of all cached templates, bytes. */
const cachedBytesMax = 64 * 1024 * 1024;
/** Overhead of a cached template, and of each of its URLs, bytes. */
const overheadBytes = { template: 1024, url: 160 };
/** The URL of the directory can be long, and is inserted for each version. */
const filledBytesMax = 1.5 * rewriteBytesMax;

/** Where a packument and the names of its tarballs are read, and for which request. */
interface Source {
  readonly request: FastifyRequest;
  readonly directories: DirectoryStore;
  readonly read: () => Promise<Buffer | undefined>;
}

/** An index, and its URLs that must point to the file `name` in the directory `-`. */
interface Template {
  readonly json: Buffer;
  readonly urls: readonly (Span & { readonly name: string })[];
}

/**
 * Caches packuments with the places of their URLs. They are kept by content, so a packument is scanned once for all
 * heights, spellings of a URL, and names of this host.
 */
class Packuments {
  /**
   * `undefined` for a file that is not a packument. Bound: cleared when the finished templates exceed `cachedBytesMax`
   * (64 MiB); one unfinished template per waiting request.
   */
  readonly #templates = new Map<string, Promise<Template | undefined>>();
  /** One at a time, because each holds a whole file. */
  readonly #limiter = new FairLimiter(1);
  #bytes = 0;

  async fill(file: RewrittenFile, directory: string, source: Source): Promise<Buffer | undefined> {
    const key = `${file.digest} ${file.view} ${file.tarballs} ${sha256Text(file.withdrawn.join("/"))}`;
    const template = await (this.#templates.get(key) ?? this.#build(key, file, source));
    // All requests that waited for the template would otherwise fill it in at once.
    await waitForFairShare(source.request);
    return template && fillTemplate(template, directory);
  }

  #build(key: string, file: RewrittenFile, source: Source): Promise<Template | undefined> {
    const template = this.#limiter.run(clientOf(source.request), async () => {
      const stored = await source.read();
      if (stored === undefined) return void this.#templates.delete(key);
      if (file.view !== "python-page")
        return runInSlices(makingTemplate(withoutVersions(stored, file), source.directories, file));
      const page = withoutFiles(stored.toString(), new Set(file.withdrawn));
      return { json: Buffer.from(page), urls: [] };
    });
    this.#templates.set(key, template);
    template.then(
      (made) => this.#accountFor(key, made),
      // A directory node may have to be fetched first. The request that awaits this result does so and retries.
      () => this.#templates.delete(key),
    );
    return template;
  }

  #accountFor(key: string, template: Template | undefined): void {
    if (!this.#templates.has(key)) return;
    const { json = [], urls = [] } = template ?? {};
    this.#bytes += overheadBytes.template + json.length + overheadBytes.url * urls.length;
    if (this.#bytes <= cachedBytesMax) return;
    this.#templates.clear();
    this.#bytes = 0;
  }
}

const packuments = new Packuments();

function withoutVersions(json: Buffer, { withdrawn }: RewrittenFile): Buffer {
  if (withdrawn.length === 0) return json;
  const [packument, omitted] = [parseLeniently(json.toString()), new Set(withdrawn)];
  pointTarballs(packument, (name) => (omitted.has(name) ? "omit" : undefined));
  return Buffer.from(JSON.stringify(packument));
}

/** Finds the URLs of the tarballs that `tarballs` has. Returns `undefined` for no packument. Throws MissingNodeError. */
function* makingTemplate(
  json: Buffer,
  directories: DirectoryStore,
  { tarballs }: RewrittenFile,
): Steps<Template | undefined> {
  const spans = yield* findingTarballUrls(json);
  if (spans === undefined) return undefined;
  const urls: Template["urls"][number][] = [];
  for (const span of spans) {
    yield 1;
    const name = tarballName(stringAt(json, span));
    if (name !== undefined) urls.push({ ...span, name });
  }
  const local = new Set<string>();
  const names = urls.map(({ name }) => name);
  yield* directories.finding(tarballs, names, ({ name, entry }) => {
    if (entry.kind === "file") local.add(name);
  });
  return { json, urls: urls.filter(({ name }) => local.has(name)) };
}

function fillTemplate({ json, urls }: Template, directory: string): Buffer | undefined {
  if (json.length + urls.length * directory.length > filledBytesMax) return undefined;
  const prefix = Buffer.from(JSON.stringify(`${directory}-/`).slice(0, -1));
  let from = 0;
  const pieces = urls.flatMap(({ start, end, name }) => {
    const before = json.subarray(from, start);
    from = end;
    return [before, prefix, Buffer.from(`${encodeURIComponent(name)}"`)];
  });
  return Buffer.concat([...pieces, json.subarray(from)]);
}

const configBytesMax = 64 * 1024;

/** Makes a `dl` relative to the registry's directory absolute, because Cargo accepts nothing else. */
async function rewriteCargoConfig(
  { size }: RewrittenFile,
  directory: string,
  read: Source["read"],
): Promise<Buffer | undefined> {
  const stored = size <= configBytesMax ? await read() : undefined;
  const json: { readonly dl?: unknown } =
    stored === undefined ? {} : parseLeniently(stored.toString());
  const { dl } = json;
  if (typeof dl !== "string" || !/^\.{0,2}\//.test(dl)) return undefined;
  // Cargo's own placeholders, such as `{crate}`, must stay unescaped.
  const url = new URL(dl, directory).href.replaceAll("%7B", "{").replaceAll("%7D", "}");
  return Buffer.from(JSON.stringify({ ...json, dl: url }));
}
