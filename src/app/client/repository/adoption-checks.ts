// What an adoption may take from an archive: only what its users get today.

import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { CodedError, codeOf } from "../../../core/base/index.ts";
import type { Control } from "../../shared/packages/index.ts";
import { foreignKeyIn } from "../publish/index.ts";
import type { PackageContent } from "./repository-edit.ts";

/** By the length of a hash in hexadecimal. */
const algorithms: Readonly<Record<number, string>> = {
  32: "md5",
  40: "sha1",
  56: "sha224",
  64: "sha256",
  96: "sha384",
  128: "sha512",
};

/** Whether a file has the strongest of the hashes that an index states. Without a known hash, it has not. */
export async function hasListedHash(
  { file, leaf }: PackageContent & { readonly file: string },
  listed: readonly string[],
): Promise<boolean> {
  const hashes = listed.map((one) => one.toLowerCase()).filter((one) => one.length in algorithms);
  const hash = hashes.find((one) => one.length === 64) ?? hashes.sort(byLength).at(-1) ?? "";
  const algorithm = algorithms[hash.length];
  if (algorithm === undefined || algorithm === "sha256") return hash === leaf.digest;
  const hasher = createHash(algorithm);
  for await (const piece of createReadStream(file)) hasher.update(piece);
  return hasher.digest("hex") === hash;
}

const byLength = (a: string, b: string): number => a.length - b.length;

/** Returns the hashes that some lines of the form "HASH SIZE NAME" state for a name. */
export function hashesIn(lines: string, name: string): readonly string[] {
  return Array.from(lines.matchAll(/^ *(\w+) +\d+ +(\S+)$/gm))
    .filter((match) => match[2] === name)
    .map(([, hash = ""]) => hash);
}

/** Finds a version for all architectures that an archive offers to only some. smalti would offer it to all. */
export class SharedVersions {
  /** By component and kind: its tables. Bound: the indices of the archive. */
  readonly #tables = new Map<string, Set<string>>();
  /** By version: its component and kind, and the tables that offer it. Bound: the entries of the archive. */
  readonly #shared = new Map<string, { readonly group: string; readonly tables: Set<string> }>();

  /** Notes a table, and some of its entries. `component` is the directory of the table's component. */
  note(component: string, table: string, entries: readonly Control[]): void {
    if (table.includes("binary-all/")) return;
    const group = `${component}${table.startsWith("binary-") ? "" : " (udeb)"}`;
    this.#tables.getOrInsertComputed(group, () => new Set()).add(table);
    for (const control of entries.filter((one) => one.get("architecture")?.value === "all")) {
      const version = `version ${control.get("version")?.value} of ${control.get("package")?.value} in ${group}`;
      this.#shared
        .getOrInsertComputed(version, () => ({ group, tables: new Set() }))
        .tables.add(table);
    }
  }

  /** Describes the first such version. */
  findUneven(): string | undefined {
    for (const [version, { group, tables }] of this.#shared) {
      const [lacking] = this.#tables.get(group)?.difference(tables) ?? [];
      if (lacking !== undefined)
        return `${version} is for all architectures, but ${lacking} lists another one, or none`;
    }
    return undefined;
  }
}

const keyName = /^(.*GPG-?KEY.*|KEYS?|(.+[.-])?(asc|gpg|pgp|(pub)?key|pub))$/i;
const settingsName = /\.(list|sources|repo)$/;
const clientFileBytesMax = 16 * 1024 * 1024;
/** The first byte of OpenPGP's packet for a public key, in each of its forms. */
const publicKeyTags: readonly (number | undefined)[] = [0x98, 0x99, 0x9a, 0xc6];

/** Whether a file is a public key, or settings for a client without a password. Its name alone proves neither. */
export async function isClientFile(name: string, file: string): Promise<boolean> {
  const isNamed = keyName.test(name) || settingsName.test(name);
  const found = await stat(file).catch((error: unknown) => {
    if (!isNamed) return undefined;
    throw new CodedError(
      "BAD_LOCAL_TREE",
      `cannot adopt this archive: its users may need ${JSON.stringify(name)}, which cannot be read (${codeOf(error)}); repair or remove that file or link. Nothing was changed`,
    );
  });
  if (!found?.isFile() || found.size > clientFileBytesMax) return false;
  const bytes = await (isNamed ? readFile(file) : readFile(file).catch(() => Buffer.alloc(0)));
  if (!looksLikeClientFile(name, bytes)) return false;
  // An update searches only small files for secrets, and here the user has not chosen the file.
  const secret = foreignKeyIn(bytes);
  if (secret === undefined) return true;
  throw new CodedError(
    "KEY_UNSAFE",
    `cannot adopt this archive: ${JSON.stringify(name)} contains ${secret}; nothing was changed. Move it out of the archive, and revoke the key if that directory was ever served`,
  );
}

function looksLikeClientFile(name: string, bytes: Buffer): boolean {
  if (settingsName.test(name))
    return !/:\/\/[^/\s]+@|:\/\/\S*\?|^[^#\n]*pass(word|wd)?\s*[=:]/im.test(bytes.toString());
  const armourAt = bytes.indexOf("-----BEGIN PGP PUBLIC KEY BLOCK-----");
  return keyName.test(name) ? publicKeyTags.includes(bytes[0]) || armourAt >= 0 : armourAt === 0;
}
