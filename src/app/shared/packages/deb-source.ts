// Reads a Debian source package: dsc(5).

import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { unverifiedText } from "../import/index.ts";
import {
  type Control,
  controlField,
  debianName,
  fileVersion,
  parseControl,
  stanzaBytesMax,
  stanzaOf,
  versionPattern,
} from "./deb-control.ts";
import {
  type AptPlace,
  decodeLeniently,
  demand,
  type IndexEntry,
  type PackageFile,
} from "./package-format.ts";

const filesMax = 256;

/** Returns the lines of a list of checksums, without that of a `.dsc`. */
function checksums(control: Control, key: string, digits: number): readonly string[] {
  const lines = (control.get(key)?.value.split("\n") ?? []).map((line) =>
    line.trim().replace(/\s+/g, " "),
  );
  const pattern = new RegExp(`^[0-9a-f]{${digits}} \\d{1,15} \\w[\\w.+~-]{0,200}$`);
  const own = lines.filter((line) => line !== "" && !line.endsWith(".dsc"));
  demand(
    own.length <= filesMax && own.every((line) => pattern.test(line)),
    `its field ${key} is invalid`,
  );
  return own;
}

const namesIn = (lines: readonly string[]): readonly string[] =>
  lines.map((line) => line.split(" ")[2] ?? "").sort();

/** Returns the path of a `.dsc`, and its entry in `Sources`. Throws BAD_PACKAGE. */
function sourceEntry(
  dsc: Pick<PackageFile, "digest"> & { readonly bytes: Buffer; readonly overrides?: Control },
  { suite, component }: AptPlace,
): IndexEntry {
  const { bytes, digest, overrides = [] } = dsc;
  const control = new Map([...parseControl(unverifiedText(decodeLeniently(bytes))), ...overrides]);
  const name = debianName(control, "source");
  const file = `${name}_${fileVersion(controlField(control, "version", versionPattern))}.dsc`;
  const [sha256, md5] = [
    checksums(control, "checksums-sha256", 64),
    checksums(control, "files", 32),
  ];
  const names = namesIn(sha256);
  demand(
    names.length > 0 && String([...new Set(names)]) === String(namesIn(md5)),
    "it does not give the SHA-256 and the MD5 of each file once",
  );
  demand(
    names.every((one) => one.startsWith(`${name}_`) && /\.(tar\.\w+(\.asc)?|diff\.gz)$/.test(one)),
    `it names a file that is no tarball or diff of ${name}`,
  );
  const last = [
    `Directory: pool/${name}`,
    "Files:",
    ...[`${createHash("md5").update(bytes).digest("hex")} ${bytes.length} ${file}`, ...md5].map(
      indent,
    ),
    "Checksums-Sha256:",
    ...[`${digest} ${bytes.length} ${file}`, ...sha256].map(indent),
  ];
  const omits = /^(package|source|directory|files|checksums-.*)$/;
  return {
    path: `pool/${name}/${file}`,
    index: `dists/${suite}/${component}/source/Sources.gz`,
    text: stanzaOf(name, control, { omits, last }),
  };
}

const indent = (line: string): string => ` ${line}`;

/** Reads a `.dsc`. `overrides` are fields that an archive has added. */
export async function inspectDsc(
  { file, size, digest }: PackageFile,
  place: AptPlace,
  overrides: Control = new Map(),
): Promise<IndexEntry> {
  demand(size <= stanzaBytesMax, "it is longer than 512 KiB");
  return sourceEntry({ bytes: await readFile(file), digest, overrides }, place);
}
