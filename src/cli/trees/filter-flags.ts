// The options that leave paths out. They mean what they mean to rsync.

import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { type Command, Option } from "commander";
import { excludedBy, type FilterRule, textLines, warnOnce } from "../../app/client/local/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { codeOf } from "../../core/base/index.ts";
import { sha256Text } from "../../core/crypto/index.ts";
import { printStderr } from "../lib/output.ts";

const ruleFileBytesMax = 1024 * 1024;

/** The options of {@link withFilter} and {@link deleteExcludedOption}. */
export interface FilterFlags {
  /** The rules of all options, in the order of the command line. */
  readonly filter?: readonly FilterRule[];
  /** Whether `--exclude-from -` has consumed standard input. */
  readonly isFilterFromStdin?: boolean;
  /** Why a file of `--exclude-from` cannot be used. */
  readonly filterError?: unknown;
  readonly deleteExcluded?: boolean;
}

/** The options of {@link withSelection}. */
export interface SelectionFlags extends FilterFlags {
  readonly copyLinks?: boolean;
}

/** Adds `--exclude`, `--include` and `--exclude-from`. With `defersError`, the command must throw `filterError`. */
export function withFilter(command: Command, { defersError = false } = {}): Command {
  const add = (lines: readonly string[], action: FilterRule["action"]): void => {
    const rules = [...(command.opts<FilterFlags>().filter ?? [])];
    for (const line of lines)
      if (line === "!") rules.length = 0;
      else if (line !== "") rules.push(parseRule(line, action));
    command.setOptionValue("filter", rules);
  };
  const addFlag = (pattern: string, action: FilterRule["action"]): void => {
    if (command.options.some(({ long }) => long === pattern.split("=")[0]))
      throw new ConfigError(
        "USAGE",
        `--${action} needs a pattern, not the option ${pattern}; is a variable empty?`,
      );
    if (pattern === "")
      warnOfSlip(`--${action} has an empty pattern, which cannot match; is a variable empty?`);
    add([pattern], action);
  };
  return command
    .option("--exclude <pattern>", "leave out the paths that match this rsync pattern; repeatable")
    .option("--include <pattern>", "exempt matching paths from later --exclude options; repeatable")
    .option(
      "--exclude-from <file>",
      "read patterns from this file, one per line; - for standard input",
    )
    .hook("preAction", refuseExpandedGlob)
    .on("option:exclude", (pattern: string) => addFlag(pattern, "exclude"))
    .on("option:include", (pattern: string) => addFlag(pattern, "include"))
    .on("option:exclude-from", (file: string) => {
      if (file === "-") command.setOptionValue("isFilterFromStdin", true);
      try {
        add(
          readRuleFile(file).filter((line) => !/^[#;]/.test(line)),
          "exclude",
        );
      } catch (error) {
        if (!defersError) throw error;
        command.setOptionValue("filterError", error);
      }
    });
}

/** If a shell expands a pattern to two names, the second one would become the optional last argument. */
function refuseExpandedGlob({ args, registeredArguments, parent }: Command): void {
  if (args.length < 2 || registeredArguments[args.length - 1]?.required !== false) return;
  const last = args.at(-1) ?? "";
  const typed = parent?.args ?? [];
  const [flag = "", pattern = ""] = typed.slice(typed.lastIndexOf(last) - 2);
  if (/^--(include|exclude)(-from)?$/.test(flag) && [pattern, last].every(existsSync))
    throw new ConfigError(
      "USAGE",
      `the shell may have expanded a pattern to ${pattern} ${last}; quote it, or write ${flag}=VALUE`,
    );
}

/** Adds the options that select what is published of a local directory. */
export function withSelection(command: Command): Command {
  return withFilter(command)
    .addOption(deleteExcludedOption())
    .option(
      "--copy-links",
      "publish the files and directories that links lead to, instead of the links",
    );
}

/** Without this option, an excluded path is neither written nor deleted. */
export function deleteExcludedOption(): Option {
  return new Option(
    "--delete-excluded",
    "delete excluded files at the destination, and those that the source lacks",
  ).implies({ delete: true });
}

/** Prints a slip in a pattern, once, although `serve --watch` scans again and again. */
export const warnOfSlip: (message: string) => void = warnOnce(printStderr);

/** Identifies a filter, for records that hold only while it stays the same. Empty if there is none. */
export function filterIdentity({ filter = [], deleteExcluded = false }: FilterFlags): string {
  return filter.length === 0 ? "" : sha256Text(JSON.stringify([filter, deleteExcluded]));
}

function parseRule(line: string, action: FilterRule["action"]): FilterRule {
  const rule: FilterRule = /^[+-] /.test(line)
    ? { action: line.startsWith("+") ? "include" : "exclude", pattern: line.slice(2) }
    : { action, pattern: line };
  if (rule.pattern === "" || line.includes("\0"))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(line.slice(0, 80))} is not a rule; write one pattern per line`,
    );
  // Reports a malformed pattern before any work is done.
  excludedBy([rule]);
  return rule;
}

function readRuleFile(file: string): readonly string[] {
  const buffer = Buffer.alloc(ruleFileBytesMax + 1);
  const length = readInto(buffer, file);
  if (length <= ruleFileBytesMax) return textLines(buffer.subarray(0, length), file);
  throw new ConfigError(
    "USAGE",
    `--exclude-from: ${file} is larger than 1 MiB; shorten it with wildcards`,
  );
}

/** Reads until the buffer is full, since the file may be an endless pipe. Returns the number of bytes. */
function readInto(buffer: Buffer, file: string): number {
  let descriptor = 0;
  let length = 0;
  try {
    if (file !== "-") descriptor = openSync(file, "r");
    for (let read = 1; read > 0 && length < buffer.length; length += read)
      read = readSync(descriptor, buffer.subarray(length));
    return length;
  } catch (error) {
    const code = codeOf(error);
    throw new ConfigError(
      "USAGE",
      `--exclude-from: cannot read ${file} (${code}); check its path and permissions`,
    );
  } finally {
    if (descriptor !== 0) closeSync(descriptor);
  }
}
