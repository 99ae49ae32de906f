import { limits, trimEndChars } from "../../../core/base/index.ts";
import { UnsignableError } from "./signature-format.ts";

/** Decodes a file as Latin-1, which preserves every byte whatever the real encoding is. Throws UNSIGNABLE. */
export function decodeLatin1(path: string, bytes: Uint8Array): string {
  if (bytes.includes(0))
    throw new UnsignableError(path, "it contains NUL bytes; save it as UTF-8 text");
  return Buffer.from(bytes).toString("latin1");
}

/** The inverse of {@link decodeLatin1}. */
export const encodeLatin1 = (text: string): Uint8Array => Buffer.from(text, "latin1");

const newline = 10;
const blank = 32;
const dash = 45;
/** Whether a byte is a blank, a tab or a carriage return. */
const isBlank = (byte: number | undefined): boolean => byte === blank || byte === 9 || byte === 13;

/** The canonical text that is signed: no trailing whitespace, and CR LF between lines. */
export function canonical(text: Uint8Array): Uint8Array {
  const end = text.at(-1) === newline ? text.length - 1 : text.length;
  const output = new Uint8Array(2 * end);
  let offset = 0;
  for (let i = 0; i < end; i++) {
    const byte = text[i] ?? 0;
    if (byte === newline) {
      offset = trimmedEnd(output, offset);
      output[offset++] = 13;
    }
    output[offset++] = byte;
  }
  return output.subarray(0, trimmedEnd(output, offset));
}

/** Dash-escapes a text for a cleartext signature: a line that begins with a dash gets the prefix `- `. */
export function dashEscaped(text: Uint8Array): Uint8Array {
  let dashes = 0;
  for (let offset = text.indexOf(dash); offset >= 0; offset = text.indexOf(dash, offset + 1))
    if (offset === 0 || text[offset - 1] === newline) dashes++;
  const output = new Uint8Array(text.length + 2 * dashes);
  let from = 0;
  let to = 0;
  for (let offset = text.indexOf(dash); offset >= 0; offset = text.indexOf(dash, offset + 1)) {
    if (offset !== 0 && text[offset - 1] !== newline) continue;
    output.set(text.subarray(from, offset), to);
    to += offset - from;
    output[to++] = dash;
    output[to++] = blank;
    from = offset;
  }
  output.set(text.subarray(from), to);
  return output;
}

/** The offset at which the whitespace before `end` begins. */
function trimmedEnd(bytes: Uint8Array, end: number): number {
  let offset = end;
  while (isBlank(bytes[offset - 1])) offset--;
  return offset;
}

/** Replaces the line of a field in a `Release` file, or adds it before the first list of files. */
function withField(text: string, name: string, value: string): string {
  const line = `${name}: ${value}`;
  const pattern = new RegExp(`^${name}:.*$`, "im");
  if (pattern.test(text)) return text.replace(pattern, () => line);
  const list = /^(MD5Sum|SHA1|SHA256|SHA512):/im;
  return list.test(text)
    ? text.replace(list, (match) => `${line}\n${match}`)
    : `${text.replace(/\n?$/, "\n")}${line}\n`;
}

const daySeconds = 86_400;
const dateOf = (timeS: number): string =>
  new Date(timeS * 1000).toUTCString().replace("GMT", "UTC");

/**
 * Sets a `Date` that is far ahead of `timeS` to that time, since apt would refuse it. All writers must decide alike, so
 * only the form that repository tools write counts.
 */
export function withDateUpTo(text: string, timeS: number): string {
  const [, date = ""] =
    /^Date: (\w{3}, \d\d \w{3} \d{4} [\d:]{8}) (UTC|GMT|\+0000)$/m.exec(text) ?? [];
  const isAhead = Date.parse(`${date} GMT`) > 1000 * timeS + limits.clockAheadMs;
  return isAhead ? withField(text, "Date", dateOf(timeS)) : text;
}

/**
 * Returns the lower-case names of the fields; `undefined` unless the text is one paragraph of fields. The grammar is so
 * strict that every program reads the text alike.
 */
function fieldNames(text: string): string[] | undefined {
  const names: string[] = [];
  for (const line of trimEndChars(text, " \t\r\n").replace(/^\n+/, "").split(/\r?\n/)) {
    const name = /^([!-9;-~]+):/.exec(line)?.[1];
    const isContinued = names.length > 0 && /^[ \t]+\S/.test(line);
    if (line.includes("\r") || (name === undefined && !isContinued)) return undefined;
    if (name !== undefined) names.push(name.toLowerCase());
  }
  return names;
}

/**
 * Sets `Date` and `Valid-Until` of a `Release` file, so that it is valid for `days` from `timeS`. Throws UNSIGNABLE if
 * apt would read other values, or none.
 */
export function withValidity(
  { path, text }: { readonly path: string; readonly text: string },
  days: number,
  timeS: number,
): string {
  const until = dateOf(timeS + days * daySeconds);
  const dated = withField(withField(text, "Date", dateOf(timeS)), "Valid-Until", until);
  const names = fieldNames(dated) ?? [];
  const isOnce = (name: string): boolean =>
    names.includes(name) && names.indexOf(name) === names.lastIndexOf(name);
  if (!isOnce("date") || !isOnce("valid-until"))
    throw new UnsignableError(
      path,
      "apt would not see its expiry; remove empty lines, stray carriage returns, lines that are not fields, and repeated Date or Valid-Until fields",
    );
  return dated;
}
