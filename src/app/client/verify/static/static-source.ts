import { setMaxListeners } from "node:events";
import { unescape as unescapePath } from "node:querystring";
import {
  BoundedMap,
  CodedError,
  type Digest,
  encodePath,
  limits,
  utf8,
} from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { forEachConcurrent, readAhead } from "../../../shared/async/index.ts";
import {
  type BulkItem,
  defaultTimeoutMs,
  hasLocalCode,
  type RequestOptions,
  readAll,
  ServerError,
  transferClock,
} from "../../../shared/http/index.ts";
import {
  lateError,
  mayBeEarlier,
  provePath,
  readChunkList,
  readTile,
} from "../../../shared/static-layout/index.ts";
import type { BulkLimits, Source } from "../read/source.ts";
import type { PathHints } from "./path-hints.ts";
import { isMissing, openPlain, type PlainResponse } from "./plain-http.ts";
import type { FoundFile, StaticIndex } from "./static-index.ts";

type Kind = "blobs" | "nodes";

/** A bulk request ends after this many missing files, so that an empty mirror is not asked for each. */
const missesMax = 64;

interface Options {
  readonly server: string;
  readonly index: StaticIndex;
  readonly hints: PathHints;
  /** Whether no other server is a cheaper way to a digest than a search through all trees of this one. */
  readonly isLastResort: () => boolean;
}

/** The error for a height that a static mirror does not have. */
export function otherHeightError(server: string, height: number): ServerError {
  return new ServerError(
    server,
    404,
    "NOT_FOUND",
    `this static mirror has only height ${height}; ask a host for other heights`,
  );
}

/** Serves the requests of a client from a static mirror, with GET alone. */
export class StaticSource implements Source {
  readonly index: StaticIndex;
  readonly #options: Options;
  /** What the latest response for each content was about. */
  readonly #served = new BoundedMap<
    Digest,
    FoundFile & { readonly lastModified: string | undefined }
  >(1024, "least-recent");

  constructor(options: Options) {
    this.#options = options;
    this.index = options.index;
  }

