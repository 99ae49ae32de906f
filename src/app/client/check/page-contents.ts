// Compares the pages for pip and npm with the files that they name, as those do when they download them.

import { hash } from "node:crypto";
import { unescape as decodePercent } from "node:querystring";
import { encodePath, isDigest, messageOf } from "../../../core/base/index.ts";
import type { HealthFinding } from "../../shared/health/index.ts";
import {
  normaliseName,
  type ProjectFile,
  pageKinds,
  readPage,
  SourceError,
} from "../../shared/import/index.ts";
import { tarballName } from "../../shared/repository-layout/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { type Fault, plain, readFile, worstFinding } from "./index-file.ts";
import { shuffled } from "./index-search.ts";
import type { Survey } from "./survey.ts";

/** The files of a page that are looked up, and those that are read for a hash that trees do not have. */
const max = { files: 50, read: 2 };

/** A file that a page names. */
interface Named {
  readonly path: string;
  /** Name of a hash function → digest in hexadecimal digits. */
  readonly hashes: Readonly<Record<string, string>>;
  /** Whether the client downloads it elsewhere if the tree lacks it. */
  readonly isOptional?: boolean;
  /** Whether `path` is the URL of another server. */
  readonly isElsewhere?: boolean;
}

/** Reports the pages among the targets whose files are missing, or have other hashes. `urls` serve the trees. */
export async function pageFindings(
  state: Certified,
  { targets, largePages }: Survey,
  urls: readonly string[],
): Promise<readonly HealthFinding[]> {
  const findings = largePages.flatMap(({ kind, path }) =>
    worstFinding({ tool: kind === "project" ? "pip" : "npm", path }, [
      { level: "unverified", why: "its page is too large to check", next: "install that package" },
    ]),
  );
  for (const { kind, path } of targets.filter((target) => !("via" in target)))
    if (kind === "packument")
      findings.push(...(await judge(state, ["npm", `${path}/index.json`], tarballsOf)));
    else if (kind === "project") findings.push(...(await projectFindings(state, path, urls)));
  return findings;
}

async function projectFindings(
  state: Certified,
  path: string,
  urls: readonly string[],
): Promise<readonly HealthFinding[]> {
  const requested = path.replace(/[^/]+$/, normaliseName);
  if (requested !== path && (await entryAt(state, requested)) === undefined) {
    const why = `it requests that project as ${requested}`;
    const next = `rename that directory to ${plain(requested)}`;
    return worstFinding({ tool: "pip", path }, [{ level: "refused", why, next }]);
  }
  const ofForm = (form: (typeof pageKinds)[number]) =>
    judge(state, ["pip", `${path}/index.${form}`], (text) => {
      const named = urls.flatMap((base) =>
        readPage(form, text, `${base}/${encodePath(path)}/`).files.flatMap((file) =>
          onServer(file, base),
        ),
      );
      // A link to one of the servers is followed from that one.
      const isKnown = ({ path: url }: Named): boolean =>
        urls.some((base) => url.startsWith(`${base}/`));
      const wanted = named.filter((one) => !(one.isElsewhere && isKnown(one)));
      return shuffled([...new Map(wanted.map((one) => [one.path, one])).values()]);
    });
  return (await Promise.all(pageKinds.map(ofForm))).flat();
}

/** Returns what pip requests from the server at `base` for a link. A path outside `base` is in no tree. */
function onServer({ url, hashes, metadata }: ProjectFile, base: string): readonly Named[] {
  const [link, root] = [new URL(url), new URL(`${base}/`)];
  if (link.origin !== root.origin) return [{ path: url, hashes, isElsewhere: true }];
  const isInside = link.pathname.startsWith(root.pathname);
  const path = decodePercent(link.pathname.slice(isInside ? root.pathname.length : 0));
  const ofMetadata = {
    path: `${path}.metadata`,
    hashes: metadata === true ? {} : (metadata ?? {}),
  };
  return [{ path, hashes }, ...(metadata ? [ofMetadata] : [])];
}

/** The version that npm installs by default comes first. */
function tarballsOf(text: string, page: string): readonly Named[] {
  const { versions, "dist-tags": tags } = Object(JSON.parse(text.replace(/^\uFEFF/, "")));
  const directory = page.replace(/index\.json$/, "-/");
  const all = shuffled(Object.entries(Object(versions)));
  const isLatest = ([version]: readonly unknown[]): boolean => version === Object(tags).latest;
  return [...all.filter(isLatest), ...all.filter((one) => !isLatest(one))].flatMap(
    ([, manifest]) => {
      const { tarball, integrity, shasum } = Object(Object(manifest).dist);
      const [, name, digest = ""] = /^(sha\d+)-(\S+)/.exec(`${integrity}`) ?? [];
      const stated = typeof shasum === "string" ? { sha1: shasum } : {};
      const hashes = name ? { [name]: Buffer.from(digest, "base64").toString("hex") } : stated;
      // An import may leave a tarball at its registry.
      const isOptional = !decodePercent(`${tarball}`).includes(`/${directory}`);
      return { path: directory + tarballName(tarball), hashes, isOptional };
    },
  );
}

async function judge(
  state: Certified,
  [tool, page]: readonly [tool: string, page: string],
  read: (text: string, page: string) => readonly Named[],
): Promise<readonly HealthFinding[]> {
  const text = (await readFile(state, page))?.toString();
  if (text === undefined) return [];
  const next = `let the tool that writes ${plain(page)} generate it again, and publish the whole directory; if it is imported, run the import again`;
  const faults: Omit<Fault, "next">[] = [];
  try {
    const all = read(text, page);
    if (all.length === 0) faults.push({ level: "unverified", why: "it lists no files" });
    for (const [i, named] of all.slice(0, max.files).entries())
      if (named.isElsewhere)
        faults.push({ level: "unverified", why: `it lists ${named.path}, on another server` });
      else faults.push(...(await fileFaults(state, named, { mayRead: i < max.read })));
  } catch (error) {
    if (!(error instanceof SourceError || error instanceof SyntaxError)) throw error;
    faults.push({ level: "refused", why: `it cannot be parsed: ${messageOf(error)}` });
  }
  return worstFinding(
    { tool, path: page },
    faults.map((fault) => ({ ...fault, next })),
  );
}

async function fileFaults(
  state: Certified,
  { path, hashes, isOptional }: Named,
  { mayRead }: { readonly mayRead: boolean },
): Promise<readonly Omit<Fault, "next">[]> {
  const entry = path.startsWith("/") ? undefined : await entryAt(state, path);
  const sha256 = hashes["sha256"]?.toLowerCase();
  const digest = entry?.kind === "file" ? entry.digest : sha256;
  const notices = await viewOfState(state.client, state.head).notices();
  if (isOptional && entry === undefined) return [];
  if (isDigest(digest) && (await notices.covering(path, digest)).length > 0)
    return [{ level: "doubtful", why: `it lists ${path}, which is taken down` }];
  if (entry?.kind !== "file")
    return [{ level: "doubtful", why: `it lists ${path}, which is not published` }];
  const isOther = sha256
    ? sha256 !== entry.digest
    : mayRead && (await hasOtherHash(state, { path, hashes }));
  return isOther ? [{ level: "refused", why: `it lists ${path}, which has other content` }] : [];
}

async function hasOtherHash(state: Certified, { path, hashes }: Named): Promise<boolean> {
  const name = ["sha512", "sha384", "sha1", "md5"].find((one) => Object.hasOwn(hashes, one));
  const bytes = name && (await readFile(state, path));
  return Boolean(name && bytes && hash(name, bytes) !== hashes[name]?.toLowerCase());
}
