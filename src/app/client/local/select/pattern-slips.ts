// rsync and git ignore a pattern that matches nothing. Here that would publish a secret for good. A pattern keeps its
// meaning, but if it misses a file that it was probably meant for, the command refuses to touch that file.

import { relative, resolve } from "node:path";
import { unescape as decodePercent } from "node:querystring";
import { BoundedSet, CodedError } from "../../../../core/base/index.ts";
import { realPath } from "../real-path.ts";
import { excludedBy, type FilterRule, inherited } from "./filter-rules.ts";
import { compileRsyncPattern, type PathTest } from "./rsync-pattern.ts";

/** The directory to which patterns apply, and who hears of those that cannot match. */
export interface SlipOptions {
  readonly directory: string;
  /** Its path on the other side of a copy. */
  readonly counterpart?: string | undefined;
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** Throws USAGE for the path of a file that only a slip keeps from being excluded, or included. */
export type SlipGuard = (path: string) => void;

const readingsMax = 256;
/** A longer pattern was not typed. */
const patternLengthMax = 1024;

const slips: readonly (readonly [slip: RegExp, replacement: string])[] = [
  // Comments, blanks, invisible characters, and quotes that no shell has removed.
  [/(?<=\S)(\s+#|#\s).*$/, ""],
  [/^\s+|(?<![\\\s])\s+$|\p{Cf}/gu, ""],
  [/^["'`“„‘](.+)["'`”“’],?$/, "$1"],
  [/\\(?=[ ()&'.])/g, ""],
  // The syntax of other lists, of regular expressions, and of Windows.
  [/^(- |(--)?exclude[ =])/, ""],
  [/^\^(?=[\w.\\])|(?<=\w)\$$/g, ""],
  [/(?<!\\)\\(?=[\p{L}\d_])|(?<=[\p{L}\d_.]|\*\*)\\(?=[.*]|$)/gu, "/"],
  [/(?<=[^\\])\\+/g, "/"],
  [/^\.\/|^\$\{?PWD\}?\/|\/(\.?\/)+|\/\.$/g, "/"],
];

/** One letter in brackets marks a pattern as deliberate, and does not change what it matches. */
const isDeliberate = (pattern: string): boolean => /^[^#]*\[\p{L}\]/u.test(pattern);

/** No list of slips is complete. So only a plain name, such as `*.tmp`, may match nothing without a warning. */
export function mustMatch(pattern: string): boolean {
  const isPlain = /^(\*\*\/)?(?!\$)[\p{L}\w.*?+@~#$-]+\/?$|^\*\.\w*\[[\w-]+\]$/u.test(pattern);
  return !isPlain && !isDeliberate(pattern);
}

/** Returns what else a pattern may have been meant to say. It depends on no file, so it is the same in every run. */
export function otherReadings(pattern: string, directory: string): readonly string[] {
  if (pattern.length > patternLengthMax || isDeliberate(pattern)) return [];
  // A shell keeps the links by which it reached its working directory.
  const bases = [
    resolve(process.env["PWD"] ?? "", relative(".", directory)),
    resolve(directory),
    realPath(directory),
  ];
  const readings = new Set([pattern]);
  for (const text of readings) {
    if (readings.size > readingsMax) break;
    const next = [
      ...slips.map(([slip, replacement]) => text.replace(slip, replacement)),
      decodePercent(text),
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
  const [, before, choices, after] = /^(.*?)\{([^{},]*,[^{}]*)\}(.*)$/.exec(text) ?? [];
  if (choices !== undefined)
    return choices.split(",").map((choice) => `${before}${choice.trim()}${after}`);
  if (/[[#]/.test(text)) return [];
  // Names such as `*.py,cover` have a comma of their own.
  const separator = text.includes("*")
    ? /(?<=[\w/]\*?)[,;| ]+(?=\*?\.\w)|(?<=[\w/]), +/
    : /(?<=[\w/])[,;|] *(?=[\w.]\w)|(?<=\/) +|(?<=\w) +(?=\.\w)/;
  return text.split(separator);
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
  if (/(^|\/)\.\.?(\/|$)|\/\/|^\/?$|\p{Cc}/u.test(pattern))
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

/** The error of a {@link SlipGuard}. `rule` names the pattern. */
export function slipError(path: string, rule: string, reading: string): CodedError {
  return new CodedError(
    "USAGE",
    `${rule} does not match ${JSON.stringify(path)}, but "${reading}" would; nothing was changed. Rewrite it in that way, with a rule for each alternative if it lists several. If it is right as it is, put one of its letters in brackets, as in [a]`,
  );
}

/** The rules of one command, with all their checks. */
export interface CheckedFilter {
  readonly excludes: PathTest;
  /** Call it for each file before it is sent or deleted. */
  readonly refuseSlip: SlipGuard;
  /** Call it after the comparison, before anything is sent or deleted. `more` names other rules without effect. */
  readonly warnOfUnmatched: (more?: readonly string[]) => void;
}

/** Compiles rules, and warns of those that cannot match. Throws USAGE. */
export function checkedFilter(
  rules: readonly FilterRule[] | undefined,
  options: SlipOptions,
): CheckedFilter {
  const excludes = excludedBy(rules, (pattern) => unmatched.delete(pattern));
  const unmatched: Set<string> = new Set(rules?.map(({ pattern }) => pattern).filter(mustMatch));
  const last = rules?.findLastIndex(({ action }) => action === "exclude") ?? 0;
  for (const { pattern } of rules?.slice(last + 1) ?? [])
    if (!/\.git|lost\+found|\.(part|tmp)/.test(pattern) && !isDeliberate(pattern))
      options.onWarning?.(
        `--include "${pattern}" has no effect, because no --exclude follows it; to leave out the rest, add: --exclude '*'`,
      );
  const warnOfUnmatched = (more: readonly string[] = []): void => {
    const names = [...[...unmatched].map((pattern) => `"${pattern}"`), ...more];
    if (names.length > 0)
      options.onWarning?.(
        `these patterns match no path that was compared in ${options.directory}: ${names.join(", ")}; if one is right, put one of its letters in brackets, as in [a]`,
      );
  };
  return { excludes, refuseSlip: guardRules(rules ?? [], options), warnOfUnmatched };
}

function guardRules(rules: readonly FilterRule[], options: SlipOptions): SlipGuard {
  const bases = [options.directory, options.counterpart ?? []].flat();
  const excludes = excludedBy(rules);
  const tests = rules.flatMap(({ action, pattern }) => {
    warnIfFutile(pattern, options);
    return [pattern, ...new Set(bases.flatMap((base) => otherReadings(pattern, base)))].map(
      (reading) => ({
        action,
        pattern,
        reading,
        matches: compileReading(reading),
      }),
    );
  });
  if (tests.length === rules.length) return () => undefined;
  const test = inherited((path, isDirectory) => {
    const isExcluded = excludes(path, isDirectory);
    const opposite = isExcluded ? "include" : "exclude";
    const first = tests.find(
      (one) =>
        (one.action === opposite || one.reading === one.pattern) && one.matches(path, isDirectory),
    );
    if (first?.action === opposite)
      throw slipError(path, `the pattern "${first.pattern}"`, first.reading);
    return isExcluded;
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
