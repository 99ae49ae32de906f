// A server under maintenance, or one that wants a login, redirects every request to a page of its own, with status 200.

import { posix } from "node:path";
import { unescape as decodePercent } from "node:querystring";
import type { ArchiveResponse } from "../archive-transport.ts";
import { SourceError } from "../source-error.ts";

const nameOf = (url: string): string => decodePercent(posix.basename(new URL(url).pathname));

const stemOf = (name: string): string => name.replace(/\.html?$/i, "");

const otherPage = (url: string, page: string): SourceError =>
  new SourceError(
    `${url} redirects to another page, ${page.replace(/[?#].*/, "")}; the source may be under maintenance, so try again later, or leave that path out with --exclude`,
  );

/** Whether a file has been redirected to a page of another name. Servers add and remove `.html` and `index.html`. */
function isOtherPage({ requestedUrl, url, headers }: ArchiveResponse): boolean {
  const [asked, final] = [nameOf(requestedUrl), nameOf(url)];
  const isPage = /^text\/html/i.test(String(headers["content-type"]));
  const isIndex = asked === "index.html" && final === nameOf(new URL(".", requestedUrl).href);
  return isPage && !isIndex && stemOf(asked) !== stemOf(final);
}

/** Throws {@link SourceError}, and discards the body, if the response for a file is such a page. */
export function refuseOtherFile(response: ArchiveResponse): void {
  if (!isOtherPage(response)) return;
  response.body.on("error", () => undefined).destroy();
  throw otherPage(response.requestedUrl, response.url);
}

/** Throws {@link SourceError} if a listing is such a page. A directory may be an alias of another one that has entries. */
export function refuseOtherListing(
  url: string,
  final: string,
  { isEmpty }: { readonly isEmpty: boolean },
): void {
  const page = final.replace(/[?#].*/, "").replace(/\/index\.\w+$/, "/");
  if (nameOf(page) === nameOf(url)) return;
  if (isEmpty || url.startsWith(new URL(".", page).href)) throw otherPage(url, final);
}
