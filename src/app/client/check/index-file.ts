// The signed index of a repository, and what can be wrong with it.

import { isCovered, type KeyRule } from "../../../core/mirror/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { type Stanza, stanzasOf, unverifiedText } from "../../shared/import/index.ts";
import { gpgKeyPath, keyFileName, markerDirectory } from "../../shared/repository-layout/index.ts";
import { readSignatureFile } from "../../shared/signatures/index.ts";
import { fetchWhole } from "../verify/index.ts";
import { type Certified, entryAt, listAt } from "./certified.ts";

const fileBytesMax = 16 * 1024 * 1024;
/** Bounds on the files that may be keys, and on the keys. */
const max = { candidates: 64, keys: 8, keyBytes: 1024 * 1024 };

/** A `Release` or a `repomd.xml`. */
export interface Index {
  readonly directory: string;
  /** `TREE[/DIR]` of the repository. */
  readonly root: string;
  readonly path: string;
  readonly text: string;
  /** `undefined` for dnf. */
  readonly release: Stanza | undefined;
  readonly signed: SignedIndex | undefined;
  /** Whether smalti writes it. */
  readonly isManaged: boolean;
  /** The rule by which the writers sign it. */
  readonly rule: KeyRule | undefined;
  /** The keys that are published beside it. For a repository of another tool, they are guessed from their names, also above it. */
  readonly keys: readonly KeyFile[];
}

export interface SignedIndex {
  /** `InRelease`, or a detached signature. */
  readonly signature: Buffer;
  /** What a detached signature covers. */
  readonly text: Buffer | undefined;
}

export interface KeyFile {
  readonly path: string;
  readonly bytes: Buffer;
  /** Whether it lies above the repository, and so may belong to another one. */
  readonly isAbove: boolean;
}

/** A probe that has not passed. */
export interface Fault {
  /**
   * `doubtful`: only some users are affected, or it rests on a guess. `unverified`: nothing is known.
   * `unusual`: it works with the default settings.
   */
  readonly level: "refused" | "doubtful" | "unverified" | "unusual";
  readonly why: string;
  readonly next: string;
}

/** The worst first. */
const levels = {
  refused: { code: "index-refused", verb: "refuses" },
  doubtful: { code: "index-doubtful", verb: "may refuse" },
  unverified: { code: "index-unverified", verb: "may or may not accept" },
  unusual: { code: "index-unusual", verb: "accepts" },
} as const;

/** Returns the finding for the worst fault of an index that a tool reads. */
export function worstFinding(
  { tool, path }: { readonly tool: string; readonly path: string },
  faults: readonly (Fault | undefined)[],
): readonly HealthFinding[] {
  for (const [level, { code, verb }] of Object.entries(levels)) {
    const fault = faults.find((one) => one?.level === level);
    const text = `${tool} ${verb} ${path}: ${fault?.why}`;
    if (fault !== undefined) return [conclusion(code, oneLine(text, 600), fault.next)];
  }
  return [];
}

/** A publisher chooses the names of files, and must not write the advice. */
export const plain = (path: string): string => (/^[\w./+@~-]{1,200}$/.test(path) ? path : "PATH");

/** How to have an index written again. */
export function rewriteCure({ root, isManaged }: Index): string {
  return isManaged
    ? `undo the update that changed it; find that with: smalti log ${plain(root.replace(/\/.*/s, ""))}; then: smalti rollback --help`
    : `let the tool that writes ${plain(root)} generate and sign its indices again, and publish the whole directory; if it is imported, run the import again`;
}

/** How to have an index signed again by its publisher. */
export const signAgain = (index: Index): string =>
  index.isManaged
    ? `sign again: smalti repo set ${plain(index.root)} --gpg-key KEY`
    : rewriteCure(index);

