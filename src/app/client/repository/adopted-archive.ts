// Reads the output of reprepro, aptly, apt-ftparchive or createrepo_c from a local directory.

import { existsSync } from "node:fs";
import { readdir, readFile, readlink } from "node:fs/promises";
import { basename, join, posix } from "node:path";
import { CodedError, hasCode, messageOf } from "../../../core/base/index.ts";
import { parsePath } from "../../../core/mirror/index.ts";
import { unlessAbsent } from "../../../io/files/index.ts";
import { compressionSuffixes, readIndex, unverifiedText } from "../../shared/import/index.ts";
import {
  type AptPlace,
  aptFormat,
  binaryEntry,
  type Control,
  furtherLists,
  type IndexEntry,
  inspectDsc,
  inspectPackage,
  type PackageFormat,
  parseControl,
  parseRelease,
  relocateRpm,
  relocateStanza,
  rpmFormat,
  type Suite,
} from "../../shared/packages/index.ts";
import { isAptName } from "../../shared/repository-layout/index.ts";
import type { Warn } from "../changes/index.ts";
import { resolveDirectory } from "../local/index.ts";
import type { Candidate } from "./admission.ts";
import { hashesIn, hasListedHash, isClientFile, SharedVersions } from "./adoption-checks.ts";
import type { SignedIndex } from "./gnupg.ts";
import { aptPlace, readCompanion, withContent } from "./local-packages.ts";
import type { PackageContent } from "./repository-edit.ts";

/** What another tool has written. */
export interface AdoptedArchive {
  readonly packages: readonly Candidate[];
  /** Without their files. */
  readonly suites: ReadonlyMap<string, Suite>;
  /** The indices of apt, also the empty ones. */
  readonly indices: ReadonlySet<string>;
  /** Further names of suites. */
  readonly aliases: ReadonlyMap<string, string>;
  /** The lists of `repomd.xml` that are kept as they are; `undefined` without that file. */
  readonly furtherLists: readonly string[] | undefined;
  /** Files that are copied: those lists, public keys, and settings for clients. */
  readonly files: ReadonlyMap<string, PackageContent>;
  /** By the path of each index that has a signature. */
  readonly signatures: ReadonlyMap<string, SignedIndex>;
}

const listedIndex =
  /^ \w+ +\d+ (.+?)\/((?:debian-installer\/)?binary-[\w-]+\/Packages|source\/Sources)(?:\.\w+)?$/gm;

const refusal = (reason: string): CodedError =>
  new CodedError("BAD_LOCAL_TREE", `cannot adopt this archive: ${reason}; nothing was changed`);

/** Reads one archive. */
class ArchiveReader {
  readonly #root: string;
  readonly #warn: Warn;
  readonly #shared = new SharedVersions();
  /** Bound: the files of the archive. Many suites list the same ones. */
  readonly #contents = new Map<string, PackageContent & { readonly file: string }>();
  /** Bound: the same. */
  readonly packages = new Map<string, Candidate>();
  /** Bound: the same. */
  readonly suites = new Map<string, Suite>();
  /** Bound: the same. */
  readonly indices = new Set<string>();
  /** Bound: the same. */
  readonly aliases = new Map<string, string>();
  /** Bound: the same. */
  readonly files = new Map<string, PackageContent>();
  /** Bound: the same. */
  readonly signatures = new Map<string, SignedIndex>();

  constructor(root: string, warn: Warn) {
    this.#root = root;
    this.#warn = warn;
  }

  #at = (path: string): string => join(this.#root, path);

