import { randomBytes } from "node:crypto";
import type { FastifyReply, FastifyRequest } from "fastify";
import { type Digest, fromHex, toBase64 } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import type { DirectoryStore } from "../../../../core/mirror/index.ts";
import { FairLimiter, runInSlices } from "../../../shared/async/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import { clientOf, nextTurn } from "../limits/fair-share.ts";
import { baseOf } from "../references.ts";
import { isFresh } from "./preconditions.ts";
import type { TreeHost } from "./tree-host.ts";

/** Files rewritten for some clients: the URLs in them must point to the server that the client asked. */
export type View = "packument" | "cargo-config";

const viewedBytesMax = 64 * 1024 * 1024;

/** Media types by which npm and similar clients request a package. */
const packumentTypes = ["application/vnd.npm.install-v1+json", "application/json"];

/**
 * Returns the view in which a file is served, or `undefined` if it is served as stored. `type` is the media type that
 * was negotiated for a directory.
 */
export function viewOf(names: readonly string[], type: string | undefined): View | undefined {
  if (type !== undefined && packumentTypes.includes(type)) return "packument";
  return names.at(-1) === "config.json" ? "cargo-config" : undefined;
}

/** A file that is served in a view. */
export interface Viewed {
  readonly view: View;
  readonly digest: Digest;
  readonly size: number;
  /** URL path of its directory, with a trailing slash. */
  readonly directory: string;
  /** The directory `-` beside the file, where npm registries keep tarballs; `undefined` if there is none. */
  readonly tarballs: Digest | undefined;
}

/**
 * Sends the rewritten file. Returns false if the stored file must be sent instead. The rewritten file has an ETag and a
 * digest of its own, is never signed, and shared caches must not store it, because it depends on the `Host` header.
 */
export async function sendView(
  { host, request, reply }: { host: TreeHost; request: FastifyRequest; reply: FastifyReply },
  viewed: Viewed,
): Promise<boolean> {
  const base = baseOf(host, request);
  // Clients that verify need the stored file, so only Cargo itself gets the rewritten `config.json`.
  const isAsked =
    viewed.view === "packument" || /^cargo\b/.test(request.headers["user-agent"] ?? "");
  if (
    !isAsked ||
    base === undefined ||
    viewed.size > viewedBytesMax ||
    !host.blobs.has(viewed.digest)
  )
    return false;
  const read = async (): Promise<string | undefined> => {
    try {
      const pieces = host.blobs.stream(viewed.digest, 0, viewed.size);
      return (await readAll(pieces, viewed.size, base)).toString();
    } catch {
      // The caller then sends the stored file and answers with the read error.
      return undefined;
    }
  };
  const directory = `${base}${viewed.directory}`;
  const text =
    viewed.view === "packument"
      ? await packuments.fill(viewed, directory, {
          directories: host.archive.directories,
          read,
          request,
        })
      : await cargoConfig(viewed, directory, read);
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
/** Characters of all cached templates. */
const keptMax = 64 * 1024 * 1024;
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
   * `undefined` for a file that is no packument. Bound: `keptMax` (64 Mi characters) of finished packuments, then
   * cleared; one unfinished one per waiting request.
   */
  readonly #kept = new Map<string, Promise<string | undefined>>();
  /** One at a time, because parsing takes many times the memory of the file. */
  readonly #making = new FairLimiter(1);
  #length = 0;

  async fill(viewed: Viewed, directory: string, source: Source): Promise<string | undefined> {
    const key = `${viewed.digest} ${viewed.tarballs}`;
    const template = await (this.#kept.get(key) ?? this.#make(key, viewed, source));
    // All requests that waited for the template would otherwise fill it in at once.
    await nextTurn(source.request);
    return template?.replaceAll(placeholder, () => directory);
  }

  #make(key: string, { tarballs }: Viewed, source: Source): Promise<string | undefined> {
    const made = this.#making.run(clientOf(source.request), async () => {
      const stored = await source.read();
      if (stored !== undefined) return packumentHere(stored, source.directories, tarballs);
      this.#kept.delete(key);
      return undefined;
    });
    this.#kept.set(key, made);
    made.then(
      (text) => this.#count(key, text),
      // A directory node may have to be fetched first. The request that awaits this result does so and retries.
      () => this.#kept.delete(key),
    );
    return made;
  }

  #count(key: string, text: string | undefined): void {
    if (!this.#kept.has(key)) return;
    this.#length += (text?.length ?? 0) + entryLength;
    if (this.#length <= keptMax) return;
    this.#kept.clear();
    this.#length = 0;
  }
}

const packuments = new Packuments();

function objectIn(text: string): object {
  try {
    const json: unknown = JSON.parse(text);
    return typeof json === "object" && json !== null ? json : {};
  } catch {
    return {};
  }
}

/** The part of a packument that describes one tarball. */
interface Dist {
  tarball?: unknown;
}

/** Returns the file names of all tarballs in a packument. */
function tarballNames(versions: object): ReadonlyMap<Dist, string> {
  const names = new Map<Dist, string>();
  for (const version of Object.values(versions)) {
    const { dist } = (version ?? {}) as { readonly dist?: Dist };
    if (typeof dist?.tarball === "string") names.set(dist, dist.tarball.replace(/^.*\//, ""));
  }
  return names;
}

/**
 * Points the URLs of tarballs to this host if `tarballs` has them. Returns `undefined` if the text is no packument.
 * Throws MissingNodeError.
 */
async function packumentHere(
  text: string,
  directories: DirectoryStore,
  tarballs: Digest | undefined,
): Promise<string | undefined> {
  const packument: { readonly versions?: unknown } = objectIn(text);
  const { versions } = packument;
  if (typeof versions !== "object" || versions === null) return undefined;
  const names = tarballNames(versions);
  const here = await runInSlices(directories.getMany(tarballs, names.values()));
  for (const [dist, name] of names)
    if (here.get(name)?.kind === "file")
      dist.tarball = `${placeholder}-/${encodeURIComponent(name)}`;
  return JSON.stringify(packument);
}

const configBytesMax = 64 * 1024;

/** Makes a `dl` relative to the registry's directory absolute, because Cargo accepts nothing else. */
async function cargoConfig(
  { size }: Viewed,
  directory: string,
  read: Source["read"],
): Promise<string | undefined> {
  const stored = size <= configBytesMax ? await read() : undefined;
  const json: { readonly dl?: unknown } = stored === undefined ? {} : objectIn(stored);
  const { dl } = json;
  if (typeof dl !== "string" || !/^\.{0,2}\//.test(dl)) return undefined;
  // Cargo's own placeholders, such as `{crate}`, must stay unescaped.
  const url = new URL(dl, directory).href.replaceAll("%7B", "{").replaceAll("%7D", "}");
  return JSON.stringify({ ...json, dl: url });
}
