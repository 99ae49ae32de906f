import { BoundedMap, type Digest, limits } from "../../../../core/base/index.ts";
import { descend, parseTreePath } from "../../../../core/mirror/index.ts";
import type { PinnedTrees } from "../../store/index.ts";
import { normaliseTarget } from "../request-target.ts";
import { capAtNow, type File, fileHeaders } from "./file-headers.ts";
import { isImmutableFile } from "./immutable-paths.ts";
import { linkHeader } from "./mirror-links.ts";
import { ociTree } from "./oci.ts";
import type { PlainRequest } from "./plain-requests.ts";
import { isFresh } from "./preconditions.ts";
import { isProxySending, redirectHeaders, redirectStatus } from "./proxy-redirect.ts";
import { rewriteKindFor } from "./rewritten-files.ts";
import { asBuffer, parseRange, readSmall } from "./send-blob.ts";
import { StoredNodes } from "./stored-nodes.ts";
import type { ReadInto } from "./stream-response.ts";
import type { TreeHost } from "./tree-host.ts";
import { resolvePath, type TreeLocation } from "./tree-location.ts";
import { isWithheldAnywhere } from "./withheld.ts";

/** A complete response. */
export interface DirectResponse {
  readonly status: number;
  /** Names and values, alternating. */
  readonly headers: string[];
  readonly digest: Digest;
  readonly body?: Buffer;
  /** Reads a large body. */
  readonly readInto?: ReadInto;
  /** What a proxy sends in its place. */
  readonly proxied?: { readonly status: number; readonly bytes: number };
}

/** A response, now or after a read; `undefined` if the request needs the framework. A promise never rejects. */
export type DirectOutcome = DirectResponse | undefined | Promise<DirectResponse | undefined>;

/** A file of the newest state. */
interface FoundFile
  extends Pick<TreeLocation, "record" | "tree" | "names" | "via" | "isImmutable"> {
  readonly file: File;
}

/** What a URL names at a height. `common` are the headers of all its responses. */
interface DescribedFile {
  readonly file: File;
  readonly fields: Readonly<Record<string, string>>;
  readonly common: readonly string[];
  readonly height: number;
  readonly mirrors: readonly string[] | undefined;
}

/** The descriptions that are kept, about 2 kB each. Smaller files are cached with their content, if they are popular. */
const cached = { files: 4096, sizeAbove: 16 * 1024, urlLengthMax: 256 };

interface WantedContent {
  readonly blob: File;
  readonly request: PlainRequest;
  readonly start: number;
  readonly end: number;
}

const constantHeaders = [
  ...["access-control-allow-origin", "*"],
  ...["x-content-type-options", "nosniff"],
  ...["vary", "accept-datetime"],
];

