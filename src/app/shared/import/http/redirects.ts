// A server under maintenance, or one that wants a login, redirects every request to a page of its own, with status 200.

import { randomUUID } from "node:crypto";
import { unescape as decodePercent } from "node:querystring";
import type { ArchiveResponse } from "../archive-transport.ts";
import { SourceError } from "../source-error.ts";

/** Returns host and path. Servers add and remove a final slash and `index.html`, and redirect to HTTPS. */
function placeOf(url: string): string {
  const { hostname, pathname } = new URL(url);
  return hostname + decodePercent(pathname).replace(/\/(index\.html?)?$/i, "");
}

/** Servers also remove `.html` from a page, or add it to a name without an extension. */
const isSamePlace = (asked: string, found: string): boolean =>
  [asked, asked.replace(/\.html?$/i, ""), asked.replace(/\/[^/.]+$/, "$&.html")].includes(found);

const nameOf = (url: string): string | undefined =>
  decodePercent(new URL(url).pathname).split("/").at(-1);

const isBelow = (place: string, directory: string): boolean => place.startsWith(`${directory}/`);

/** Returns a URL in the same directory that cannot exist. */
export const absentNameBeside = (url: string): string =>
  new URL(`smalti-absent-${randomUUID()}`, url).href;

type FileResponse = Pick<ArchiveResponse, "requestedUrl" | "url" | "headers">;

/** A request has ended at a page that is not what it asked for. */
export class OtherPageError extends SourceError {}

const otherPage = (url: string, page: string): SourceError =>
  new OtherPageError(
    `${url} redirects to another page, ${page.replace(/[?#].*/, "")}; the source may be under maintenance, so try again later, or leave that path out with --exclude`,
  );

/** Tells the redirects of an archive that has moved, or has aliases or mirrors, from those to such a page. */
export class Redirects {
  /** Directory → where its listing has been found. Bound: the listed directories. */
  readonly #moved = new Map<string, string>();
  readonly #typeAt: (url: string) => Promise<string | undefined>;

  /** `typeAt` requests a URL, and returns the media type if it is redirected to a success. It throws if the server does not say. */
  constructor(typeAt: (url: string) => Promise<string | undefined>) {
    this.#typeAt = typeAt;
  }

  /** Whether the server responds alike for a name beside `url` that cannot exist. */
  async #hasEveryPath(url: string, type: string): Promise<boolean> {
    return (await this.#typeAt(absentNameBeside(url))) === type;
  }

  #isInPlace(url: string, final: string): boolean {
    const [asked, found] = [placeOf(url), placeOf(final)];
    if (new URL(url).search !== new URL(final).search) return false;
    for (let end = asked.length; end > 0; end = asked.lastIndexOf("/", end - 1)) {
      const to = this.#moved.get(asked.slice(0, end));
      if (to !== undefined && isSamePlace(to + asked.slice(end), found)) return true;
    }
    return isSamePlace(asked, found);
  }

  /** Throws {@link OtherPageError} for a redirected listing, unless it may be that of an alias. */
  async checkListing(
    url: string,
    final: string,
    { isRoot, isEmpty }: Record<"isRoot" | "isEmpty", boolean>,
  ): Promise<void> {
    if (this.#isInPlace(url, final)) return;
    const isOther =
      !isRoot &&
      (isBelow(placeOf(url), placeOf(final)) || (await this.#hasEveryPath(url, "text/html")));
    if (isEmpty || isOther) throw otherPage(url, final);
    this.#moved.set(placeOf(url), placeOf(final));
  }

  /** Whether a file has come from another place, and is not plainly a mirror's copy. */
  #isDoubtful({ requestedUrl, url, headers }: FileResponse): boolean {
    const isBinary = /^application\/(?!.*(xml|json))/.test(mediaTypeOf({ headers }));
    return (
      !(isBinary && nameOf(requestedUrl) === nameOf(url)) && !this.#isInPlace(requestedUrl, url)
    );
  }

  /** Returns the error for a file that is redirected to a web page with another name. It needs no request. */
  faultOf(response: FileResponse): SourceError | undefined {
    const { requestedUrl, url } = response;
    const isSamePage = /\.x?html?$/i.test(requestedUrl) && nameOf(requestedUrl) === nameOf(url);
    const isOther = mediaTypeOf(response).includes("html") && !isSamePage;
    return isOther && this.#isDoubtful(response) ? otherPage(requestedUrl, url) : undefined;
  }

  /** Throws {@link OtherPageError} for a file that is redirected elsewhere, if any name would be. */
  async confirmFile(response: FileResponse): Promise<void> {
    const { requestedUrl, url } = response;
    if (
      this.#isDoubtful(response) &&
      (await this.#hasEveryPath(requestedUrl, mediaTypeOf(response)))
    )
      throw otherPage(requestedUrl, url);
  }
}

/** Returns the media type of a response, without parameters. */
export const mediaTypeOf = ({ headers }: Pick<ArchiveResponse, "headers">): string =>
  String(headers["content-type"] ?? "")
    .replace(/;.*/, "")
    .trim()
    .toLowerCase();
