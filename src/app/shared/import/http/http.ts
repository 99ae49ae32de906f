import { Parser } from "htmlparser2";
import { limits } from "../../../../core/base/index.ts";
import { nameFault, parsePath } from "../../../../core/mirror/index.ts";
import type { Reach } from "../reach.ts";
import {
  type Claim,
  type Mismatch,
  type Progress,
  parallel,
  type Source,
  SourceError,
} from "../source.ts";
import { Staging } from "../staging.ts";
import { addressBelow, atOnceMax, DirectoryError, Web } from "./web.ts";

const pageBytesMax = 64 * 1024 * 1024;
/** Pages over which a server may spread the listing of one directory. */
const partsMax = 1000;

/** A link of a page, and whether it leads to the next part of the same list (`rel="next"`). */
interface Anchor {
  readonly to: string;
  readonly isNext: boolean;
}

/** A page of a listing: its links, and the address that answered. */
interface Part {
  readonly anchors: readonly Anchor[];
  readonly at: string;
}

function anchorsOf(html: string, page: string): readonly Anchor[] {
  const anchors: Anchor[] = [];
  let base = page;
  const parser = new Parser({
    onopentag: (name, { href, rel = "" }) => {
      if (name === "base" && href !== undefined && URL.canParse(href, page))
        base = new URL(href, page).href;
      const isNext = /\bnext\b/i.test(rel);
      if ((name !== "a" && !(name === "link" && isNext)) || href === undefined) return;
      if (URL.canParse(href, base)) anchors.push({ to: new URL(href, base).href, isNext });
    },
  });
  parser.end(html);
  return anchors;
}

function decoded(segment: string): string | undefined {
  try {
    return decodeURIComponent(segment);
  } catch {
    return undefined;
  }
}

/** Path components of an address, unescaped so that they can be compared; `undefined` if not UTF-8. */
const namesOf = (url: string): (string | undefined)[] =>
  new URL(url).pathname.split("/").map(decoded);

/** A link to an entry directly below a page: its name, with `/` after a directory, or why that is invalid. */
type Linked = { readonly name: string } | { readonly text: string; readonly fault: string };

function below(page: string, link: string): Linked | undefined {
  const above = namesOf(page).slice(0, -1);
  const names = namesOf(link);
  const { origin, search, hash, pathname } = new URL(link);
  const isBelow = origin === new URL(page).origin && above.every((name, i) => names[i] === name);
  if (!isBelow || search !== "" || hash !== "") return undefined;
  const rest = names.slice(above.length);
  const isDirectory = rest.length === 2 && rest[1] === "";
  if (rest[0] === "" || (rest.length !== 1 && !isDirectory)) return undefined;
  const text = pathname.split("/")[above.length] ?? "";
  const [name] = rest;
  if (name === undefined) return { text, fault: "the name is not UTF-8" };
  const fault = nameFault(name);
  if (fault !== undefined) return { text, fault };
  return { name: isDirectory ? `${name}/` : name };
}

function isSamePath(one: string, other: string): boolean {
  const [a, b] = [new URL(one), new URL(other)];
  return a.origin === b.origin && a.pathname === b.pathname;
}

/** Returns a name that fits into a tree. Others are omitted: a listing that links to itself would never end. */
function nameIn(path: string, linked: Linked, { onOmitted }: Progress): string | undefined {
  if (!("name" in linked)) {
    onOmitted?.(`${path}/${linked.text}`, linked.fault);
    return undefined;
  }
  const full = `${path === "" ? "" : `${path}/`}${linked.name.replace(/\/$/, "")}`;
  if (parsePath(full).ok) return linked.name;
  onOmitted?.(`${full.slice(0, 200)}…`, "the path is too long, or too deep");
  return undefined;
}

/** Yields the entries that a page lists, and reports those that a tree cannot hold. */
function* namesIn({ anchors, at }: Part, path: string, progress: Progress): Generator<string> {
  for (const { to } of anchors) {
    const linked = below(at, to);
    const name = linked && nameIn(path, linked, progress);
    if (name !== undefined) yield name;
  }
}

