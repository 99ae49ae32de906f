import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { run } from "../command.ts";
import type { ExpectedContent } from "../http/archive-client.ts";
import { hashFields, isSize, normalisePath, parseSumLine } from "./apt-release.ts";
import { fieldOf, linesOf, type Stanza } from "./deb822.ts";

/** Largest index in bytes, compressed or not. */
export const indexBytesMax = 1024 * 1024 * 1024;

/** Compression suffixes of an index, the cheapest to read first. */
export const compressionSuffixes = ["", ".gz", ".xz", ".zst", ".bz2", ".lzma"] as const;

/** Returns the text of an index, from the variant that is cheapest to decompress. */
export async function readIndex(files: readonly string[]): Promise<string> {
  const costOf = (name: string): number =>
    compressionSuffixes.findIndex((suffix) => suffix !== "" && name.endsWith(suffix));
  const [file = ""] = files.toSorted((a, b) => costOf(a) - costOf(b));
  return (await decompress(file, await readFile(file))).toString();
}

async function decompress(name: string, bytes: Buffer): Promise<Buffer> {
  if (name.endsWith(".gz")) return promisify(gunzip)(bytes, { maxOutputLength: indexBytesMax });
  if (name.endsWith(".xz")) return run("xz", ["-dc"], { input: bytes });
  if (name.endsWith(".lzma")) return run("xz", ["--format=lzma", "-dc"], { input: bytes });
  if (name.endsWith(".bz2")) return run("bzip2", ["-dc"], { input: bytes });
  return name.endsWith(".zst") ? run("zstd", ["-dc"], { input: bytes }) : bytes;
}

/** A file of a package. */
export interface PackageFile {
  /** Path below the archive's root. */
  readonly path: string;
  /** The path as the index spells it, which is how apt requests the file. */
  readonly spelled: string;
  /** Empty if the index has no hash that can be checked. */
  readonly expected: ExpectedContent;
}

/** Returns the files that an entry of an index of binary or source packages names. */
export const packageFilesOf = (
  kind: "Packages" | "Sources",
  stanza: Stanza,
): readonly PackageFile[] =>
  kind === "Sources" ? sourcePackageFiles(stanza) : [binaryPackageFile(stanza)];

function binaryPackageFile(stanza: Stanza): PackageFile {
  const spelled = fieldOf(stanza, "Filename") ?? "";
  const size = fieldOf(stanza, "Size") ?? "";
  const validHashes = hashFields.flatMap(({ field, name, digits }) => {
    const hash = fieldOf(stanza, field) ?? "";
    return hash.length === digits && /^[0-9a-f]+$/i.test(hash) ? [[name, hash]] : [];
  });
  if (validHashes.length === 0) return { path: normalisePath(spelled), spelled, expected: {} };
  const expected = {
    ...Object.fromEntries(validHashes),
    ...(isSize(size) ? { size: Number(size) } : {}),
  };
  return { path: normalisePath(spelled), spelled, expected };
}

function sourcePackageFiles(stanza: Stanza): readonly PackageFile[] {
  const directory = fieldOf(stanza, "Directory") ?? "";
  const sums = new Map<string, ExpectedContent>();
  // The field `Files` has MD5 sums. It tells which files no other field names.
  for (const line of linesOf(stanza, "Files")) sums.set(line.split(/\s+/)[2] ?? "", {});
  for (const { name: algorithm, digits } of hashFields)
    for (const line of linesOf(stanza, `Checksums-${algorithm}`)) {
      const sum = parseSumLine(line, digits);
      if (sum === undefined) continue;
      const { name, size, hash } = sum;
      sums.set(name, { ...sums.get(name), size, [algorithm]: hash });
    }
  return [...sums].map(([name, expected]) => {
    const spelled = `${directory}/${name}`;
    return { path: normalisePath(spelled), spelled, expected };
  });
}