/** Returns `undefined` for a file that is absent, or larger than `bytesMax`. */
export async function readFile(
  state: Certified,
  path: string,
  bytesMax: number = fileBytesMax,
): Promise<Buffer | undefined> {
  const entry = await entryAt(state, path);
  return entry?.kind === "file" && entry.size <= bytesMax
    ? fetchWhole(state.client, entry)
    : undefined;
}

export const isRpmDirectory = (directory: string): boolean =>
  /(?<!\/dists)\/repodata$/.test(directory);

/** Returns `undefined` if the directory has no index, or only some other text under that name. */
export async function readIndex(
  state: Certified,
  directory: string,
  rules: readonly KeyRule[],
): Promise<Index | undefined> {
  const isRpm = isRpmDirectory(directory);
  const [path, suffix] = isRpm
    ? [`${directory}/repomd.xml`, "asc"]
    : [`${directory}/Release`, "gpg"];
  const names = [path, `${path}.${suffix}`, `${directory}/InRelease`];
  const [unsigned, detached, inline] = await Promise.all(
    names.map((name) => readFile(state, name)),
  );
  const text = inline ? unverifiedText(inline.toString()) : (unsigned?.toString() ?? "");
  const signature = inline ?? detached;
  if (!signature && !/<repomd|^(SHA\d+|MD5Sum):/m.test(text)) return undefined;
  const root = directory.replace(isRpm ? /\/repodata$/ : /\/dists\/.+$/s, "");
  const [tree, ...inTree] = path.split("/");
  const rule = rules.find(
    ({ rule: one }) =>
      one.tree === tree && one.form === "openpgp" && isCovered(one, inTree.join("/")),
  );
  const isManaged = (await entryAt(state, `${root}/${markerDirectory}`)) !== undefined;
  return {
    directory,
    root,
    path,
    text,
    release: isRpm ? undefined : firstStanza(text),
    signed: signature && { signature, text: inline ? undefined : unsigned },
    isManaged,
    rule,
    keys: await readKeys(state, { root, directory, rule, isManaged }),
  };
}

const firstStanza = (text: string): Stanza => stanzasOf(text).next().value ?? new Map();

/** Hosts serve the writers' current key beside an index that has none, so that one needs no check. */
async function readKeys(
  state: Certified,
  { root, directory, rule, isManaged }: Pick<Index, "root" | "directory" | "rule" | "isManaged">,
): Promise<readonly KeyFile[]> {
  const places = [...new Set([directory, root])];
  const above = directoriesAbove(root);
  const guess = async (place: string): Promise<readonly string[]> => {
    const names = new Set((await listAt(state, place)).map(({ name }) => name));
    // A detached signature lies beside its file.
    const isKey = (name: string): boolean =>
      /\.(key|pub)$|GPG-KEY/i.test(name) ||
      (/\.(asc|gpg|pgp)$/i.test(name) && !names.has(name.replace(/\.\w+$/, "")));
    return [...names].filter(isKey).map((name) => `${place}/${name}`);
  };
  const paths = isManaged
    ? [
        ...places.map((place) => `${place}/${keyFileName}`),
        ...(rule ? [] : [`${root}/${gpgKeyPath}`]),
      ]
    : (await Promise.all([...places, ...above].map(guess))).flat().slice(0, max.candidates);
  const files = await Promise.all(paths.map((path) => readFile(state, path, max.keyBytes)));
  return files
    .flatMap((bytes, i) => {
      const path = paths[i] ?? "";
      return bytes ? { path, bytes, isAbove: !path.startsWith(`${root}/`) } : [];
    })
    .filter(({ bytes }) => isManaged || !isSignature(bytes))
    .slice(0, max.keys);
}

/** Returns the directories that contain a path, the nearest first. */
export function directoriesAbove(path: string): readonly string[] {
  const names = path.split("/");
  return names.slice(1).map((_, i) => names.slice(0, -1 - i).join("/"));
}

const isSignature = (bytes: Buffer): boolean =>
  bytes.includes("BEGIN PGP SIGN") || readSignatureFile(bytes) !== undefined;
