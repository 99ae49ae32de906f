// rsync and git ignore a pattern that matches nothing. Here that would publish a secret for good. A pattern keeps its
// meaning, but if it misses a file that it was probably meant for, the command refuses to touch that file.

import { resolve } from "node:path";
import { BoundedSet, CodedError, shellQuote } from "../../../../core/base/index.ts";
import { realPath } from "../real-path.ts";
import { type FilterRule, inherited } from "./filter-rules.ts";
import { compileRsyncPattern, type PathTest } from "./rsync-pattern.ts";

/** The local directory to which patterns apply, if there is one, and who hears of those that cannot match. */
export interface SlipOptions {
  readonly directory: string | undefined;
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** Throws USAGE for the path of a file that only a slip keeps from being excluded. */
export type SlipGuard = (path: string) => void;

const readingsMax = 256;
/** A longer pattern was not typed. */
const patternLengthMax = 1024;

const slips: readonly (readonly [slip: RegExp, replacement: string])[] = [
  // Comments, blanks, invisible characters, and quotes that no shell has removed.
  [/(?<=\S)(\s+#|#\s).*$/, ""],
  [/^\s+|(?<![\\\s])\s+$|\p{Cf}/gu, ""],
  [/^["'`“„‘](.+)["'`”“’],?$/, "$1"],
  [/\\(?=[ ()&'])/g, ""],
  // The syntax of other lists, of regular expressions, and of Windows.
  [/^(- |(--)?exclude[ =])/, ""],
  [/^\^(?=[\w.\\])|(?<=\w)\$$/g, ""],
  [/(?<!\\)\\(?=[\p{L}\d_])|(?<=[\p{L}\d_.])\\(?=[.*]|$)/gu, "/"],
  [/^\.\/|^\$\{?PWD\}?\/|\/(\.?\/)+|\/\.$/g, "/"],
];

/** Returns what else a pattern may have been meant to say. It depends on no file, so it is the same in every run. */
export function otherReadings(pattern: string, directory: string | undefined): readonly string[] {
  if (pattern.length > patternLengthMax) return [];
  const bases = directory === undefined ? [] : [resolve(directory), realPath(directory)];
  const readings = new Set([pattern]);
  for (const text of readings) {
    if (readings.size > readingsMax) break;
    const next = [
      ...slips.map(([slip, replacement]) => text.replace(slip, replacement)),
      ...alternativesIn(text),
      ...bases.flatMap((base) => withoutBase(text, base)),
      ...(text.includes("[") ? [] : [text.normalize("NFC"), text.normalize("NFD")]),
    ];
    for (const reading of next.filter(Boolean)) readings.add(reading);
  }
  return [...readings].slice(1);
}

/** Expands `{a,b}`, or splits several patterns on one line. */
function alternativesIn(text: string): readonly string[] {
  const [, before, choices, after] = /^([^{]*)\{([^{},]*,[^{}]*)\}(.*)$/.exec(text) ?? [];
  if (choices !== undefined)
    return choices.split(",").map((choice) => `${before}${choice.trim()}${after}`);
  return /[[#]/.test(text) ? [] : text.split(/(?<=[\w/])(?:[,;|] *(?=\w\w|\*?\.\w)| +(?=\*?\.\w))/);
}

/** Anchors a pattern that begins with the last names of the directory's own path, as a shell completes it. */
function withoutBase(text: string, base: string): readonly string[] {
  const path = `/${text.replace(/^(~|\$\{?HOME\}?|\.\.(\/\.\.)*)?\//, "")}`;
  return [...path.matchAll(/(?<=.)\/(?=.)/g)].flatMap(({ index }) =>
    base.endsWith(path.slice(0, index)) ? [path.slice(index)] : [],
  );
}

/** Warns of a pattern that cannot match, or hardly. */
export function warnIfFutile(pattern: string, { onWarning }: Pick<SlipOptions, "onWarning">): void {
  if (/(^|\/)\.\.?(\/|$)|\/\/|^\/$|\p{Cc}/u.test(pattern))
    onWarning?.(
      `the pattern "${pattern}" cannot match; write a plain path below the directory, with / for its top`,
    );
  else if (/^\^|\w\$$|^\.\*\\\.|\|/.test(pattern))
    onWarning?.(
      `the pattern "${pattern}" looks like a regular expression, but only *, ? and [] are special`,
    );
  else if (/^~\/|^\$(\{|HOME|PWD)|^\s|[^\\]\s$/.test(pattern))
    onWarning?.(`the pattern "${pattern}" is taken literally, with any ~, variable or blank`);
}

/** The error of a {@link SlipGuard}. `rule` names the pattern, and `exemption` says how to keep the path. */
export function slipError(
  path: string,
  { rule, reading, exemption }: Readonly<Record<"rule" | "reading" | "exemption", string>>,
): CodedError {
  return new CodedError(
    "USAGE",
    `${rule} does not match ${JSON.stringify(path)}, but "${reading}" would; nothing was changed. If you meant that, write it instead, one pattern per rule; otherwise ${exemption}`,
  );
}

/** Warns of rules that cannot match, and returns the guard for the paths that they do not exclude. */
export function guardRules(
  rules: readonly FilterRule[] | undefined,
  options: SlipOptions,
): SlipGuard {
  const isExempt = (reading: string): boolean =>
    rules?.some(({ action, pattern }) => action === "include" && pattern === reading) === true;
  const tests = (rules ?? []).flatMap(({ action, pattern }) => {
    warnIfFutile(pattern, options);
    const readings =
      action === "include"
        ? [pattern]
        : otherReadings(pattern, options.directory).filter((one) => !isExempt(one));
    return readings.map((reading) => ({
      action,
      pattern,
      reading,
      matches: compileReading(reading),
    }));
  });
  if (tests.every(({ action }) => action === "include")) return () => undefined;
  const test = inherited((path, isDirectory) => {
    const found = tests.find(({ matches }) => matches(path, isDirectory));
    if (found?.action !== "exclude") return false;
    const exemption = `add --include ${shellQuote(found.reading)} as the last rule`;
    throw slipError(path, {
      rule: `the pattern "${found.pattern}"`,
      reading: found.reading,
      exemption,
    });
  });
  return (path) => void test(path, false);
}

function compileReading(reading: string): PathTest {
  try {
    return compileRsyncPattern(reading);
  } catch {
    // Nobody meant a malformed one.
    return () => false;
  }
}

/** Returns a function that passes each slip on once. A scan may read a `.smaltiignore` several times. */
export function warnOnce(warn: (message: string) => void): (message: string) => void {
  const named = new BoundedSet<string>(4096, "all");
  return (message) => {
    if (!named.has(message)) warn(`warning: ${message}`);
    named.add(message);
  };
}
