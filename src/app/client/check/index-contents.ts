// Compares an index with the files beside it, as apt and dnf do when they download those.

import { randomInt } from "node:crypto";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { Digest } from "../../../core/base/index.ts";
import { fieldOf, linesOf, type Stanza } from "../../shared/import/index.ts";
import { fetchWhole } from "../verify/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt, isBehindLink } from "./survey.ts";

/** Bounds on the listed files that are looked up, and on a list of packages that is read. */
const max = { indices: 200, packages: 50, packedBytes: 4e6, openBytes: 32e6 };

/** A path with the SHA-256 that an index states. */
interface Listed {
  readonly path: string;
  readonly digest: string;
}

/** Why an index does not match the files. */
interface ListFault {
  readonly why: string;
  /** Whether only some packages are missing, as after an import of a selection. */
  readonly lacksSome?: boolean;
}

type Presence = "right" | "absent" | "different";

async function presenceOf(state: Certified, { path, digest }: Listed): Promise<Presence> {
  const entry = await entryAt(state, path);
  if (entry === undefined) return (await isBehindLink(state, path)) ? "right" : "absent";
  return entry.kind !== "file" || entry.digest === digest.toLowerCase() ? "right" : "different";
}

async function compare(
  state: Certified,
  listed: readonly Listed[],
): Promise<Readonly<Record<Presence, readonly Listed[]>>> {
  const found = await Promise.all(listed.map((one) => presenceOf(state, one)));
  const where = (presence: Presence): readonly Listed[] =>
    listed.filter((_, i) => found[i] === presence);
  return { right: where("right"), absent: where("absent"), different: where("different") };
}

/** Returns why dnf could not use the files that a `repomd.xml` in a directory lists. */
export async function repomdFault(
  state: Certified,
  { directory, text }: { readonly directory: string; readonly text: string },
): Promise<ListFault | undefined> {
  const root = directory.replace(/repodata$/, "");
  const listed = text
    .split("<data ")
    .slice(1, max.indices)
    .flatMap((part) => {
      const [, digest] = /<checksum type="sha256">(\w{64})</.exec(part) ?? [];
      const [, href] = /<location href="([\w./+-]+)"/.exec(part) ?? [];
      return digest && href && part.startsWith('type="primary"')
        ? { path: root + href, digest }
        : [];
    });
  const { absent, different } = await compare(state, listed);
  return describe(different[0], "has other content") ?? describe(absent[0], "is not published");
}

const describe = (listed: Listed | undefined, fault: string): ListFault | undefined =>
  listed && { why: `it lists ${listed.path}, which ${fault}` };

/** Returns why apt could not use the files that a suite lists. A mirror may have only some of them. */
export async function suiteFault(
  state: Certified,
  { directory, release }: { readonly directory: string; readonly release: Stanza },
): Promise<ListFault | undefined> {
  const lines = linesOf(release, "SHA256");
  if (lines.length === 0)
    return fieldOf(release, "SHA512") ? undefined : { why: "it lists no index with a SHA-256" };
  const listed = lines.flatMap((line) => {
    const [digest = "", , name = ""] = line.split(/\s+/);
    const isList = /^[\w./+-]*(Packages|Sources)(\.\w+)?$/.test(name) && !name.includes("..");
    return isList ? { path: `${directory}/${name}`, digest } : [];
  });
  const { right, absent, different } = await compare(state, listed.slice(0, max.indices));
  if (different.length > 0) return describe(different[0], "has other content");
  if (right.length === 0 && listed.length <= max.indices)
    return describe(absent[0], "is not published");
  const root = directory.slice(0, directory.lastIndexOf("/dists/"));
  return packageFault(state, root, await readSomePackages(state, right));
}

/** Reads one of the lists of packages that is neither empty nor large. */
async function readSomePackages(state: Certified, indices: readonly Listed[]): Promise<string> {
  const readable = indices.filter(({ path }) => /Packages(\.gz)?$/.test(path));
  const entries = await Promise.all(readable.map(({ path }) => entryAt(state, path)));
  const files = entries.flatMap((entry) =>
    entry?.kind === "file" && entry.size > 100 && entry.size < max.packedBytes ? entry : [],
  );
  const file = files[randomInt(files.length || 1)];
  const bytes = file ? await fetchWhole(state.client, file) : Buffer.alloc(0);
  const open = await promisify(gunzip)(bytes, { maxOutputLength: max.openBytes }).catch(
    () => bytes,
  );
  return open.toString("latin1");
}

async function packageFault(
  state: Certified,
  root: string,
  text: string,
): Promise<ListFault | undefined> {
  const stanzas = text.split("\n\n");
  const first = randomInt(Math.max(1, stanzas.length - max.packages));
  const listed = stanzas.slice(first, first + max.packages).flatMap((stanza) => {
    const [, name] = /^Filename: (?:\.\/)?(\w[\w./+~%:-]{0,500})$/m.exec(stanza) ?? [];
    const [, digest] = /^SHA256: ([0-9a-f]{64})$/m.exec(stanza) ?? [];
    return name && digest && !name.includes("..") ? { path: `${root}/${name}`, digest } : [];
  });
  const { right, absent, different } = await compare(state, listed);
  const notices = await viewOfState(state.client, state.head).notices();
  if (different.length > 0) return describe(different[0], "has other content");
  for (const one of absent) {
    if ((await notices.covering(one.path, Digest(one.digest))).length > 0) continue;
    const top = one.path.slice(0, one.path.indexOf("/", root.length + 1));
    const hasOthers = right.length > 0 || (await entryAt(state, top)) !== undefined;
    return { why: `it lists ${one.path}, which is not published`, lacksSome: hasOthers };
  }
  return undefined;
}
