// Reads a binary Debian package: deb(5).

import { type FileHandle, open } from "node:fs/promises";
import { readControlArchive, readRange } from "./archives.ts";
import {
  type Control,
  controlField,
  debianName,
  fileVersion,
  parseControl,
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

const arHeaderBytes = 60;
const arMembersMax = 16;

type Member = Parameters<typeof readControlArchive>[1];

async function listMembers(file: FileHandle, fileSize: number): Promise<readonly Member[]> {
  demand((await readRange(file, 0, 8)).toString() === "!<arch>\n", "it is no ar archive");
  const members: Member[] = [];
  for (let offset = 8; offset < fileSize;) {
    const head = (await readRange(file, offset, arHeaderBytes)).toString("latin1");
    demand(
      /^\d+ *`\n$/.test(head.slice(48)) && members.length < arMembersMax,
      "its ar archive is damaged",
    );
    const size = Number.parseInt(head.slice(48), 10);
    members.push({
      name: head.slice(0, 16).replace(/\/? *$/, ""),
      offset: offset + arHeaderBytes,
      size,
    });
    offset += arHeaderBytes + size + (size % 2);
    demand(offset <= fileSize, "it is cut off");
  }
  return members.filter(({ name }) => !name.startsWith("_"));
}

async function readControl({ file, size }: PackageFile): Promise<string> {
  const handle = await open(file);
  try {
    const [first, control, data] = await listMembers(handle, size);
    demand(
      first?.name === "debian-binary" &&
        control?.name.startsWith("control.tar") === true &&
        data?.name.startsWith("data.tar"),
      "it is cut off, or lacks a part",
    );
    const bytes = await readControlArchive(handle, control);
    demand(bytes !== undefined, "it has no control file");
    return decodeLeniently(bytes);
  } finally {
    await handle.close();
  }
}

/** Returns the path of a binary package, and its entry in `Packages`. Throws BAD_PACKAGE. */
export function binaryEntry(
  control: Control,
  file: Omit<PackageFile, "file">,
  { suite, component }: AptPlace,
): IndexEntry {
  const name = debianName(control, "package");
  const version = fileVersion(controlField(control, "version", versionPattern));
  const architecture = controlField(
    control,
    "architecture",
    /^(?!source$)[a-z0-9][a-z0-9-]{0,31}$/,
  );
  const kind = /\.([du]deb)$/.exec(file.name)?.[1] ?? "deb";
  const path = `pool/${name}/${name}_${version}_${architecture}.${kind}`;
  const last = [`Filename: ${path}`, `Size: ${file.size}`, `SHA256: ${file.digest}`];
  const directory = `${kind === "udeb" ? "debian-installer/" : ""}binary-${architecture}`;
  return {
    path,
    index: `dists/${suite}/${component}/${directory}/Packages.gz`,
    text: stanzaOf(name, control, { omits: /^(package|directory)$/, last }),
  };
}

/** Reads a `.deb`, `.ddeb` or `.udeb`. */
export async function inspectDeb(file: PackageFile, place: AptPlace): Promise<IndexEntry> {
  return binaryEntry(parseControl(await readControl(file)), file, place);
}