  readonly bulk: Source["bulk"] = (kind, digests, options) =>
    readAhead<BulkItem>(limits.bulkBytesMax, (queue) => {
      const missing = new Set(digests);
      // The consumer may wait for an item when its own caller stops.
      const signal = AbortSignal.any([queue.signal, options.signal ?? []].flat());
      setMaxListeners(0, signal);
      const onItem = (digest: Digest, bytes: Uint8Array): void => {
        missing.delete(digest);
        queue.push(
          { digest, bytes: Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) },
          bytes.length,
        );
      };
      return this.#withSearch(kind, missing, signal, async () => {
        await this.#fetchEach(kind, missing, onItem, { ...options, signal });
        return missing.size === 0 || undefined;
      }).then(() => undefined);
    });

  async #fetchEach(
    kind: Kind,
    missing: ReadonlySet<Digest>,
    onItem: (digest: Digest, bytes: Uint8Array) => void,
    options: BulkLimits,
  ): Promise<void> {
    const { deadlineMs = defaultTimeoutMs, itemBytesMax = limits.packedBlobBytesMax } = options;
    const now = transferClock();
    const endMs = now() + deadlineMs;
    const misses: unknown[] = [];
    await forEachConcurrent([...missing], this.index.concurrency, async (digest) => {
      options.signal?.throwIfAborted();
      if (now() > endMs)
        throw new CodedError("TOO_SLOW", `not all files arrived within ${deadlineMs} ms`);
      const fetching =
        kind === "nodes" ? this.index.node(digest) : this.#whole(digest, itemBytesMax, options);
      const bytes = await fetching.catch((error: unknown) => {
        const isMiss = hasLocalCode(error, "MIRROR_LATE") || hasLocalCode(error, "NOT_MIRRORED");
        if (!isMiss || misses.push(error) >= missesMax) throw error;
      });
      if (bytes) onItem(digest, bytes);
    });
    if (misses.length > 0) throw misses[0];
  }

  /** Runs `work`, which returns `undefined` if it lacks a path. Then it searches the trees, and runs it again. */
  #withSearch<T>(
    kind: Kind,
    missing: Iterable<Digest>,
    signal: AbortSignal | undefined,
    work: () => Promise<T | undefined>,
  ): Promise<T> {
    const { hints, isLastResort } = this.#options;
    return this.index.use(signal, async () => {
      let result = await work();
      // A node that no fetched node refers to belongs to an earlier height.
      const lost = [...missing].filter(
        (digest) => kind === "blobs" || hints.hasGaps || hints.ofNode(digest).length > 0,
      );
      if (result === undefined && lost.length > 0 && isLastResort()) {
        await this.index.search(lost);
        result = await work();
      }
      if (result !== undefined) return result;
      throw lateError(
        `its trees at height ${this.index.newest.head.height} lack the requested data`,
      );
    });
  }

  #withFile<T>(
    digest: Digest,
    { signal }: RequestOptions,
    work: () => Promise<T | undefined>,
  ): Promise<T> {
    return this.#withSearch("blobs", [digest], signal, work);
  }

  /** Requests the first path that the server has. Another path with the same content may have been taken down. */
  async #open(
    digest: Digest,
    options: RequestOptions,
    range?: string,
  ): Promise<(PlainResponse & { readonly file: FoundFile }) | undefined> {
    let problem: string | undefined;
    for await (const file of this.index.files(digest)) {
      const response = await openPlain(
        `${this.#options.server}/${encodePath(file.path)}`,
        options,
        range,
      ).catch((error: unknown) => {
        if (!isMissing(error)) throw error;
      });
      if (response && (response.size ?? file.size) === file.size) {
        this.#served.set(digest, { ...file, lastModified: response.lastModified });
        return { ...response, file };
      }
      response?.close();
      problem ??= `${JSON.stringify(file.path)} ${response ? `has ${response.size} bytes instead of ${file.size}` : "is published, but missing there"}`;
    }
    if (problem !== undefined) throw lateError(problem);
    return undefined;
  }

  async #whole(
    digest: Digest,
    bytesMax: number,
    options: RequestOptions,
  ): Promise<Uint8Array | undefined> {
    // Concurrent responses share the link, so the rate of one says little.
    const { timeoutMs = defaultTimeoutMs, deadlineMs = timeoutMs } = options;
    const minimumRate = { bytesPerMs: bytesMax / deadlineMs, lagMs: timeoutMs };
    const response = await this.#open(digest, { ...options, minimumRate });
    if (response === undefined) return undefined;
    const { file, close } = response;
    const bytes = await readAll(
      exactly(response, { skip: 0, length: file.size }),
      bytesMax,
      this.#options.server,
    ).finally(close);
    const received = sha256(bytes);
    if (received === digest) return bytes;
    await this.refuseIfLate(digest, received);
    throw new CodedError(
      "WRONG_BYTES",
      `${JSON.stringify(file.path)} does not match the certified content`,
    );
  }

  readonly small: Source["small"] = ({ digest, url }, options) => {
    this.#options.hints.addFile(digest, unescapePath(url.replace(/^\/(@[^/]*\/)?/, "")));
    return this.#withFile(digest, options, () =>
      this.#whole(digest, limits.blobChunkBytes, options),
    );
  };

  readonly range: Source["range"] = async ({ digest, size }, { start, end }, options) => {
    const range = start > 0 || end < size ? `bytes=${start}-${end - 1}` : undefined;
    const response = await this.#withFile(digest, options, () =>
      this.#open(digest, options, range),
    );
    const { isPartial, close } = response;
    if (isPartial || end === size)
      return {
        start,
        close,
        pieces: exactly(response, { skip: isPartial ? 0 : start, length: end - start }),
      };
    // Reading a file in parts would cost the square of its size. Callers fall back to the whole file.
    close();
    throw new ServerError(
      this.#options.server,
      416,
      "UNEXPECTED_ANSWER",
      "the server ignores the Range header",
    );
  };

  readonly refuseIfLate: Source["refuseIfLate"] = async (digest, received) => {
    const file = this.#served.get(digest);
    if (file === undefined) return;
    const isLate =
      mayBeEarlier(file, { ...file, digest: received }) ||
      (await this.index.use(undefined, () => this.index.isReplaced(file.path, digest)));
    if (isLate) throw lateError(`${JSON.stringify(file.path)} is another version`);
  };

  readonly chunkList: Source["chunkList"] = ({ digest }, options) =>
    this.#withFile(digest, options, async () => {
      const { value: file } = await this.index.files(digest).next();
      return file && ((await readChunkList(this.index.packs.read, file)) ?? new Uint8Array(0));
    });

  readonly proof: Source["proof"] = ({ height, path }, { signal }) =>
    this.index.use(signal, async () => {
      const state = this.index.at(height);
      if (state === undefined)
        throw otherHeightError(this.#options.server, this.index.newest.head.height);
      return utf8(await provePath(state, path));
    });

  readonly tile: Source["tile"] = (tile, { signal }) =>
    this.index.use(signal, async () => {
      const { head, layout } = this.index.newest;
      const found = await readTile(
        this.index.packs.read,
        { ref: layout.log, size: head.logSize },
        tile,
      );
      if (found === undefined || found.data.length < 32 * tile.width)
        throw lateError("its transparency log is too short");
      return found.data.subarray(0, 32 * tile.width);
    });
}

/** Yields `length` bytes after the first `skip`. Throws MIRROR_LATE unless the response ends there. */
async function* exactly(
  { pieces, file }: PlainResponse & { readonly file: FoundFile },
  { skip, length }: { readonly skip: number; readonly length: number },
): AsyncGenerator<Uint8Array> {
  let offset = 0;
  for await (const piece of pieces) {
    const wanted = piece.subarray(Math.max(0, skip - offset));
    offset += piece.length;
    if (offset > skip + length) break;
    if (wanted.length > 0) yield wanted;
  }
  if (offset !== skip + length)
    throw lateError(`${JSON.stringify(file.path)} does not have ${file.size} bytes`);
}