  async #content(path: string): Promise<PackageContent & { readonly file: string }> {
    if (!parsePath(path).ok || !existsSync(this.#at(path)))
      throw refusal(`an index lists ${JSON.stringify(path)}, which is not in the directory`);
    const content = this.#contents.get(path) ?? (await withContent(this.#at(path), (one) => one));
    this.#contents.set(path, content);
    return content;
  }

  /** The gate for what an index lists. The new signature must cover only what the old one did. */
  async #listed(
    path: string,
    hashes: readonly (string | undefined)[],
  ): Promise<PackageContent & { readonly file: string }> {
    const content = await this.#content(path);
    if (
      await hasListedHash(
        content,
        hashes.flatMap((one) => one ?? []),
      )
    )
      return content;
    throw refusal(`${JSON.stringify(path)} differs from its entry in the index`);
  }

  #add(format: PackageFormat, entry: IndexEntry, contents: Candidate["contents"]): void {
    const { name, defaultPath } = format.describe(entry.path, entry.text);
    const owner = format.packagePath.exec(entry.path)?.[1] ?? name;
    if (
      !format.adoptedPath?.test(entry.path) ||
      owner !== name ||
      posix.extname(defaultPath) !== posix.extname(entry.path)
    )
      throw refusal(
        `the path ${JSON.stringify(entry.path)} is unusual; add that package to a new tree instead`,
      );
    this.packages.set(`${entry.index} ${entry.path}`, { ...entry, contents, isPlaced: true });
  }

  /** The gate for `Release` and `repomd.xml`. It keeps the bytes of the text that it returns, for their verification. */
  async #readIndex(
    path: string,
    signature: { readonly inline?: string; readonly detached: string },
  ): Promise<string> {
    const inline =
      signature.inline !== undefined && existsSync(this.#at(signature.inline))
        ? signature.inline
        : undefined;
    const bytes = await readFile(this.#at(inline ?? path));
    if (inline !== undefined && !isOneSignedMessage(bytes.toString()))
      throw refusal(
        `${inline} is not exactly one signed message; export and sign the archive again`,
      );
    const text = inline === undefined ? bytes.toString() : unverifiedText(bytes.toString());
    const signatureFile = this.#at(signature.detached);
    if (inline !== undefined) this.signatures.set(path, { bytes, text });
    else if (existsSync(signatureFile)) this.signatures.set(path, { bytes, text, signatureFile });
    return text;
  }

  async readSuites(): Promise<void> {
    const entries = await unlessAbsent(this.#at("dists"), (path) =>
      readdir(path, { withFileTypes: true }),
    );
    for (const entry of entries ?? []) {
      const path = `dists/${entry.name}`;
      if (entry.isSymbolicLink())
        this.aliases.set(entry.name, basename(await readlink(this.#at(path))));
      else if (entry.isDirectory()) await this.#readSuite(entry.name);
    }
    for (const [alias, suite] of this.aliases)
      if (!isAptName(alias) || !this.suites.has(suite))
        throw refusal(`the link dists/${alias} leads to no suite beside it`);
    const uneven = this.#shared.findUneven();
    if (uneven !== undefined)
      throw refusal(`${uneven}; first give all architectures the same version`);
  }

  async #readSuite(name: string): Promise<void> {
    const [release = "", inline = "", detached = ""] = ["Release", "InRelease", "Release.gpg"].map(
      (one) => `dists/${name}/${one}`,
    );
    if (![inline, release].map(this.#at).some(existsSync))
      throw refusal(
        `dists/${name} has no Release; a suite whose name has a slash is not supported`,
      );
    const text = await this.#readIndex(release, { inline, detached });
    const suite = parseRelease(text);
    const names = [name, ...suite.components, ...suite.architectures];
    if (
      !names.every(isAptName) ||
      !["Suite", "Codename"].some((key) => suite.fields.get(key) === name)
    )
      throw refusal(
        `${release} must have ${name} as its Suite or Codename, and only letters, digits and . _ + - in these names: ${JSON.stringify(names.join(" ").slice(0, 300))}`,
      );
    this.suites.set(name, { ...suite, files: new Map(), version: 2 });
    if (/^Valid-Until:/im.test(text))
      this.#warn(
        `note: ${name} loses its Valid-Until; the writers can keep one current, with the option --days of their signing rule`,
      );
    if (/^ .*(Contents-|\/i18n\/|\/dep11\/)/m.test(text))
      this.#warn(`note: ${name} loses its Contents files, translations and AppStream data`);
    const tables = Array.from(
      text.matchAll(listedIndex),
      ([, component, table]) => `${component} ${table}`,
    );
    for (const [component = "", table = ""] of [...new Set(tables)].map((one) => one.split(" ")))
      await this.#readTable(aptPlace({ suite: name, component }), table, text);
  }

  async #readTable(place: AptPlace, table: string, release: string): Promise<void> {
    const path = `dists/${place.suite}/${place.component}/${table}`;
    const file = await this.#findVariant(path, (suffix) =>
      hashesIn(release, `${place.component}/${table}${suffix}`),
    );
    this.indices.add(`${path}.gz`);
    const component = `dists/${place.suite}/${place.component}`;
    if (table.endsWith("Packages")) this.#shared.note(component, table, []);
    for (const stanza of (await readIndex([file]))
      .split(/\n{2,}/)
      .filter((one) => one.trim() !== ""))
      try {
        const control = parseControl(stanza);
        if (table.endsWith("Sources")) await this.#readSource(control, place);
        else {
          await this.#readBinary(control, place);
          this.#shared.note(component, table, [control]);
        }
      } catch (error) {
        if (!hasCode(error, "BAD_PACKAGE")) throw error;
        throw refusal(
          `the entry ${JSON.stringify(stanza.trim().split("\n", 1)[0])} of ${path} is invalid: ${messageOf(error)}`,
        );
      }
  }

  /** Tools leave variants behind that they no longer write. */
  async #findVariant(
    path: string,
    hashesOf: (suffix: string) => readonly string[],
  ): Promise<string> {
    for (const suffix of compressionSuffixes.filter((one) => existsSync(this.#at(path + one)))) {
      const content = await this.#content(path + suffix);
      if (await hasListedHash(content, hashesOf(suffix))) return content.file;
    }
    throw refusal(
      `the directory has no ${path} with the hash that its Release lists; export and sign the archive again`,
    );
  }

  async #readBinary(control: Control, place: AptPlace): Promise<void> {
    const path = posix.normalize(control.get("filename")?.value ?? "");
    const hashes = ["sha512", "sha256", "sha1", "md5sum"].map((key) => control.get(key)?.value);
    const content = await this.#listed(path, hashes);
    const { size, digest } = content.leaf;
    const { index, text } = binaryEntry(control, { name: path, size, digest }, place);
    this.#add(aptFormat, { index, path, text: relocateStanza(text, path) }, [content]);
  }

  async #readSource(control: Control, place: AptPlace): Promise<void> {
    const lists = ["files", "checksums-sha256", "checksums-sha512"]
      .map((key) => control.get(key)?.value)
      .join("\n");
    const path = posix.join(
      control.get("directory")?.value ?? "",
      / (\S+\.dsc)$/m.exec(lists)?.[1] ?? "",
    );
    const content = await this.#listed(path, hashesIn(lists, posix.basename(path)));
    const overrides = new Map(
      [...control].filter(([key]) => key === "section" || key === "priority"),
    );
    const found = await inspectDsc(
      { ...content.leaf, file: content.file, name: path },
      place,
      overrides,
    );
    const entry = { index: found.index, path, text: relocateStanza(found.text, path) };
    const contents: Candidate["contents"][number][] = [content];
    for (const one of aptFormat.describe(path, entry.text).files.slice(1))
      contents.push(await readCompanion(this.#at(one.path), one.digest));
    this.#add(aptFormat, entry, contents);
  }

  /** Returns the lists that are kept. */
  async readRepodata(): Promise<readonly string[] | undefined> {
    const path = "repodata/repomd.xml";
    if (!existsSync(this.#at(path))) return undefined;
    const repomd = await this.#readIndex(path, { detached: `${path}.asc` });
    const [, list = ""] = repomd.split('<data type="primary">');
    const [primary] = locationsIn(list);
    if (primary === undefined)
      throw refusal(`${path} names no primary list in the way of createrepo_c`);
    const { file } = await this.#listed(primary, [checksumIn(list)]);
    for (const entry of (await readIndex([file])).split("<package ").slice(1))
      await this.#readRpm(entry);
    for (const name of await readdir(this.#at("repodata")))
      if (await isClientFile(name, this.#at(`repodata/${name}`)))
        this.files.set(`repodata/${name}`, await this.#content(`repodata/${name}`));
    const further = furtherLists(repomd);
    for (const data of further)
      for (const one of locationsIn(data))
        this.files.set(one, await this.#listed(one, [checksumIn(data)]));
    return further;
  }

  async #readRpm(entry: string): Promise<void> {
    const [path = ""] = locationsIn(entry).map(posix.normalize);
    if (/<location [^>]*xml:base=/.test(entry))
      throw refusal(
        `${JSON.stringify(path)} has an xml:base; run createrepo_c without a base URL, on a directory that has the packages`,
      );
    const content = await this.#listed(path, [checksumIn(entry)]);
    const found = await inspectPackage(
      { ...content.leaf, file: content.file, name: path },
      aptPlace({}),
    );
    if (found === undefined) throw refusal(`${JSON.stringify(path)} is no package`);
    this.#add(rpmFormat, { index: found.index, path, text: relocateRpm(found.text, path) }, [
      content,
    ]);
  }

  async readClientFiles(): Promise<void> {
    const used = new Set([
      "dists",
      "repodata",
      "conf",
      "db",
      ...[...this.#contents.keys()].map((path) => path.split("/")[0]),
      "pool",
    ]);
    const others: string[] = [];
    for (const entry of await readdir(this.#root, { withFileTypes: true }))
      if (await isClientFile(entry.name, this.#at(entry.name)))
        this.files.set(entry.name, await this.#content(entry.name));
      else if (!used.has(entry.name)) others.push(JSON.stringify(entry.name));
    if (others.length > 0)
      this.#warn(
        `note: left out, since no index lists them: ${others.slice(0, 10).join(", ")}; to serve a file, use: smalti publish FILE TREE`,
      );
  }
}

/** apt refuses an `InRelease` with anything before or after the signed message. */
function isOneSignedMessage(file: string): boolean {
  const marks = Array.from(file.matchAll(/^-----(.*)-----\r?$/gm), ([, mark]) => mark);
  return (
    marks.join() === "BEGIN PGP SIGNED MESSAGE,BEGIN PGP SIGNATURE,END PGP SIGNATURE" &&
    file.startsWith("-----BEGIN") &&
    file.trimEnd().endsWith("-----")
  );
}

const checksumIn = (xml: string): string | undefined => /<checksum [^>]*>(\w+)/.exec(xml)?.[1];

const locationsIn = (xml: string): readonly string[] =>
  Array.from(xml.matchAll(/<location [^>]*?href="([^"]+)"/g), ([, path = ""]) => path);

/** Reads an archive, and hashes its packages. Throws BAD_LOCAL_TREE, BAD_PACKAGE. */
export async function readArchive(directory: string, warn: Warn): Promise<AdoptedArchive> {
  const reader = new ArchiveReader(await resolveDirectory(directory), warn);
  await reader.readSuites();
  const further = await reader.readRepodata();
  if (reader.suites.size === 0 && further === undefined)
    throw refusal(
      `${JSON.stringify(directory)} has neither dists/SUITE/Release nor repodata/repomd.xml`,
    );
  await reader.readClientFiles();
  const { suites, indices, aliases, files, signatures } = reader;
  return {
    suites,
    indices,
    aliases,
    files,
    signatures,
    packages: [...reader.packages.values()],
    furtherLists: further,
  };
}