/** A path inside a tree, without a query and without a pin. */
const plainPath = /^\/[A-Za-z0-9][^?#]*$/;

/**
 * Builds the usual responses for files without the framework, which takes most of the time of a small one. They equal
 * those of `tree-routes.ts`, which keeps every other case: directories, past heights and errors.
 */
export class DirectFiles {
  readonly #host: TreeHost;
  readonly #resolver: Parameters<typeof resolvePath>[0] | undefined;
  readonly #described = new BoundedMap<string, DescribedFile>(cached.files, "all");
  #record: PinnedTrees | undefined;

  constructor(host: TreeHost) {
    this.#host = host;
    const { storedNodes: nodes } = host;
    // A proxy checks for a newer state on every request, and a read from a bucket may be too slow to repeat.
    const isLocal = host.fetchNode === undefined && host.blobs.cold === undefined;
    const stored = isLocal && nodes !== undefined ? new StoredNodes(nodes) : undefined;
    this.#resolver = stored && {
      archive: { descend: ({ trees }, path) => descend(stored, trees, path) },
    };
  }

  /** Begins the response to a `GET`. Throws the errors of the store. */
  respond(url: string, request: PlainRequest): DirectOutcome {
    const described = this.#describe(url);
    if (described === undefined) return undefined;
    const { digest } = described.file;
    const isServed = this.#host.blobs.has(digest) && !isWithheldAnywhere(this.#host, digest);
    return isServed ? this.#respondWith(described, request) : undefined;
  }

  #describe(url: string): DescribedFile | undefined {
    const host = this.#host;
    const [height, mirrors] = [host.servedHeight, host.healthyMirrors?.()];
    const known = this.#described.get(url);
    if (known?.height === height && known.mirrors === mirrors) return known;
    const found = this.#find(url);
    if (found === undefined) return undefined;
    const { file } = found;
    const fields = fileHeaders(host, found, file);
    const described = { file, fields, height, mirrors, common: this.#headersFor(url, fields) };
    if (file.size > cached.sizeAbove && url.length <= cached.urlLengthMax)
      this.#described.set(url, described);
    return described;
  }

  #respondWith({ file, fields, common }: DescribedFile, request: PlainRequest): DirectOutcome {
    const { digest, size } = file;
    const { etag = "", "last-modified": changed = "", "content-type": type = "" } = fields;
    // The order's time may be ahead of this host's.
    if (capAtNow(changed) !== changed) return undefined;
    const headers = [...common];
    if (!request.isUnconditional && isFresh(request.fields, { etag, lastModified: changed }))
      return { status: 304, headers, digest };
    const range = parseRange(request.fields, { etag, lastModified: fields["last-modified"], size });
    if (range === "unsatisfiable") return undefined;
    const { start, end } = range ?? { start: 0, end: size };
    headers.push("content-type", type, "content-length", String(end - start));
    if (range !== undefined) headers.push("content-range", `bytes ${start}-${end - 1}/${size}`);
    const response = { status: range === undefined ? 200 : 206, headers, digest };
    return this.#withContent(response, { blob: file, request, start, end });
  }

  #withContent(
    response: DirectResponse,
    { blob, request, start, end }: WantedContent,
  ): DirectOutcome {
    const { digest, size } = blob;
    if (size <= limits.packedBlobBytesMax) return this.#withBody(response, { start, end });
    if (!isProxySending(this.#host, request.fields)) {
      const { blobs } = this.#host;
      const readInto: ReadInto = (room) => blobs.lend(digest, { start, end, room, mayBlock: true });
      return { status: response.status, headers: response.headers, digest, readInto };
    }
    const proxied = { status: response.status, bytes: end - start };
    return redirectHeaders(this.#host, request.fields, {
      ...response,
      blob,
      isCurrent: true,
    }).then(
      (redirect) => redirect && { status: redirectStatus, headers: redirect, digest, proxied },
    );
  }

  /** If the content cannot be read, the framework reports the error. */
  #withBody(
    { status, headers, digest }: DirectResponse,
    range: Readonly<Record<"start" | "end", number>>,
  ): DirectOutcome {
    const bytes = this.#host.blobs.readNow?.(digest);
    if (bytes !== undefined)
      return { status, headers, digest, body: asBuffer(bytes.subarray(range.start, range.end)) };
    return readSmall(this.#host, digest, range).then(
      (body) => ({ status, headers, digest, body }),
      () => undefined,
    );
  }

  #find(url: string): FoundFile | undefined {
    if (this.#resolver === undefined || !plainPath.test(url) || normaliseTarget(url) !== url)
      return undefined;
    const { archive, servedHeight } = this.#host;
    if (this.#record?.height !== servedHeight) this.#record = archive.height(servedHeight);
    const record = this.#record;
    const path = parseTreePath(url.includes("%") ? decodeURIComponent(url.slice(1)) : url.slice(1));
    if (record === undefined || !path.ok) return undefined;
    const [tree = "", ...names] = path.value;
    const resolved = resolvePath(this.#resolver, { record, tree, names });
    if (tree === ociTree || "status" in resolved || resolved.entry.kind !== "file")
      return undefined;
    if (rewriteKindFor(resolved.names, undefined) !== undefined) return undefined;
    return {
      file: resolved.entry,
      record,
      tree,
      names: resolved.names,
      via: resolved.via,
      isImmutable: isImmutableFile(this.#host, { tree, names }, resolved),
    };
  }

  /** The headers of all responses for a file, given its own `fields`. */
  #headersFor(url: string, fields: Readonly<Record<string, string>>): string[] {
    const host = this.#host;
    const headers = [...constantHeaders];
    for (const name in fields) if (name !== "content-type") headers.push(name, fields[name] ?? "");
    const mirrors = host.healthyMirrors?.();
    if (mirrors !== undefined) headers.push("link", linkHeader(mirrors, { rawPath: url, host }));
    return headers;
  }
}
