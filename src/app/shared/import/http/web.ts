import { createHash } from "node:crypto";
import { utimes } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../../core/base/index.ts";
import { readAll } from "../../http/index.ts";
import { Download, type Expected, hashIn, isAs } from "../download.ts";
import type { Reach } from "../reach.ts";
import {
  type Answer,
  type Asked,
  atOnceMax,
  DirectoryError,
  PassingError,
  piecesOf,
  Requests,
} from "../requests.ts";
import {
  type Claim,
  differs,
  foreign,
  type Mismatch,
  missing,
  type Progress,
  parallel,
  SourceError,
} from "../source.ts";
import type { Staging, Validator } from "../staging.ts";

export { atOnceMax, DirectoryError, type Expected };

/** Attempts after which a request fails, if none of them brought new bytes. */
const attemptsMax = 4;
/** Bytes by which a broken transfer must have grown to count as progress. */
const progressBytes = 1024 * 1024;
/** Half of the longest pause after the first attempt, milliseconds. It doubles with every attempt. */
const pauseMs = 250;
/** Age from which the date of a file tells it apart from later versions, milliseconds. */
const settledMs = 2000;
/** Pauses that are longer are told, milliseconds. */
const toldMs = 10_000;
/** Longest time that a server may ask an importer to wait, milliseconds. */
const waitMsMax = 15 * 60_000;
/** The same for a writer's check, which others wait for. It is repeated later. */
const checkWaitMsMax = 30_000;

/** A page or index of an archive. */
export interface Document {
  readonly bytes: Buffer;
  readonly type: string;
  /** The address that answered, after redirects. Links on a page are relative to it. */
  readonly url: string;
}

/** Downloads from one archive over HTTP. Repeats what fails in passing, and decodes what a server compresses unasked. */
export class Web {
  readonly #requests: Requests;
  readonly #progress: Progress;
  readonly #waitMsMax: number;
  #isForbiddenTold = false;

  /** `progress`: absent for a writer's check. */
  constructor(reach: Reach, progress?: Progress) {
    this.#requests = new Requests(reach);
    this.#progress = progress ?? {};
    this.#waitMsMax = progress === undefined ? checkWaitMsMax : waitMsMax;
  }

