import { Parser } from "htmlparser2";
import { limits } from "../../../../core/base/index.ts";
import { nameFault, parsePath } from "../../../../core/mirror/index.ts";
import type { PublishedFiles } from "../published-files.ts";
import type { Claim, ImportProgress, Mismatch, Source } from "../source.ts";
import { SourceError } from "../source-error.ts";
import type { SourceSsrfGuard } from "../ssrf-guard.ts";
import { Staging } from "../staging.ts";
import { ArchiveClient, DirectoryError, urlBelow } from "./archive-client.ts";
import { OtherPageError } from "./redirects.ts";

const pageBytesMax = 64 * 1024 * 1024;
/** Maximum number of pages over which a server may spread the listing of one directory. */
const pagesMax = 1000;

/** A link on a page, and whether it leads to the next page of the same listing (`rel="next"`). */
interface Anchor {
  readonly href: string;
  readonly isNext: boolean;
}

/** A page of a listing: its links, and its URL after redirects. */
interface ListingPage {
  readonly anchors: readonly Anchor[];
  readonly url: string;
  readonly isEmpty: boolean;
}

function parseAnchors(html: string, page: string): readonly Anchor[] {
  const anchors: Anchor[] = [];
  let base = page;
  const parser = new Parser({
    onopentag: (name, { href, rel = "" }) => {
      if (name === "base" && href !== undefined && URL.canParse(href, page))
        base = new URL(href, page).href;
      const isNext = /\bnext\b/i.test(rel);
      if ((name !== "a" && !(name === "link" && isNext)) || href === undefined) return;
      if (URL.canParse(href, base)) anchors.push({ href: new URL(href, base).href, isNext });
    },
  });
  parser.end(html);
  return anchors;
}

function tryDecode(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment);
  } catch {
    return undefined;
  }
}

/** Path components of a URL, unescaped so that they can be compared; `undefined` for one that is not UTF-8. */
const pathSegments = (url: string): (string | undefined)[] =>
  new URL(url).pathname.split("/").map(tryDecode);

/** A link to an entry directly below a page: its name, with `/` after a directory, or why that is invalid. */
type ChildLink = { readonly name: string } | { readonly text: string; readonly fault: string };

function childLink(page: string, link: string): ChildLink | undefined {
  const parent = pathSegments(page).slice(0, -1);
  const names = pathSegments(link);
  const { origin, search, hash, pathname } = new URL(link);
  const isBelow = origin === new URL(page).origin && parent.every((name, i) => names[i] === name);
  if (!isBelow || search !== "" || hash !== "") return undefined;
  const rest = names.slice(parent.length);
  const isDirectory = rest.length === 2 && rest[1] === "";
  if (rest[0] === "" || (rest.length !== 1 && !isDirectory)) return undefined;
  const text = pathname.split("/")[parent.length] ?? "";
  const [name] = rest;
  if (name === undefined) return { text, fault: "the name is not UTF-8" };
  const fault = nameFault(name);
  if (fault !== undefined) return { text, fault };
  return { name: isDirectory ? `${name}/` : name };
}

function isSamePath(first: string, second: string): boolean {
  const a = new URL(first);
  const b = new URL(second);
  return a.origin === b.origin && a.pathname === b.pathname;
}

/** Returns a selected name that fits into a tree. Others are omitted: a listing that links to itself would never end. */
function validName(
  path: string,
  child: ChildLink,
  { onOmitted, filter }: ImportProgress,
): string | undefined {
  if (!("name" in child)) {
    onOmitted?.(`${path}/${child.text}`, child.fault);
    return undefined;
  }
  const full = `${path === "" ? "" : `${path}/`}${child.name.replace(/\/$/, "")}`;
  if (filter?.excludes(full, child.name.endsWith("/")) === true) return undefined;
  if (parsePath(full).ok) return child.name;
  onOmitted?.(`${full.slice(0, 200)}…`, "the path is too long, or too deep");
  return undefined;
}

/** Yields the entries that a page lists, and reports those that a tree cannot hold. */
function* entryNames(
  { anchors, url }: ListingPage,
  path: string,
  progress: ImportProgress,
): Generator<string> {
  for (const { href } of anchors) {
    const child = childLink(url, href);
    const name = child && validName(path, child, progress);
    if (name !== undefined) yield name;
  }
}

/** The directories of a web server, read from its listings. */
export class HttpSource implements Source {
  readonly #guard: SourceSsrfGuard;
  readonly #url: string;

  constructor(guard: SourceSsrfGuard) {
    this.#guard = guard;
    this.#url = `${guard.url.replace(/\/+$/, "")}/`;
  }

