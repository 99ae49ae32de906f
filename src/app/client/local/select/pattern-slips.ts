// rsync and git ignore a pattern that cannot match. Here that would publish a secret for good, so an evident slip is
// named. The corrected pattern excludes besides the written one, and never includes anything.

import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, posix, resolve } from "node:path";
import { BoundedSet } from "../../../../core/base/index.ts";
import { realPath } from "../real-path.ts";
import type { FilterRule } from "./filter-rules.ts";

/** The local directory to which patterns apply, as the user wrote it, and who hears of their slips. */
export interface SlipOptions {
  readonly directory: string | undefined;
  readonly onWarning?: ((message: string) => void) | undefined;
}

const corrections: readonly (readonly [slip: RegExp, replacement: string])[] = [
  // A comment or blanks around the pattern, and quotes that no shell has removed.
  [/(?<=\S)\s+#\s.*$/, ""],
  [/^\s+|(?<![\\\s])\s+$/g, ""],
  [/^(["'])(.+)\1$/, "$2"],
  // The separator of Windows.
  [/(?<!\\)\\(?=[\p{L}\d_])|(?<=[\p{L}\d_.])\\(?=[.*]|$)/gu, "/"],
  [/\/(\.?\/)+|\/\.$/g, "/"],
];

const doubts: readonly (readonly [slip: RegExp, problem: string])[] = [
  [/(^|\/)\.\.?(\/|$)|^\/$/, "cannot match; write it relative to the directory, without . or .."],
  [/^\^|.\$$|\|/, "looks like a regular expression, but only *, ? and [] are special"],
  [/[,;] ?\*?\.\w|\w \*\.\w/, "looks like several patterns; write each by itself"],
  [/^~\/|\$\{?[A-Z_]{2}/, "has a ~ or a variable, which is not expanded here"],
];

/** Names the slips in rules, and returns them with a further `exclude` for each correction. */
export function correctRules(
  rules: readonly FilterRule[] | undefined,
  options: SlipOptions,
): readonly FilterRule[] {
  return (rules ?? []).flatMap((rule) => {
    const further = furtherPatterns(rule.pattern, {
      ...options,
      isExclude: rule.action === "exclude",
    });
    return [rule, ...further.map((pattern) => ({ ...rule, pattern }))];
  });
}

/** Names the slip in a pattern. Returns the patterns to apply besides it. */
export function furtherPatterns(
  pattern: string,
  { directory, isExclude, onWarning }: SlipOptions & { readonly isExclude: boolean },
): readonly string[] {
  const meant = meaningsOf(pattern, directory);
  const warn = (problem: string): void =>
    onWarning?.(`the pattern ${JSON.stringify(pattern)} ${problem}`);
  const doubt = doubts.find(([slip]) => meant.some((one) => slip.test(one)));
  const spelled = meant.map((one) => JSON.stringify(one)).join(" and ");
  if (doubt !== undefined) warn(doubt[1]);
  else if (meant[0] !== pattern)
    warn(
      `seems to mean ${spelled}${isExclude ? ", which is left out too" : ""}; write that instead`,
    );
  // A name that looks the same may have another Unicode form.
  const forms = meant.flatMap((one) => [one, one.normalize("NFC"), one.normalize("NFD")]);
  return isExclude
    ? [...new Set(pattern.includes("[") ? meant : forms)].filter((one) => one !== pattern)
    : [];
}

function meaningsOf(pattern: string, directory: string | undefined): readonly string[] {
  const corrected = corrections.reduce((text, [slip, right]) => text.replace(slip, right), pattern);
  // `* ` and `'*'` are ways to select odd names.
  const relative = withoutBase(/^[*?/]*$/.test(corrected) ? pattern : corrected, directory);
  const [, before, choices, after] = /^([^{[]*)\{([^{}[,]*,[^{}[]*)\}(.*)$/.exec(relative) ?? [];
  if (choices !== undefined)
    return choices.split(",").map((choice) => `${before}${choice}${after}`);
  // A final slash matches no file.
  const bare = relative.slice(0, -1);
  const isFile =
    directory !== undefined &&
    relative.endsWith("/") &&
    existsSync(join(directory, bare)) &&
    !existsSync(join(directory, relative));
  return [isFile && bare.includes("/") ? bare : relative];
}

/** Anchors a pattern that begins with a path of the directory itself, as a shell completes it. */
function withoutBase(pattern: string, directory: string | undefined): string {
  const anchored = pattern.replace(/^\.\//, "/");
  if (directory === undefined) return anchored;
  const path = pattern.replace(/^~\//, () => join(homedir(), "/")).replace(/^\.\//, "");
  const absolute = resolve(directory);
  const base = [directory, absolute, realPath(absolute), posix.relative("", absolute)]
    .map((one) => join(one, "/"))
    .find(
      (one) =>
        path.startsWith(one) &&
        path !== one &&
        (one.startsWith("../") || !existsSync(join(directory, one))),
    );
  return base === undefined ? anchored : path.slice(base.length - 1);
}

/** Returns a function that passes each slip on once. A scan may read a `.smaltiignore` several times. */
export function warnOnce(warn: (message: string) => void): (message: string) => void {
  const named = new BoundedSet<string>(4096, "all");
  return (message) => {
    if (!named.has(message)) warn(`warning: ${message}`);
    named.add(message);
  };
}
