// Reads a control file as dpkg does (deb-control(5), Debian Policy §5 and §7.1), and respells it so that apt can parse it.
// One field that apt cannot parse makes the whole index unusable.

import { demand, validField } from "./package-format.ts";

/** The fields of a stanza, by their names in lower case. Continuation lines are part of a value. */
export type Control = ReadonlyMap<string, { readonly name: string; readonly value: string }>;

/** apt fails on the whole index if one entry outgrows its buffer of a mebibyte. */
export const stanzaBytesMax: number = 512 * 1024;
/** dpkg refuses these in a package. */
const statusField = /^(status|config-version|triggers-(pending|awaited))$/;
/** The fields that describe the file. Only an index can know them. */
const archiveField = /^(filename|msdos-filename|size|md5sum|sha\d+|description-md5)$/;
const simpleField = /^(package|version|architecture|source|section|priority|installed-size)$/;
const relationField =
  /^((pre-)?depends|recommend(s|ed)|suggests|optional|enhances|breaks|conflicts|replaces|provides|build-(depends|conflicts)(-arch|-indep)?)$/;
const relation =
  /^([a-z0-9][\w+.-]*(?::[a-z0-9-]+)?)\s*(?:\(\s*(<[<=]?|>[>=]?|=)?\s*([\w.+:~-]+)\s*\))?$/i;
/** apt warns all its users of any other value. */
const knownValues: Readonly<Record<string, RegExp>> = {
  "multi-arch": /^(no|same|foreign|allowed)$/,
  essential: /^(yes|no)$/,
  protected: /^(yes|no)$/,
  important: /^(yes|no)$/,
  "phased-update-percentage": /^(\d\d?|100)$/,
};

/** Parses one stanza. No field can end it, or stand in for another. Throws BAD_PACKAGE. */
export function parseControl(text: string): Control {
  demand(text.length <= stanzaBytesMax, "its control file is longer than 512 KiB");
  const lines = text
    .replace(/(?![\t\n])[^ -~\u00a0-\uffff]/g, " ")
    .split("\n")
    .map((line) => line.trimEnd());
  const body = lines.join("\n").replace(/^\n+/, "").trimEnd();
  demand(!body.includes("\n\n"), "its control file has an empty line");
  const fields = new Map<string, { readonly name: string; readonly value: string }>();
  for (const field of body.split(/\n(?![ \t])/)) {
    const [head, name = ""] = /^((?![#-])[!-9;-~]{1,100})[ \t]*:[ \t]*/.exec(field) ?? [];
    demand(head !== undefined, "its control file has a line that is no field");
    const key = name.toLowerCase();
    demand(!fields.has(key), `its control file repeats the field ${key}`);
    fields.set(key, { name, value: field.slice(head.length) });
  }
  return fields;
}

/** Returns a field that matches a pattern. Throws BAD_PACKAGE. */
export const controlField = (control: Control, key: string, pattern: RegExp): string =>
  validField(`field ${key}`, control.get(key)?.value.trim(), pattern);

/** Returns `[]` for what apt would ignore with a warning. */
function respellRelation(key: string, text: string): readonly string[] {
  const [, name = "", operator = "=", version] =
    relation.exec(validField(`field ${key}`, text.trim().replace(/\s+/g, " "), relation)) ?? [];
  if (version === undefined) return [name.toLowerCase()];
  if (key === "provides" && operator !== "=") return [];
  return [
    `${name.toLowerCase()} (${/^[<>]$/.test(operator) ? `${operator}=` : operator} ${version})`,
  ];
}

function respellRelations(key: string, value: string): string {
  // Those of a source package have further syntax, and apt parses them only for that package.
  if (key.startsWith("build-")) return value.trim().replace(/\s+/g, " ");
  const groups = value.split(",").filter((group) => group.trim() !== "");
  return groups
    .map((group) => (key === "provides" ? [group] : group.split("|")))
    .map((group) => group.flatMap((one) => respellRelation(key, one)).join(" | "))
    .filter((group) => group !== "")
    .join(", ");
}

/** Returns the value of a field in an index; an empty one leaves the field out. */
function respell(key: string, value: string): string {
  demand(!statusField.test(key), `its control file has the field ${key}, which dpkg refuses`);
  if (archiveField.test(key)) return "";
  if (Object.hasOwn(knownValues, key))
    return knownValues[key]?.exec(value.trim().toLowerCase())?.[0] ?? "";
  if (relationField.test(key)) {
    demand(!/[^\t\n -~]/.test(value), `its field ${key} is not ASCII`);
    return respellRelations(key, value);
  }
  if (!simpleField.test(key)) return value;
  demand(value.length <= 1024, `its field ${key} is too long`);
  return value.trim().replace(/\s+/g, " ");
}

/** Returns a stanza of an index: the field `Package`, the others but those that `omits` matches, and `last`. */
export function stanzaOf(
  name: string,
  control: Control,
  { omits, last }: { readonly omits: RegExp; readonly last: readonly string[] },
): string {
  const isForAll = control.get("architecture")?.value.trim() === "all";
  const lines = [...control].flatMap(([key, field]) => {
    const value = omits.test(key) ? "" : respell(key, field.value);
    // apt warns all its users of this contradiction.
    if (isForAll && key === "multi-arch" && value === "same") return [];
    return value === "" ? [] : `${field.name}:${value.startsWith("\n") ? "" : " "}${value}`;
  });
  const text = `${[`Package: ${name}`, ...lines, ...last].join("\n")}\n\n`;
  demand(Buffer.byteLength(text) <= 1.5 * stanzaBytesMax, "its control file is too long");
  return text;
}

/** dpkg reads a name in lower case. */
export const debianName = (control: Control, key: string): string =>
  controlField(control, key, /^[a-z0-9][\w+.-]*$/i).toLowerCase();

/** Returns the version as file names have it, without its epoch. */
export const fileVersion = (version: string): string =>
  version.replace(/^\d+:/, "").replaceAll(":", "+");

/** Versions as dpkg takes them: a colon needs an epoch. */
export const versionPattern: RegExp = /^(\d{1,9}:\d[A-Za-z0-9.+~:-]*|\d[A-Za-z0-9.+~-]*)(?<!-)$/;
