/** Parses lines of an object and a name, as in `info/refs` (gitrepository-layout). */
export function namesIn(text: string, separator: string): ReadonlyMap<string, string> {
  const rows = text.split("\n").flatMap((line) => {
    const at = line.indexOf(separator);
    return at < 0 ? [] : [[line.slice(at + 1), line.slice(0, at)] as const];
  });
  return new Map(rows);
}

/** Parses `packed-refs`: lines `ID NAME`, each optionally followed by `^ID`. */
export function packed(text: string): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  let last = "";
  for (const line of text.split("\n")) {
    if (line.startsWith("#") || line === "") continue;
    if (line.startsWith("^")) {
      found.set(`${last}^{}`, line.slice(1));
      continue;
    }
    const space = line.indexOf(" ");
    last = line.slice(space + 1);
    found.set(last, line.slice(0, space));
  }
  return found;
}