  async fetch(work: string, progress: ImportProgress, published?: PublishedFiles): Promise<string> {
    const web = new ArchiveClient(this.#guard, progress);
    try {
      const staging = await Staging.open(work, published);
      let files = await this.#listRecursively(web, [""], progress);
      for (let count = 0; files.size > 0;) {
        count += files.size;
        if (count > limits.changesMax) throw this.#tooManyPathsError();
        // Some servers list directories like files.
        const directories: string[] = [];
        await web.forEach(files, async (path) => {
          const exists = await web
            .download(urlBelow(this.#url, path), { staging, path })
            .catch((error: unknown) => {
              if (!(error instanceof DirectoryError)) throw error;
              return directories.push(path) > 0;
            });
          if (!exists) progress.onOmitted?.(path, "it is listed, but does not exist");
        });
        files = await this.#listRecursively(web, directories, progress);
      }
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  #tooManyPathsError(): SourceError {
    return new SourceError(`${this.#url} has more than ${limits.changesMax} paths`);
  }

  /** Returns the files in these directories, and in those below them. */
  async #listRecursively(
    web: ArchiveClient,
    directories: readonly string[],
    progress: ImportProgress,
  ): Promise<Set<string>> {
    const files = new Set<string>();
    const queue = [...directories];
    for (let i = 0, path = queue[0]; path !== undefined; i++, path = queue[i]) {
      if (i > limits.changesMax || files.size > limits.changesMax) throw this.#tooManyPathsError();
      const prefix = path === "" ? "" : `${path}/`;
      for (const name of await this.#listDirectory(web, path, progress)) {
        const full = prefix + name.replace(/\/$/, "");
        if (name.endsWith("/")) queue.push(full);
        else files.add(full);
      }
    }
    return files;
  }

  /** Returns the entries of a directory. Throws if a listed one is missing: its content would be deleted. */
  async #listDirectory(
    web: ArchiveClient,
    path: string,
    progress: ImportProgress,
  ): Promise<ReadonlySet<string>> {
    const page = `${urlBelow(this.#url, path).replace(/\/+$/, "")}/`;
    const names = new Set<string>();
    for await (const listingPage of this.#fetchPages(web, page, path === "")) {
      if (listingPage.isEmpty) progress.onEmptyListing?.(path);
      for (const name of entryNames(listingPage, path, progress)) names.add(name);
      if (names.size > limits.changesMax)
        throw new SourceError(`${page} has more than ${limits.changesMax} paths`);
    }
    const ambiguous = [...names].find((name) => names.has(`${name}/`));
    if (ambiguous !== undefined)
      throw new SourceError(`${page} lists ${ambiguous} as a file and as a directory`);
    return names;
  }

  /** Yields the pages of a long listing, each of which links to the next. */
  async *#fetchPages(
    web: ArchiveClient,
    first: string,
    isRoot: boolean,
  ): AsyncGenerator<ListingPage> {
    let page = first;
    for (let count = 0; count < pagesMax; count++) {
      const listingPage = await this.#fetchPage(web, page, isRoot);
      yield listingPage;
      const next = listingPage.anchors.find(
        ({ href, isNext }) => isNext && isSamePath(href, listingPage.url),
      );
      if (next === undefined) return;
      page = next.href;
    }
    throw new SourceError(`${first} has more than ${pagesMax} pages`);
  }

  async #fetchPage(web: ArchiveClient, page: string, isRoot: boolean): Promise<ListingPage> {
    const document = await web.fetchDocument(page, pageBytesMax);
    if (document === undefined && isRoot) throw new SourceError(`${page}: not found`);
    if (document === undefined)
      throw new SourceError(`${page} is listed, but does not exist; the source may be updating`);
    if (document.type !== "text/html") throw new SourceError(`${page} is not a directory listing`);
    const { url } = document;
    const anchors = parseAnchors(document.bytes.toString(), url);
    const isEmpty = !anchors.some(({ href }) => childLink(url, href));
    await web.redirects.checkListing(page, url, { isRoot, isEmpty });
    return { anchors, url, isEmpty };
  }

  async serves(path: string): Promise<boolean> {
    const web = new ArchiveClient(this.#guard, {});
    try {
      return (await web.fetchDigest(urlBelow(this.#url, path), 0, { isFile: true })) !== undefined;
    } catch (error) {
      if (error instanceof DirectoryError) return false;
      if (error instanceof OtherPageError) return true;
      throw error;
    } finally {
      await web.close();
    }
  }

  async witness(claims: readonly Claim[]): Promise<readonly Mismatch[]> {
    const web = new ArchiveClient(this.#guard);
    try {
      return await web.witness(claims, (path) => urlBelow(this.#url, path));
    } finally {
      await web.close();
    }
  }
}