  /** Returns `undefined` if the resource does not exist (404, 410). Throws {@link SourceError} for other errors. */
  async #get(url: string, asked: Asked = {}): Promise<Answer | undefined> {
    const answer = await this.#requests.ask(url, asked);
    const { statusCode } = answer;
    if (statusCode === 200 || (statusCode === 206 && asked.headers?.["range"] !== undefined))
      return answer;
    await answer.body.dump();
    if (statusCode === 404 || statusCode === 410) return undefined;
    throw new StatusError(url, statusCode);
  }

  /** Repeats `work` after failures that may pass. `progressed` tells whether an attempt was of use. */
  async #again<T>(work: () => Promise<T>, progressed = (): boolean => false): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await work();
      } catch (error) {
        if (progressed()) attempt = 1;
        if (!(error instanceof PassingError) || attempt >= attemptsMax) throw error;
        await this.#pause(error, attempt);
      }
    }
  }

  async #pause({ message, waitMs }: PassingError, attempt: number): Promise<void> {
    const ms = waitMs ?? (0.5 + Math.random() / 2) * pauseMs * 2 ** attempt;
    if (ms > this.#waitMsMax)
      throw new SourceError(
        `${message}; it asks to come back in ${Math.ceil(ms / 60_000)} minutes`,
      );
    if (ms > toldMs)
      this.#progress.onNote?.(`${message}; trying again in ${Math.ceil(ms / 1000)} s`);
    await sleep(ms);
  }

  /** Fetches a document of at most `max` bytes. */
  document(
    url: string,
    max: number,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Document | undefined> {
    return this.#again(async () => {
      const answer = await this.#get(url, { headers });
      if (answer === undefined) return undefined;
      const bytes = await readAll(piecesOf(answer), max, url);
      this.#progress.onBytes?.(bytes.length);
      const [type = ""] = String(answer.headers["content-type"] ?? "").split(";", 1);
      return { bytes, type: type.trim().toLowerCase(), url: answer.url };
    });
  }

  /**
   * Downloads `url` to a path of the staging area. Returns false if the resource does not exist. Skips the download if
   * the local file has the expected digest or, without one, if the server sends exactly the same validators as before.
   * A server that went back to an older file sends others. Throws {@link SourceError} if the content is not as
   * expected, and {@link DirectoryError} if the resource is a directory.
   */
  async keep(
    url: string,
    { staging, path }: { readonly staging: Staging; readonly path: string },
    expected: Expected = {},
  ): Promise<boolean> {
    if (await isAs(staging.file(path), expected)) {
      staging.keep(path);
      return true;
    }
    const known = hashIn(expected) === undefined ? await staging.validatorOf(path) : undefined;
    if (known !== undefined && (await this.#isUnchanged(url, known))) {
      staging.keep(path);
      return true;
    }
    const isThere = await staging.place(path, (part) => this.#save(url, part, expected));
    if (isThere) this.#progress.onFile?.(path);
    return isThere;
  }

  /** Sends a HEAD request and compares the entity tag, modification date and size with the stored ones. */
  async #isUnchanged(url: string, known: Validator): Promise<boolean> {
    if (known.etag === undefined && known.modified === undefined) return false;
    const answer = await this.#get(url, { method: "HEAD" }).catch(() => undefined);
    await answer?.body.dump();
    if (answer === undefined) return false;
    const { etag, modified, size } = saidOf(answer);
    return (
      etag === known.etag && modified === known.modified && (size ?? known.size) === known.size
    );
  }

  /** Writes a resource to a file, and returns what the server said of it; `undefined` if it does not exist. */
  async #save(url: string, part: string, expected: Expected): Promise<Validator | undefined> {
    const onBytes = (bytes: number): void => this.#progress.onBytes?.(bytes);
    const download = await Download.open(part, { url, expected, onBytes });
    let most = 0;
    const progressed = (): boolean => {
      const isMore = download.length >= most + progressBytes;
      if (isMore) most = download.length;
      return isMore;
    };
    try {
      const answer = await this.#again(async () => {
        const asked = { ...download.asked, isFile: true };
        const got = await this.#get(url, asked).catch((error: unknown) => {
          if (this.#isMissing(url, error)) return undefined;
          if (!(error instanceof StatusError) || error.status !== 416) throw error;
          // The rest that was asked for does not exist.
          download.forget();
          throw new PassingError(error.message);
        });
        if (got !== undefined) await download.take(got);
        return got;
      }, progressed);
      if (answer === undefined) return undefined;
      download.check();
      const { etag, modified } = saidOf(answer);
      const ms = Date.parse(modified ?? "");
      if (!Number.isNaN(ms)) await utimes(part, new Date(), new Date(ms));
      const size = download.length;
      // Within the same second, the file may change once more under the same date (RFC 9110 §8.8.2.2). Many servers make
      // the entity tag from the date too.
      const isSettled = !(Date.parse(String(answer.headers["date"])) - ms < settledMs);
      return isSettled ? { etag, modified, size } : { size };
    } finally {
      await download.close();
    }
  }

  /** Object stores answer 403 for what is missing, unless the reader may list them. */
  #isMissing(url: string, error: unknown): boolean {
    if (!(error instanceof StatusError) || error.status !== 403) return false;
    if (!this.#isForbiddenTold)
      this.#progress.onNote?.(`${url}: HTTP 403; such files count as missing`);
    this.#isForbiddenTold = true;
    return true;
  }

  /** Returns the SHA-256 of the resource. Stops reading soon after `max` bytes. */
  digest(
    url: string,
    max: number,
  ): Promise<{ readonly digest: Digest; readonly size: number } | undefined> {
    return this.#again(async () => {
      const answer = await this.#get(url);
      if (answer === undefined) return undefined;
      const hash = createHash("sha256");
      let size = 0;
      for await (const piece of piecesOf(answer)) {
        size += piece.length;
        hash.update(piece);
        if (size > max) break;
      }
      return { digest: hash.digest("hex") as Digest, size };
    });
  }

  /** Compares each claim with the resource at `urlOf(path)`. */
  async witness(
    claims: readonly Claim[],
    urlOf: (path: string) => string | undefined,
  ): Promise<readonly Mismatch[]> {
    const doubts: Mismatch[] = [];
    await parallel(claims, atOnceMax, async ({ path, leaf }) => {
      const url = urlOf(path);
      if (url === undefined || leaf.kind !== "file" || leaf.executable)
        return void doubts.push(foreign(path));
      const found = await this.digest(url, leaf.size);
      if (found === undefined) doubts.push(missing(path));
      else if (found.digest !== leaf.digest || found.size !== leaf.size) doubts.push(differs(path));
    });
    return doubts;
  }

  close(): Promise<void> {
    return this.#requests.close();
  }
}

/** An answer that is neither the resource nor its absence. */
class StatusError extends SourceError {
  readonly status: number;

  constructor(url: string, status: number) {
    const next = {
      401: "; it asks for a password: https://USER:PASSWORD@HOST/…, or a line in ~/.netrc",
      403: " (forbidden)",
    }[status];
    super(`${url}: HTTP ${status}${next ?? ""}`);
    this.status = status;
  }
}

function saidOf({ headers }: Answer): Partial<Validator> {
  const one = (name: string): string | undefined => {
    const value = headers[name];
    return typeof value === "string" ? value : undefined;
  };
  const length = one("content-length");
  return {
    etag: one("etag"),
    modified: one("last-modified"),
    ...(length === undefined ? {} : { size: Number(length) }),
  };
}

/** Returns the address of a path below `base`. */
export function addressBelow(base: string, path: string): string {
  return `${base.replace(/\/+$/, "")}/${path.split("/").map(encodeURIComponent).join("/")}`;
}
