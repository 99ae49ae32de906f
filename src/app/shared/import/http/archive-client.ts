import { utimes } from "node:fs/promises";
import { type Digest, encodePath } from "../../../../core/base/index.ts";
import { forEachConcurrent } from "../../async/index.ts";
import {
  type ArchiveRequestOptions,
  type ArchiveResponse,
  ArchiveTransport,
  concurrentRequestsMax,
  DirectoryError,
  discardBody,
} from "../archive-transport.ts";
import {
  checkedHashes,
  Download,
  type ExpectedContent,
  fileMatches,
  publishedMatches,
  strongestHash,
} from "../download.ts";
import type { Validator } from "../published-files.ts";
import { isSettled, Resumption, type Sink } from "../resumption.ts";
import { SharedProgress, withRetries } from "../retries.ts";
import { digestSink, memorySink } from "../sinks.ts";
import {
  type Claim,
  contentMismatch,
  type ImportProgress,
  type Mismatch,
  missingAtSource,
  unexpectedPath,
} from "../source.ts";
import { OtherBytesError, SourceError, TransientError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import type { Staging } from "../staging.ts";
import { absentNameBeside, mediaTypeOf, Redirects } from "./redirects.ts";

export { DirectoryError, type ExpectedContent };

/** Longest `Retry-After` in a writer's check, which others wait for, milliseconds. A failed check is repeated later. */
const checkWaitMsMax = 30_000;

/** A page or index of an archive. */
export interface Document {
  readonly bytes: Buffer;
  readonly type: string;
  /** The URL after redirects. Links on a page are relative to it. */
  readonly url: string;
}

/** Downloads from one archive over HTTP. Retries transient failures, and decodes unrequested content encodings. */
export class ArchiveClient {
  readonly redirects: Redirects = new Redirects((url) => this.#typeAfterRedirect(url));
  readonly #requests: ArchiveTransport;
  readonly #progress: ImportProgress;
  readonly #transfers = new SharedProgress();
  readonly #waitMsMax: number | undefined;
  #hasReportedForbidden = false;
  /** False if HEAD requests have only ever failed, so that their retries would delay every file. */
  #hasHead: boolean | undefined;
  #failure: { readonly error: unknown } | undefined;

  /** `progress`: absent for a writer's check. */
  constructor(guard: SourceSsrfGuard, progress?: ImportProgress) {
    this.#requests = new ArchiveTransport(guard);
    this.#progress = progress ?? {};
    this.#waitMsMax = progress === undefined ? checkWaitMsMax : undefined;
  }

  /**
   * Runs `work` for several items at a time. The first error ends all requests of this client. It is thrown when the other
   * calls have ended, since they would otherwise write into the files of the next run.
   */
  async forEach<T>(items: Iterable<T>, work: (item: T) => Promise<void>): Promise<void> {
    await forEachConcurrent(items, concurrentRequestsMax, (item) =>
      work(item).catch((error: unknown) => {
        this.#failure ??= { error };
        this.#requests.abort();
        throw this.#failure.error;
      }),
    );
  }

  /** Returns `undefined` if the resource does not exist (404, 410). Throws {@link SourceError} for other errors. */
  async #get(
    url: string,
    options: ArchiveRequestOptions = {},
  ): Promise<ArchiveResponse | undefined> {
    const response = await this.#requests.request(url, options);
    const { statusCode } = response;
    if (statusCode === 200 || (statusCode === 206 && options.headers?.["range"] !== undefined))
      return response;
    await response.body.dump();
    if (statusCode === 404 || statusCode === 410) return undefined;
    throw new StatusError(url, response);
  }

  /** The gate for all bodies: it resumes for as long as bytes arrive. Returns the last response, as {@link #get} does. */
  async #transfer(
    url: string,
    sink: Sink,
    options: ArchiveRequestOptions = {},
  ): Promise<ArchiveResponse | undefined> {
    const resumption = new Resumption(sink);
    let hasBegun = false;
    const attempt = async (): Promise<ArchiveResponse | undefined> => {
      const range = resumption.headers;
      const headers = { ...options.headers, ...range };
      const response = await this.#get(url, { ...options, headers }).catch((error: unknown) => {
        // The range does not exist, or the server refuses ranges.
        if (
          error instanceof StatusError &&
          range["range"] &&
          [403, 405, 416, 501].includes(error.status)
        ) {
          resumption.startOver();
          throw new TransientError(error.message);
        }
        if (options.isFile === true && !hasBegun && this.#isMissing(url, error)) return undefined;
        throw error;
      });
      if (response === undefined) return undefined;
      hasBegun = true;
      // Some servers send the range with status 200, so only a response to a plain request counts as the whole.
      if (range["range"] && response.statusCode === 200) {
        discardBody(response);
        resumption.startOver();
        return attempt();
      }
      // A hash would expose another page too, but only after it has replaced the bytes so far.
      const isAtRisk = options.isFile === true && (sink.isVerified !== true || sink.length > 0);
      const fault = isAtRisk ? this.redirects.faultOf(response) : undefined;
      if (fault !== undefined) {
        discardBody(response);
        throw fault;
      }
      await this.#transfers.receive(resumption.receive(response), () => resumption.hasProgressed());
      return response;
    };
    const response = await this.#withRetries(attempt);
    if (response && options.isFile === true && sink.isVerified !== true)
      await this.redirects.confirmFile(response);
    return response;
  }

  #withRetries<T>(attempt: () => Promise<T>): Promise<T> {
    return withRetries(attempt, {
      hasProgressed: this.#transfers.watch(),
      waitMsMax: this.#waitMsMax,
      onNote: this.#progress.onNote,
      signal: this.#requests.signal,
    });
  }

  /** The gate for requests without a body. Returns `undefined` after a permanent error, and throws if it stays busy. */
  #probe(url: string, options?: ArchiveRequestOptions): Promise<ArchiveResponse | undefined> {
    return this.#withRetries(async () => {
      const response = await this.#requests.request(url, options).catch((error: unknown) => {
        if (error instanceof TransientError || this.#requests.signal.aborted) throw error;
      });
      if (response) await this.#transfers.receive(response.body.dump(), () => true);
      return response ?? undefined;
    });
  }

  async #typeAfterRedirect(url: string): Promise<string | undefined> {
    const response = await this.#probe(url);
    return response?.statusCode === 200 && response.url !== url ? mediaTypeOf(response) : undefined;
  }

  /** Fetches a document of at most `max` bytes. */
  async fetchDocument(
    url: string,
    max: number,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Document | undefined> {
    const sink = memorySink(url, max);
    const response = await this.#transfer(url, sink, { headers });
    if (response === undefined) return undefined;
    this.#progress.onBytes?.(sink.length);
    return { bytes: sink.bytes(), type: mediaTypeOf(response), url: response.url };
  }

  /**
   * Downloads `url` to a path of the staging area. Returns false if the resource does not exist. Skips the download if
   * the local file has the expected digest or, without one, if the server sends exactly the same validators as before.
   * A server that went back to an older file sends others. Throws {@link SourceError} if the content is not as
   * expected, and {@link DirectoryError} if the resource is a directory.
   */
  async download(
    url: string,
    { staging, path }: { readonly staging: Staging; readonly path: string },
    expected: ExpectedContent = {},
  ): Promise<boolean> {
    const published = staging.published(path);
    const isKnown =
      published === undefined
        ? await fileMatches(staging.file(path), expected)
        : publishedMatches(published, expected);
    if (isKnown) {
      staging.keep(path, checkedHashes(expected));
      return true;
    }
    const stored =
      strongestHash(expected) === undefined ? await staging.validatorOf(path) : undefined;
    const isIntact =
      published !== undefined ||
      (stored?.sha256 !== undefined &&
        (await fileMatches(staging.file(path), { sha256: stored.sha256 })));
    if (stored !== undefined && isIntact && (await this.#isUnchanged(url, stored))) {
      staging.keep(path);
      return true;
    }
    const partial = staging.partial(
      path,
      strongestHash(expected) ? checkedHashes(expected) : [url],
    );
    const exists = await staging.writeFile(path, (temporary) =>
      this.#save(url, { partial, temporary }, expected),
    );
    if (!exists) return false;
    staging.keep(path, checkedHashes(expected));
    this.#progress.onFile?.(path);
    return true;
  }

  /** Sends a HEAD request and compares the entity tag, modification date and size with the stored ones. */
  async #isUnchanged(url: string, stored: Validator): Promise<boolean> {
    if (stored.etag === undefined && stored.modified === undefined) return false;
    if (this.#hasHead === false) return false;
    const response = await this.#probe(url, { method: "HEAD" }).catch(() => {
      this.#hasHead ??= false;
      return undefined;
    });
    if (response?.statusCode !== 200) return false;
    this.#hasHead = true;
    const { etag, modified, size } = validatorsOf(response);
    return (
      etag === stored.etag && modified === stored.modified && (size ?? stored.size) === stored.size
    );
  }

  /** Writes a resource to the file `temporary`, and returns its validators; `undefined` if it does not exist. */
  async #save(
    url: string,
    files: { readonly partial: string; readonly temporary: string },
    expected: ExpectedContent,
  ): Promise<Validator | undefined> {
    const onBytes = (bytes: number): void => this.#progress.onBytes?.(bytes);
    const download = await Download.open(files.partial, { url, expected, onBytes });
    const hasEarlierBytes = download.length > 0;
    try {
      const response = await this.#transfer(url, download, { isFile: true });
      if (response === undefined) return void (await download.discard());
      await download.finish(files.temporary);
      const modifiedMs = Date.parse(validatorsOf(response).modified ?? "");
      if (!Number.isNaN(modifiedMs))
        await utimes(files.temporary, new Date(), new Date(modifiedMs));
      return validatorOf(response, download);
    } catch (error) {
      await (error instanceof OtherBytesError
        ? download.discard()
        : download.keep().catch(() => undefined));
      // What an earlier run has left may be damaged.
      if (!(hasEarlierBytes && error instanceof OtherBytesError)) throw error;
    } finally {
      await download.close();
    }
    return this.#save(url, files, expected);
  }

  /** Object stores return 403 for a missing file, unless the client may list the bucket. */
  #isMissing(url: string, error: unknown): boolean {
    if (!(error instanceof StatusError) || error.status !== 403) return false;
    if (!this.#hasReportedForbidden)
      this.#progress.onNote?.(`${url}: HTTP 403; such files count as missing`);
    this.#hasReportedForbidden = true;
    return true;
  }

  /** Whether a file has counted as missing after a 403, although the server responds with 404 for missing ones beside `url`. */
  async hasRefusedFile(url: string): Promise<boolean> {
    if (!this.#hasReportedForbidden) return false;
    const response = await this.#probe(absentNameBeside(url));
    return response?.statusCode === 404;
  }

  /** Returns the SHA-256 of the resource. Stops reading soon after `max` bytes. */
  async fetchDigest(
    url: string,
    max: number,
    options: ArchiveRequestOptions = {},
  ): Promise<{ readonly digest: Digest; readonly size: number } | undefined> {
    const sink = digestSink(url, max);
    try {
      if ((await this.#transfer(url, sink, options)) === undefined) return undefined;
    } catch (error) {
      if (sink.length <= max) throw error;
    }
    return { digest: sink.digest(), size: sink.length };
  }

  /** Compares each claim with the resource at `urlOf(path)`. */
  async witness(
    claims: readonly Claim[],
    urlOf: (path: string) => string | undefined,
  ): Promise<readonly Mismatch[]> {
    const mismatches: Mismatch[] = [];
    await this.forEach(claims, async ({ path, leaf }) => {
      const url = urlOf(path);
      if (url === undefined || leaf.kind !== "file" || leaf.executable)
        return void mismatches.push(unexpectedPath(path));
      const actual = await this.fetchDigest(url, leaf.size);
      if (actual === undefined) mismatches.push(missingAtSource(path));
      else if (actual.digest !== leaf.digest || actual.size !== leaf.size)
        mismatches.push(contentMismatch(path));
    });
    return mismatches;
  }

  close(): Promise<void> {
    return this.#requests.close();
  }
}

/** A response that neither delivers the resource nor reports it as missing. */
class StatusError extends SourceError {
  readonly status: number;

  constructor(url: string, { statusCode: status, url: final }: ArchiveResponse) {
    const { origin } = new URL(final);
    const hint = {
      401:
        origin === new URL(url).origin
          ? "; the server requires a password: use https://USER:PASSWORD@HOST/…, or add a line to ~/.netrc"
          : `; it redirects to ${origin}, which requires a password, and a redirect gets none: import from that address`,
      403: " (forbidden)",
    }[status];
    super(`${url}: HTTP ${status}${hint ?? ""}`);
    this.status = status;
  }
}

function validatorsOf({ headers }: ArchiveResponse): Partial<Validator> {
  const header = (name: string): string | undefined => {
    const value = headers[name];
    return typeof value === "string" ? value : undefined;
  };
  const length = header("content-length");
  return {
    etag: header("etag"),
    modified: header("last-modified"),
    ...(length === undefined ? {} : { size: Number(length) }),
  };
}

function validatorOf(
  response: ArchiveResponse,
  { length, isVerified, digest }: Download,
): Validator {
  const { etag, modified } = validatorsOf(response);
  // Many servers make the entity tag from the date too.
  return {
    ...(isSettled(response) && { etag, modified }),
    size: length,
    ...(!isVerified && { sha256: digest }),
  };
}

/** Returns the URL of a path below `base`. */
export function urlBelow(base: string, path: string): string {
  return `${base.replace(/\/+$/, "")}/${encodePath(path)}`;
}
