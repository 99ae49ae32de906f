import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { run } from "../command.ts";
import type { Expected } from "../http/web.ts";
import { hashes, isSize, pathIn, sumOf } from "./apt-release.ts";
import { fieldOf, linesOf, type Stanza, stanzasOf } from "./deb822.ts";

/** Largest index in bytes, compressed or not. */
export const indexBytesMax = 1024 * 1024 * 1024;

/** Forms of an index, the cheapest to read first. */
export const forms = ["", ".gz", ".xz", ".zst", ".bz2", ".lzma"] as const;

/** Returns the text of an index from the form that is cheapest to read. */
export async function textOf(files: readonly string[]): Promise<string> {
  const formOf = (name: string): number =>
    forms.findIndex((one) => one !== "" && name.endsWith(one));
  const [file = ""] = files.toSorted((a, b) => formOf(a) - formOf(b));
  return (await plain(file, await readFile(file))).toString();
}

async function plain(name: string, bytes: Buffer): Promise<Buffer> {
  if (name.endsWith(".gz")) return promisify(gunzip)(bytes, { maxOutputLength: indexBytesMax });
  if (name.endsWith(".xz")) return run("xz", ["-dc"], { input: bytes });
  if (name.endsWith(".lzma")) return run("xz", ["--format=lzma", "-dc"], { input: bytes });
  if (name.endsWith(".bz2")) return run("bzip2", ["-dc"], { input: bytes });
  return name.endsWith(".zst") ? run("zstd", ["-dc"], { input: bytes }) : bytes;
}

/** A file of a package. */
export interface Named {
  /** Path below the archive's root. */
  readonly path: string;
  /** The path as the index spells it, which is how apt requests the file. */
  readonly spelled: string;
  /** Empty without a hash that can be checked. */
  readonly expected: Expected;
}

/** Yields the files that an index of binary or source packages names. */
export function* filesIn(kind: "Packages" | "Sources", text: string): Generator<Named> {
  for (const about of stanzasOf(text)) {
    if (kind === "Sources") yield* sourceFilesOf(about);
    else yield packageOf(about);
  }
}

function packageOf(about: Stanza): Named {
  const spelled = fieldOf(about, "Filename") ?? "";
  const size = fieldOf(about, "Size") ?? "";
  const known = hashes.flatMap(({ field, name, digits }) => {
    const hash = fieldOf(about, field) ?? "";
    return hash.length === digits && /^[0-9a-f]+$/i.test(hash) ? [[name, hash]] : [];
  });
  if (known.length === 0) return { path: pathIn(spelled), spelled, expected: {} };
  const expected = {
    ...Object.fromEntries(known),
    ...(isSize(size) ? { size: Number(size) } : {}),
  };
  return { path: pathIn(spelled), spelled, expected };
}

function sourceFilesOf(about: Stanza): readonly Named[] {
  const directory = fieldOf(about, "Directory") ?? "";
  const sums = new Map<string, Expected>();
  // The field `Files` has MD5 sums. It tells which files no other field names.
  for (const line of linesOf(about, "Files")) sums.set(line.split(/\s+/)[2] ?? "", {});
  for (const { name: algorithm, digits } of hashes)
    for (const line of linesOf(about, `Checksums-${algorithm}`)) {
      const sum = sumOf(line, digits);
      if (sum === undefined) continue;
      const { name, size, hash } = sum;
      sums.set(name, { ...sums.get(name), size, [algorithm]: hash });
    }
  return [...sums].map(([name, expected]) => {
    const spelled = `${directory}/${name}`;
    return { path: pathIn(spelled), spelled, expected };
  });
}
