/** A stanza of a Debian control file: its fields by their names in lower case, since case does not matter (deb822(5)). */
export type Stanza = ReadonlyMap<string, string>;

/** Returns the value of a field. Its continuation lines are joined by newlines. */
export const fieldOf = (stanza: Stanza, field: string): string | undefined =>
  stanza.get(field.toLowerCase());

/** Returns the lines of a list field. */
export const linesOf = (stanza: Stanza, field: string): readonly string[] =>
  (fieldOf(stanza, field) ?? "").split("\n").filter((line) => line !== "");

/** Returns the words of a field that lists names. */
export const wordsOf = (stanza: Stanza, field: string): readonly string[] =>
  (fieldOf(stanza, field) ?? "").split(/\s+/).filter((word) => word !== "");

/** Parses Debian control files (Debian Policy §5.1). As for apt, a line of blanks continues a field. */
export function* stanzasOf(text: string): Generator<Stanza> {
  let current = new Map<string, string>();
  let last = "";
  for (const line of splitLines(text)) {
    if (line !== "") last = addLine(current, line, last);
    else if (current.size > 0) {
      yield current;
      current = new Map();
      last = "";
    }
  }
  if (current.size > 0) yield current;
}

/**
 * Adds a line to a stanza: a new field, or a continuation of `last`. Returns the field that the next line may continue.
 */
function addLine(stanza: Map<string, string>, line: string, last: string): string {
  const isContinuation = /^[ \t]/.test(line);
  const colon = line.indexOf(":");
  if (isContinuation && last !== "") stanza.set(last, `${stanza.get(last) ?? ""}\n${line.trim()}`);
  if (isContinuation || line.startsWith("#") || colon < 1) return last;
  const field = line.slice(0, colon).toLowerCase();
  stanza.set(field, line.slice(colon + 1).trim());
  return field;
}

/** Yields lines one at a time, because an index has millions. Skips a byte order mark. */
function* splitLines(text: string): Generator<string> {
  for (let start = text.startsWith("\uFEFF") ? 1 : 0; start < text.length;) {
    const newline = text.indexOf("\n", start);
    const end = newline === -1 ? text.length : newline;
    yield text.slice(start, text[end - 1] === "\r" && end > start ? end - 1 : end);
    start = end + 1;
  }
}
