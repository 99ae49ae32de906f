// Reads a Debian package: deb(5), and Debian Policy §5 and §7.1.

import { isUtf8 } from "node:buffer";
import { type FileHandle, open } from "node:fs/promises";
import { readControlArchive, readRange } from "./archives.ts";
import {
  type AptPlace,
  demand,
  type InspectedPackage,
  type PackageFile,
  validField,
} from "./package-format.ts";

const arHeaderBytes = 60;
const arMembersMax = 16;
/** apt fails on the whole index if one entry outgrows its buffer of a mebibyte. */
const stanzaBytesMax = 512 * 1024;
/** The fields that describe the file, or its installation. */
const reservedField = /^(filename|size|md5sum|sha\d+|description-md5|status|config-version)$/;
/** Further fields that apt interprets. One that it cannot parse makes the whole index unusable. */
const simpleField =
  /^(package|version|architecture|source|section|priority|multi-arch|essential|installed-size)$/;
const relationField =
  /^((pre-)?depends|recommends|suggests|enhances|breaks|conflicts|replaces|provides)$/;
const relation = /^[a-z0-9][\w+.-]*(:[a-z0-9-]+)?\s*(\(\s*(<[<=]?|>[>=]?|=)\s*[\w.+:~-]+\s*\))?$/i;

type Member = Parameters<typeof readControlArchive>[1];

async function listMembers(file: FileHandle, fileSize: number): Promise<readonly Member[]> {
  demand((await readRange(file, 0, 8)).toString() === "!<arch>\n", "it is no ar archive");
  const members: Member[] = [];
  for (let offset = 8; offset < fileSize; ) {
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
    demand(bytes !== undefined && isUtf8(bytes), "it has no control file in UTF-8");
    demand(bytes.length <= stanzaBytesMax, "its control file is longer than 512 KiB");
    return bytes.toString().trimEnd();
  } finally {
    await handle.close();
  }
}

function checkValue(name: string, text: string): void {
  demand(
    !(relationField.test(name) || simpleField.test(name)) || !/[^\t\n -~]/.test(text),
    `its field ${name} is not ASCII`,
  );
  demand(!simpleField.test(name) || text.length <= 1024, `its field ${name} is too long`);
  const value = text.slice(name.length + 1).trim();
  if (relationField.test(name) && value !== "")
    for (const one of value.split(name === "provides" ? "," : /[,|]/))
      validField(`field ${name}`, one.trim(), relation);
}

/** Returns the text of each field by its name in lower case. No field can end the entry, or stand in for another. */
function parseControl(control: string): ReadonlyMap<string, string> {
  demand(
    !/(?![\t\n\u0080-\u009f])\p{Cc}/u.test(control),
    "its control file has a control character",
  );
  demand(
    control.split("\n").every((line) => /[^ \t]/.test(line)),
    "its control file has an empty line",
  );
  const fields = new Map<string, string>();
  for (const text of control.split(/\n(?![ \t])/)) {
    const name = /^[a-z0-9][!-9;-~]{0,99}(?=:)/i.exec(text)?.[0].toLowerCase();
    demand(name !== undefined, "its control file has a line that is no field");
    demand(!fields.has(name), `its control file repeats the field ${name}`);
    demand(
      !reservedField.test(name),
      `its control file has the field ${name}, which only an index may have`,
    );
    checkValue(name, text);
    fields.set(name, text);
  }
  return fields;
}

/** Returns the path of a Debian package, and its entry in `Packages`. */
export async function inspectDeb(
  file: PackageFile,
  { suite, component }: AptPlace,
): Promise<InspectedPackage> {
  const fields = parseControl(await readControl(file));
  const field = (name: string, pattern: RegExp): string =>
    validField(
      `field ${name}`,
      fields
        .get(name)
        ?.slice(name.length + 1)
        .trim(),
      pattern,
    );
  const name = field("package", /^[a-z0-9][a-z0-9+.-]*$/);
  const version = field("version", /^(\d{1,9}:)?\d[A-Za-z0-9.+~-]*$/).replace(/^\d+:/, "");
  const architecture = field("architecture", /^[a-z0-9][a-z0-9-]{0,31}$/);
  const path = `pool/${name}/${name}_${version}_${architecture}.deb`;
  const rest = [...fields].flatMap(([key, text]) => (key === "package" ? [] : text));
  const lines = [
    `Package: ${name}`,
    ...rest,
    `Filename: ${path}`,
    `Size: ${file.size}`,
    `SHA256: ${file.digest}`,
  ];
  return {
    path,
    index: `dists/${suite}/${component}/binary-${architecture}/Packages.gz`,
    text: `${lines.join("\n")}\n\n`,
  };
}
