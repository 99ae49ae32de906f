// A server under maintenance, or one that wants a login, redirects every request to a page of its own, with status 200.

import { unescape as decodePercent } from "node:querystring";
import type { ArchiveResponse } from "../archive-transport.ts";
import { SourceError } from "../source-error.ts";

/** Returns host and path. Servers add and remove a final slash, `index.html` and a page's `.html`, and redirect to HTTPS. */
function placeOf(url: string): string {
  const { hostname, pathname } = new URL(url);
  return hostname + decodePercent(pathname).replace(/(\/index\.\w+|(?<=\/[^/.]+)\.html?|\/)$/i, "");
}

const isBelow = (place: string, directory: string): boolean => place.startsWith(`${directory}/`);

const otherPage = (url: string, page: string): SourceError =>
  new SourceError(
    `${url} redirects to another page, ${page.replace(/[?#].*/, "")}; the source may be under maintenance, so try again later, or leave that path out with --exclude`,
  );

/** Tells the redirects of an archive that has moved, or has aliases or mirrors, from those to such a page. */
export class Redirects {
  #root: string | undefined;
  /** Directory → where its listing has been found. Bound: the listed directories. */
  readonly #moved = new Map<string, string>();

  #isInPlace(url: string, final: string): boolean {
    const [asked, found] = [placeOf(url), placeOf(final)];
    for (let end = asked.length; end > 0; end = asked.lastIndexOf("/", end - 1)) {
      const to = this.#moved.get(asked.slice(0, end));
      if (to !== undefined && found === to + asked.slice(end)) return true;
    }
    return found === asked;
  }

  /** A redirector sends the downloads of pages to its mirrors too, which have the archive below a path of their own. */
  #isOnMirror(url: string, final: string): boolean {
    const path = placeOf(url).slice(this.#root?.length ?? Infinity);
    const isElsewhere = new URL(url).host !== new URL(final).host;
    return /\.html?$/i.test(url) && isElsewhere && path !== "" && placeOf(final).endsWith(path);
  }

  /** Throws {@link SourceError} for a redirected listing that has no entries, or is that of a directory above. */
  checkListing(
    url: string,
    final: string,
    { isRoot, isEmpty }: Record<"isRoot" | "isEmpty", boolean>,
  ): void {
    if (isRoot) this.#root ??= placeOf(url);
    if (this.#isInPlace(url, final)) return;
    if (isEmpty || (!isRoot && isBelow(placeOf(url), placeOf(final)))) throw otherPage(url, final);
    this.#moved.set(placeOf(url), placeOf(final));
  }

  /** Throws {@link SourceError}, and discards the body, for a file that is redirected to a web page elsewhere. */
  checkFile({ requestedUrl, url, headers, body }: ArchiveResponse): void {
    const isPage = /^text\/html/i.test(String(headers["content-type"]));
    if (!isPage || this.#isInPlace(requestedUrl, url) || this.#isOnMirror(requestedUrl, url))
      return;
    body.on("error", () => undefined).destroy();
    throw otherPage(requestedUrl, url);
  }
}
