/** Parses lines of an object id and a reference name, as in `info/refs` (gitrepository-layout). */
export function parseReferences(text: string, separator: string): ReadonlyMap<string, string> {
  const rows = text.split("\n").flatMap((line) => {
    const index = line.indexOf(separator);
    return index < 0 ? [] : [[line.slice(index + 1), line.slice(0, index)] as const];
  });
  return new Map(rows);
}

/** Parses `packed-refs`: lines `ID NAME`, each optionally followed by `^ID`. */
function parsePackedRefs(text: string): ReadonlyMap<string, string> {
  const references = new Map<string, string>();
  let last = "";
  for (const line of text.split("\n")) {
    if (line.startsWith("#") || line === "") continue;
    if (line.startsWith("^")) {
      references.set(`${last}^{}`, line.slice(1));
      continue;
    }
    const space = line.indexOf(" ");
    last = line.slice(space + 1);
    references.set(last, line.slice(0, space));
  }
  return references;
}

const packedLines = (references: ReadonlyMap<string, string>): readonly string[] =>
  Array.from(references, ([name, id]) => (name.endsWith("^{}") ? `^${id}\n` : `${id} ${name}\n`));

/** Returns the file `packed-refs` with the references of the file `info/refs`. */
export const toPackedRefs = (list: string): string =>
  `# pack-refs with: peeled fully-peeled sorted \n${packedLines(parseReferences(list, "\t")).join("")}`;

/** Parses a published list, unless it has anything else that git may read differently, such as a repeated name. */
export function parseExactly(path: string, text: string): ReadonlyMap<string, string> | undefined {
  const isPacked = path === "packed-refs";
  const references = isPacked ? parsePackedRefs(text) : parseReferences(text, "\t");
  const lines = isPacked
    ? packedLines(references)
    : Array.from(references, ([name, id]) => `${id}\t${name}\n`);
  const header = /^# pack-refs with:( peeled)?( fully-peeled)?( sorted)? ?\n/;
  return lines.join("") === (isPacked ? text.replace(header, "") : text) ? references : undefined;
}
