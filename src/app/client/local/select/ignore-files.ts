import { lstatSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import ignore, { type Ignore } from "ignore";
import { BoundedMap, codeOf, type Digest } from "../../../../core/base/index.ts";
import { sha256 } from "../../../../core/crypto/index.ts";
import { LocalTreeError, toLocalTreeError } from "../local-error.ts";
import { textLines } from "../text-lines.ts";
import {
  mustMatch,
  otherReadings,
  type SlipOptions,
  slipError,
  warnIfFutile,
} from "./pattern-slips.ts";

/** The file that lists what `publish` leaves out. */
export const ignoreFileName = ".smaltiignore";
const fileBytesMax = 1024 * 1024;
/** The library's time is exponential in the number of a rule's wildcards for any depth. */
const globstarsMax = 3;
const cachedDirectoriesMax = 1024;
/** A matcher remembers every path that it has tested, so it is replaced after this many. */
const testsPerMatcher = 4096;

/** The rules of one file, and its directory with a final slash; empty at the top. */
interface IgnoreFile {
  readonly prefix: string;
  readonly rules: Ignore;
}

const noRules = (): Ignore => ignore({ ignoreCase: false, allowRelativePaths: true });
const ruleName = (line: string, prefix: string): string =>
  `"${line}" in ${prefix}${ignoreFileName}`;
const prefixOf = (path: string): string => path.slice(0, path.lastIndexOf("/") + 1);

/** The `.smaltiignore` files of a directory and its subdirectories, which follow gitignore(5). */
export class IgnoreFiles {
  /** With `onWarning`: whether any rule so far may be a slip. */
  hasOtherReadings = false;
  /** With `onWarning`: the rules that must match, by their names in a message, and whether they have. Bound: 4096. */
  readonly matched: Map<string, boolean> = new Map();
  readonly #name: string;
  readonly #isLenient: boolean;
  readonly #root: string;
  readonly #onWarning: SlipOptions["onWarning"];
  readonly #trusted: ReadonlyMap<string, Digest> | undefined;
  /** Directory → the files that apply in it, the nearest first. */
  readonly #files = new BoundedMap<string, readonly IgnoreFile[]>(cachedDirectoriesMax, "oldest");
  #current: { readonly prefix: string; readonly matchers: readonly IgnoreFile[] } | undefined;
  #tests = 0;

  /** With `trusted`, a file counts only if it has the digest that is listed for its directory. */
  constructor(
    root: string,
    {
      trusted,
      name = root,
      onWarning,
      isLenient = false,
    }: {
      readonly trusted?: ReadonlyMap<string, Digest>;
      /** The directory as the user wrote it. */
      readonly name?: string;
      readonly onWarning?: SlipOptions["onWarning"];
      /** Whether to apply the other readings of the rules instead, and throw for what they match. */
      readonly isLenient?: boolean;
    } = {},
  ) {
    this.#isLenient = isLenient;
    this.#onWarning = onWarning;
    this.#trusted = trusted;
    this.#root = root;
    this.#name = name;
  }

  /** Whether a path is ignored, given that no directory above it is. Throws LocalTreeError. */
  ignores(path: string, isDirectory: boolean): boolean {
    for (const { prefix, rules } of this.#matchersIn(prefixOf(path))) {
      const { ignored, unignored, rule } = rules.test(
        path.slice(prefix.length) + (isDirectory ? "/" : ""),
      );
      if (ignored && rule?.mark !== undefined) throw slipError(path, rule.mark, rule.pattern);
      if (rule !== undefined && this.matched.has(ruleName(rule.pattern, prefix)))
        this.matched.set(ruleName(rule.pattern, prefix), true);
      if (ignored || unignored) return ignored;
    }
    return false;
  }

  #matchersIn(prefix: string): readonly IgnoreFile[] {
    if (this.#current?.prefix !== prefix || ++this.#tests % testsPerMatcher === 0)
      this.#current = {
        prefix,
        matchers: this.#filesIn(prefix).map((file) => matcherIn(prefix, file)),
      };
    return this.#current.matchers;
  }

  #filesIn(prefix: string): readonly IgnoreFile[] {
    const cached = this.#files.get(prefix);
    if (cached !== undefined) return cached;
    const above = prefix === "" ? [] : this.#filesIn(prefixOf(prefix.slice(0, -1)));
    const rules = this.#readRules(prefix);
    const files = rules === undefined ? above : [{ prefix, rules }, ...above];
    this.#files.set(prefix, files);
    return files;
  }

  #readRules(prefix: string): Ignore | undefined {
    if (this.#trusted?.has(prefix) === false) return undefined;
    const file = `${this.#root}/${prefix}${ignoreFileName}`;
    // A comparison reports anything else as a difference.
    if (
      this.#trusted !== undefined &&
      lstatSync(file, { throwIfNoEntry: false })?.isFile() !== true
    )
      return undefined;
    const bytes = readIfPresent(file);
    if (bytes === undefined) return undefined;
    if (this.#trusted !== undefined && this.#trusted.get(prefix) !== sha256(bytes))
      return undefined;
    const lines = textLines(bytes, file);
    refuseCostly(lines, file);
    const directory = join(this.#name, prefix);
    if (this.#isLenient)
      return noRules().add(lines.flatMap((line) => lenientRules(line, file, directory)));
    for (const line of lines) this.#inspect(line, file, prefix);
    return noRules().add(lines);
  }

  #inspect(line: string, file: string, prefix: string): void {
    const pattern = patternIn(line);
    if (this.#onWarning === undefined || pattern === undefined) return;
    const onWarning = (message: string): void => this.#onWarning?.(`${file}: ${message}`);
    warnIfFutile(pattern, { onWarning });
    if (/(?<!\\)\[[^\][]*$/.test(pattern))
      onWarning(`the pattern "${pattern}" has a [ without a ], and cannot match; write \\[`);
    const [other] = otherReadings(pattern, join(this.#name, prefix));
    this.hasOtherReadings ||= other !== undefined;
    const name = ruleName(line, prefix);
    if (line.startsWith("!")) {
      if (other !== undefined)
        onWarning(`the rule "${line}" is taken literally, not as "!${other}"`);
    } else if (mustMatch(pattern) && this.matched.size < 4096)
      this.matched.set(name, this.matched.get(name) ?? false);
  }
}

/** Returns `undefined` for a comment or an empty line. git ignores final blanks. */
function patternIn(line: string): string | undefined {
  return /^\s*(#|$)/.test(line) ? undefined : line.replace(/^!|(?<![\\ ]) +$/g, "");
}

/** Returns the other readings of a rule that ignores, marked with that rule. */
function lenientRules(
  line: string,
  file: string,
  directory: string,
): readonly (string | { readonly pattern: string; readonly mark: string })[] {
  const pattern = patternIn(line);
  if (pattern === undefined || line.startsWith("!")) return [line];
  return otherReadings(pattern, directory)
    .filter((reading) => !reading.startsWith("!") && !isCostly(reading))
    .map((reading) => ({ pattern: reading, mark: `the pattern "${pattern}" in ${file}` }));
}

function isCostly(line: string): boolean {
  return !line.startsWith("#") && line.split(/\*\*\\?\//).length - 1 > globstarsMax;
}

function refuseCostly(lines: readonly string[], file: string): void {
  const costly = lines.findIndex(isCostly);
  if (costly < 0) return;
  throw new LocalTreeError(
    `line ${costly + 1} of ${file} has **/ more than ${globstarsMax} times, which is too slow to match; simplify it, or use --exclude`,
  );
}

/** The library also tests the directories above a path. A nearer file may have included those again, so they pass. */
function matcherIn(directory: string, { prefix, rules }: IgnoreFile): IgnoreFile {
  const depth = directory.slice(prefix.length).split("/").length - 1;
  const parents = Array.from({ length: depth }, (_, i) => `!/${"*/".repeat(i + 1)}`);
  return { prefix, rules: noRules().add(rules).add(parents) };
}

/** An unreadable file is an error: skipping it would publish what it lists. */
function readIfPresent(file: string): Buffer | undefined {
  try {
    if (lstatSync(file, { throwIfNoEntry: false }) === undefined) return undefined;
  } catch (error) {
    // The tree may have a directory where the disk has none.
    if (/^(ENOTDIR|ELOOP|ENAMETOOLONG)$/.test(codeOf(error))) return undefined;
    throw toLocalTreeError(file, error);
  }
  let problem = "is not a file";
  try {
    const stat = statSync(file);
    if (stat.isFile() && stat.size <= fileBytesMax) return readFileSync(file);
    if (stat.isFile()) problem = "is larger than 1 MiB";
  } catch (error) {
    problem = `cannot be read (${codeOf(error)})`;
  }
  throw new LocalTreeError(
    `${file} ${problem}, so what it leaves out is unknown; repair or remove it`,
  );
}
