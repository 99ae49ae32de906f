// The patterns of rsync(1), "PATTERN MATCHING RULES". Glob libraries follow the shell, where `a**z` stops at a slash and
// `a/**/z` matches `a/z`. A mirror's existing exclude list would select other files with them.

import { CodedError } from "../../../../core/base/index.ts";

/** Tests a relative path that has no final slash. */
export type PathTest = (path: string, isDirectory: boolean) => boolean;

const namedClasses: Readonly<Record<string, string>> = {
  alnum: "0-9A-Za-z",
  alpha: "A-Za-z",
  blank: " \\t",
  cntrl: "\\x00-\\x1f\\x7f",
  digit: "0-9",
  graph: "!-~",
  lower: "a-z",
  print: " -~",
  punct: "!-/:-@\\[-`{-~",
  space: " \\t-\\r",
  upper: "A-Z",
  xdigit: "0-9A-Fa-f",
};

/** Stars, an escaped byte, a bracket expression, or one byte. */
const tokens =
  /\*+|\\.|\[(?:[!^]|(?![!^]))(?:\]|(?!\]))(?:\[:[a-z]*:\]|\\.|(?!\[:[a-z]*:\])[^\]\\])*\]|./gs;
/** In brackets: a named class, or a byte with the optional end of its range. */
const members = /\[:([a-z]*):\]|\\?(.)(?:-\\?(.))?/gs;

/** Returns one character for each byte, since rsync's wildcards match bytes. */
const bytesOf = (text: string): string =>
  /^[ -~]*$/.test(text) ? text : Buffer.from(text).toString("latin1");
const literal = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;

/** Removes the brackets around a letter of several bytes. They would match one byte of it, and so nothing. */
export function forRsync(pattern: string): string {
  return pattern.replace(/(?<!\\)\[((?![a-zA-Z])\p{L})\]/gu, "$1");
}

/** Compiles a pattern. Throws USAGE for a malformed one, which would silently match nothing. */
export function compileRsyncPattern(pattern: string): PathTest {
  const isForDirectories = pattern.length > 1 && pattern.endsWith("/");
  const text = forRsync(pattern);
  const body = bytesOf(isForDirectories ? text.slice(0, -1) : text);
  const pieces = piecesOf(body, pattern);
  // `dir/***` matches the directory itself too.
  const directoryEnd = body.endsWith("***") ? "/" : "";
  return (path, isDirectory) =>
    (isDirectory || !isForDirectories) &&
    matchesPieces(pieces, `/${bytesOf(path)}${isDirectory ? directoryEnd : ""}`);
}

/** The part of a pattern between two runs of stars. It matches a fixed number of bytes. */
interface Piece {
  /** Whether the stars before it match slashes. */
  readonly crossesSlashes: boolean;
  readonly expression: RegExp;
}

function piecesOf(body: string, pattern: string): readonly Piece[] {
  const hasWildcards = /[*?[]/.test(body);
  let last = { crossesSlashes: true, source: /^(\/|\*\*)/.test(body) ? "^" : "/" };
  const pieces = [last];
  for (const [token] of body.matchAll(hasWildcards ? tokens : /./gs))
    if (token.startsWith("*")) {
      last = { crossesSlashes: token !== "*", source: "" };
      pieces.push(last);
    } else last.source += hasWildcards ? translate(token, pattern) : literal(token);
  last.source += "$";
  return pieces.map(({ crossesSlashes, source }) => ({
    crossesSlashes,
    expression: new RegExp(source, "g"),
  }));
}

/** Searches the text once for each piece. A single regular expression would take exponential time in its stars. */
function matchesPieces(pieces: readonly Piece[], text: string): boolean {
  if (pieces.some(({ expression }) => text.search(expression) < 0)) return false;
  let ends: readonly number[] = [0];
  return pieces.every((piece) => {
    ends = endsOf(piece, text, ends);
    return ends.length > 0;
  });
}

/** Returns the offsets at which a piece can end if its stars begin at one of `starts`. Both lists are ascending. */
function endsOf(
  { crossesSlashes, expression }: Piece,
  text: string,
  starts: readonly number[],
): readonly number[] {
  const ends: number[] = [];
  let nearest = 0;
  expression.lastIndex = starts[0] ?? 0;
  for (let match = expression.exec(text); match !== null; match = expression.exec(text)) {
    while ((starts[nearest + 1] ?? Number.POSITIVE_INFINITY) <= match.index) nearest++;
    if (crossesSlashes || !text.slice(starts[nearest], match.index).includes("/"))
      ends.push(expression.lastIndex);
    expression.lastIndex = match.index + 1;
  }
  return ends;
}

function translate(token: string, pattern: string): string {
  if (token === "[") throw malformed(pattern, "has a [ without a ]; write \\[ for the character");
  if (token === "\\")
    throw malformed(pattern, "ends with a backslash; write two for the character");
  if (token === "?") return "[^/]";
  return token.startsWith("[") ? translateClass(token, pattern) : literal(token.slice(-1));
}

function translateClass(token: string, pattern: string): string {
  const isNegated = /^\[[!^]/.test(token);
  const found = [...token.slice(isNegated ? 2 : 1, -1).matchAll(members)];
  const ranges = found.map(([, name, first = "", last = first]) => {
    if (name === undefined) return `${literal(first)}-${literal(last < first ? first : last)}`;
    if (Object.hasOwn(namedClasses, name)) return namedClasses[name];
    throw malformed(pattern, `has an unknown class; use ${Object.keys(namedClasses).join(", ")}`);
  });
  return `(?!/)[${isNegated ? "^" : ""}${ranges.join("")}]`;
}

function malformed(pattern: string, detail: string): CodedError {
  return new CodedError("USAGE", `the pattern ${JSON.stringify(pattern)} ${detail}`);
}
