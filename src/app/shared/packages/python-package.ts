// Reads wheels and source distributions, by the PyPA's specifications of both and of core metadata.

import { deflateRawSync } from "node:zlib";
import { sha256 } from "../../../core/crypto/index.ts";
import type { ProjectFile } from "../import/index.ts";
import { canonicalVersion, normaliseName, versionOf } from "../import/index.ts";
import { readTarball, readZip } from "./archives.ts";
import { demand, type InspectedPackage, type PackageFile, validField } from "./package-format.ts";

const wheelName = /^[\w.]+-[\w.!+]+(-\d[\w.]*)?(-[\w.]+){3}\.whl$/;

const specifier = /^(~=|===?|!=|[<>]=?) ?[\w.*+!-]+$/;

/** A file of a project. */
export type PythonEntry = ProjectFile & { readonly isAdded?: true | undefined };

/** Installers ignore an invalid requirement in a package, but some fail on one in an index. */
function respellRequirement(text: string | undefined): string | undefined {
  const parts = text?.split(",").map((one) => one.trim().replace(/\s+/g, " "));
  const isValid =
    parts !== undefined &&
    parts.length <= 64 &&
    parts.every((one) => one.length < 64 && specifier.test(one));
  return isValid ? parts.join(", ") : undefined;
}

/** Returns a field of core metadata. Throws BAD_PACKAGE if it is there twice. */
export function fieldOf(metadata: Buffer, name: string): string | undefined {
  const ends = ["\n\n", "\n\r\n"].map((end) => metadata.indexOf(end)).filter((end) => end >= 0);
  const head = metadata.toString("utf8", 0, Math.min(metadata.length, ...ends));
  const lines = head.match(new RegExp(`(?<![^\\n])${name}:[^]*?(?=\\n(?![ \\t])|$)`, "gi")) ?? [];
  demand(lines.length <= 1, `its metadata repeats the field ${name}`);
  // A slice would keep the whole text in memory.
  return Buffer.from(lines[0]?.slice(name.length + 1).trim() ?? "").toString() || undefined;
}

/** The text of an index entry. The page derives the URL from the name. */
export function pythonEntry(file: Partial<PythonEntry>): string {
  const {
    filename,
    hashes = {},
    requiresPython,
    yanked,
    metadata,
    size,
    uploadTime,
    provenance,
    isAdded,
  } = file;
  const sorted = Object.fromEntries(Object.entries(hashes).sort());
  return JSON.stringify({
    filename,
    hashes: sorted,
    requiresPython,
    yanked,
    metadata,
    size,
    uploadTime,
    provenance,
    isAdded,
  });
}

/** Returns the path of a Python package, and its entry; `undefined` for an archive without `PKG-INFO`. */
export async function inspectPython(file: PackageFile): Promise<InspectedPackage | undefined> {
  const isWheel = file.name.endsWith(".whl");
  const wanted = isWheel ? /^[^/]+\.dist-info\/METADATA$/ : /^(\.\/)?(?!\.\/)[^/]+\/PKG-INFO$/;
  const read = file.name.endsWith(".tar.gz") ? readTarball : readZip;
  const { names, content: metadata } = await read(file, wanted);
  if (metadata === undefined && !isWheel) return undefined;
  demand(metadata !== undefined, "it has no METADATA");
  const filename = validField("file name", file.name, isWheel ? wheelName : /^[\w.!+-]+$/);
  const name = normaliseName(
    validField("name", fieldOf(metadata, "name"), /^[a-z0-9]([\w.-]*[a-z0-9])?$/i),
  );
  const version = validField("version", fieldOf(metadata, "version"), /^v?\d[\w.!+-]*$/);
  const isNamed =
    normaliseName(filename).startsWith(`${name}-`) &&
    canonicalVersion(versionOf(filename, name)) === canonicalVersion(version);
  demand(isNamed, `its file name must name ${name} ${version}, as its metadata does`);
  const isDescription = (path: string): boolean =>
    /^[^/]+\.dist-info\/WHEEL$/.test(path) && normaliseName(path).startsWith(`${name}-`);
  const text = pythonEntry({
    filename,
    hashes: { sha256: file.digest },
    requiresPython: respellRequirement(fieldOf(metadata, "requires-python")),
    metadata: isWheel ? { sha256: sha256(metadata) } : undefined,
    size: file.size,
    isAdded: true,
  });
  return {
    path: `files/${name}/${filename}`,
    index: `simple/${name}/index.json`,
    text,
    ...(isWheel && { metadata: Buffer.from(deflateRawSync(metadata)) }),
    ...(isWheel && !names.some(isDescription) && { flaw: "it has no .dist-info/WHEEL" }),
  };
}