/** The directories of a web server, read from its listings. */
export class HttpSource implements Source {
  readonly #reach: Reach;
  readonly #url: string;

  constructor(reach: Reach) {
    this.#reach = reach;
    this.#url = `${reach.url.replace(/\/+$/, "")}/`;
  }

  async bring(work: string, progress: Progress): Promise<string> {
    const web = new Web(this.#reach, progress);
    try {
      const staging = await Staging.open(work);
      let left = await this.#list(web, [""], progress);
      for (let count = 0; left.size > 0; ) {
        count += left.size;
        if (count > limits.changesMax) throw this.#tooMany();
        // Some servers list directories like files.
        const directories: string[] = [];
        await parallel(left, atOnceMax, async (path) => {
          const isThere = await web
            .keep(addressBelow(this.#url, path), { staging, path })
            .catch((error: unknown) => {
              if (!(error instanceof DirectoryError)) throw error;
              return directories.push(path) > 0;
            });
          if (!isThere) progress.onOmitted?.(path, "it is listed, but does not exist");
        });
        left = await this.#list(web, directories, progress);
      }
      return await staging.finish();
    } finally {
      await web.close();
    }
  }

  #tooMany(): SourceError {
    return new SourceError(`${this.#url} has more than ${limits.changesMax} paths`);
  }

  /** Returns the files in these directories, and in those below them. */
  async #list(web: Web, directories: readonly string[], progress: Progress): Promise<Set<string>> {
    const files = new Set<string>();
    const left = [...directories];
    for (let i = 0, path = left[0]; path !== undefined; i++, path = left[i]) {
      if (i > limits.changesMax || files.size > limits.changesMax) throw this.#tooMany();
      const prefix = path === "" ? "" : `${path}/`;
      for (const name of await this.#listing(web, path, progress)) {
        const full = prefix + name.replace(/\/$/, "");
        if (name.endsWith("/")) left.push(full);
        else files.add(full);
      }
    }
    return files;
  }

  /** Returns the entries of a directory. Throws if a listed one is missing: its content would be deleted. */
  async #listing(web: Web, path: string, progress: Progress): Promise<ReadonlySet<string>> {
    const page = `${addressBelow(this.#url, path).replace(/\/+$/, "")}/`;
    const names = new Set<string>();
    for await (const part of this.#parts(web, page, path === "")) {
      for (const name of namesIn(part, path, progress)) names.add(name);
      if (names.size > limits.changesMax)
        throw new SourceError(`${page} has more than ${limits.changesMax} paths`);
    }
    const twice = [...names].find((name) => names.has(`${name}/`));
    if (twice !== undefined)
      throw new SourceError(`${page} lists ${twice} as a file and as a directory`);
    return names;
  }

  /** Yields the parts of a long listing, each of which links to the next one. */
  async *#parts(web: Web, first: string, isTop: boolean): AsyncGenerator<Part> {
    let page = first;
    for (let parts = 0; parts < partsMax; parts++) {
      const part = await this.#page(web, page, isTop);
      yield part;
      const next = part.anchors.find(({ to, isNext }) => isNext && isSamePath(to, part.at));
      if (next === undefined) return;
      page = next.to;
    }
    throw new SourceError(`${first} has more than ${partsMax} parts`);
  }

  async #page(web: Web, page: string, isTop: boolean): Promise<Part> {
    const found = await web.document(page, pageBytesMax);
    if (found === undefined && isTop) throw new SourceError(`${page}: nothing is there`);
    if (found === undefined)
      throw new SourceError(`${page} is listed, but does not exist; the source may be updating`);
    if (found.type !== "text/html") throw new SourceError(`${page} is not a directory listing`);
    return { anchors: anchorsOf(found.bytes.toString(), found.url), at: found.url };
  }

  async witness(claims: readonly Claim[]): Promise<readonly Mismatch[]> {
    const web = new Web(this.#reach);
    try {
      return await web.witness(claims, (path) => addressBelow(this.#url, path));
    } finally {
      await web.close();
    }
  }
}
