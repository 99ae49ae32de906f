// Reads and changes the stanzas that `stanzaOf` has written. Their last fields name the files.

import { posix } from "node:path";
import { fileVersion } from "./deb-control.ts";
import type { PackageFacts } from "./package-format.ts";

/** The rest of the line that begins at an offset. */
const lineAt = (text: string, start: number): string =>
  text.slice(start, text.indexOf("\n", start));

function lastField(text: string, name: string): string | undefined {
  const start = text.lastIndexOf(`\n${name}: `);
  return start < 0 ? undefined : lineAt(text, start + name.length + 3);
}

/** The name of the package. */
export const stanzaName = (text: string): string => lineAt(text, "Package: ".length);

function filesOf(text: string): PackageFacts["files"] {
  const path = lastField(text, "Filename");
  if (path !== undefined) return [{ path, digest: lastField(text, "SHA256") }];
  const directory = lastField(text, "Directory");
  const lines = text.slice(text.lastIndexOf("\nChecksums-Sha256:")).matchAll(/^ (\w+) \d+ (.+)/gm);
  return Array.from(lines, ([, digest, name]) => ({ path: `${directory}/${name}`, digest }));
}

/** The path of the `.deb` or `.dsc`. */
export const stanzaPath = (text: string): string =>
  lastField(text, "Filename") ?? filesOf(text)[0]?.path ?? "";

const fieldPatterns = {
  version: /\nversion:[ \t]*(\S*)/i,
  architecture: /\narchitecture:[ \t]*(\S*)/i,
  summary: /\ndescription:[ \t]*(.{0,300})/i,
};

/** Implements `PackageFormat.describe`. */
export function describeStanza(path: string, text: string): PackageFacts {
  const field = (key: keyof typeof fieldPatterns): string =>
    fieldPatterns[key].exec(text)?.[1] ?? "";
  const [name, version, kind] = [stanzaName(text), field("version"), posix.extname(path)];
  const architecture = kind === ".dsc" ? "source" : field("architecture");
  const suffix = kind === ".dsc" ? kind : `_${architecture}${kind}`;
  return {
    name,
    version,
    architecture,
    summary: field("summary"),
    timeMs: undefined,
    defaultPath: `pool/${name}/${name}_${fileVersion(version)}${suffix}`,
    files: filesOf(text),
    marks: [],
    isAdded: false,
  };
}

/** Returns a stanza whose package is at another path. The other files of a source package move with it. */
export function relocateStanza(text: string, path: string): string {
  if (!path.endsWith(".dsc")) return text.replace(/(?<=\nFilename: ).*/, () => path);
  const old = ` ${posix.basename(stanzaPath(text))}\n`;
  const start = text.lastIndexOf("\nDirectory: ");
  const files = text
    .slice(text.indexOf("\n", start + 1))
    .replaceAll(old, () => ` ${posix.basename(path)}\n`);
  return `${text.slice(0, start)}\nDirectory: ${posix.dirname(path)}${files}`;
}
