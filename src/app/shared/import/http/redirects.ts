// A server under maintenance, or one that wants a login, redirects every request to a page of its own, with status 200.

import { unescape as decodePercent } from "node:querystring";
import type { ArchiveResponse } from "../archive-transport.ts";
import { SourceError } from "../source-error.ts";

/** Returns host and path. Servers add and remove a final slash, `.html` and `index.html`, and redirect to HTTPS. */
function placeOf(url: string): string {
  const { hostname, pathname } = new URL(url);
  return hostname + decodePercent(pathname).replace(/(\/index\.\w+|\.html?|\/)$/i, "");
}

const isBelow = (place: string, directory: string): boolean => place.startsWith(`${directory}/`);

const otherPage = (url: string, page: string): SourceError =>
  new SourceError(
    `${url} redirects to another page, ${page.replace(/[?#].*/, "")}; the source may be under maintenance, so try again later, or leave that path out with --exclude`,
  );

/** Tells the redirects of an archive that has moved, or has aliases or mirrors, from those to such a page. */
export class Redirects {
  /** The root of the archive, and where its listing has been found. */
  #moved: { readonly from: string; readonly to: string } | undefined;

  #isInPlace(url: string, final: string): boolean {
    const [asked, found] = [placeOf(url), placeOf(final)];
    const { from = asked, to = asked } = this.#moved ?? {};
    return found === asked || (isBelow(asked, from) && found === to + asked.slice(from.length));
  }

  /** Throws {@link SourceError} for a redirected listing that has no entries, or is that of a directory above. */
  checkListing(
    url: string,
    final: string,
    { isRoot, isEmpty }: Record<"isRoot" | "isEmpty", boolean>,
  ): void {
    if (this.#isInPlace(url, final)) return;
    if (isEmpty || (!isRoot && isBelow(placeOf(url), placeOf(final)))) throw otherPage(url, final);
    if (isRoot) this.#moved ??= { from: placeOf(url), to: placeOf(final) };
  }

  /** Throws {@link SourceError}, and discards the body, for a file that is redirected to a web page elsewhere. */
  checkFile({ requestedUrl, url, headers, body }: ArchiveResponse): void {
    const isPage = /^text\/html/i.test(String(headers["content-type"]));
    if (!isPage || this.#isInPlace(requestedUrl, url)) return;
    // A redirector sends the downloads of a page to its mirrors too.
    const [asked, found] = [new URL(requestedUrl), new URL(url)];
    const tail = /(\/[^/]+)?\/[^/]+\.html?$/i.exec(asked.pathname)?.[0];
    if (tail && asked.host !== found.host && found.pathname.endsWith(tail)) return;
    body.on("error", () => undefined).destroy();
    throw otherPage(requestedUrl, url);
  }
}
