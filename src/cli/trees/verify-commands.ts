import { stat } from "node:fs/promises";
import { basename } from "node:path";
import type { Command } from "commander";
import { compareLocal } from "../../app/client/copy/index.ts";
import {
  excludedBy,
  LocalTreeError,
  refuseExcludedFile,
  Spool,
  scanFile,
  warnIfFutile,
} from "../../app/client/local/index.ts";
import type { VerifiedView } from "../../app/client/view/index.ts";
import { checkTree } from "../../app/client/view/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Difference } from "../../core/mirror/index.ts";
import { verifyReceipt } from "../../core/proof/index.ts";
import { readUserText } from "../../io/files/index.ts";
import { printBuilders } from "../lib/builder-names.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, loadTrust } from "../lib/context.ts";
import { exitCodeOf, printJson, printJsonStream, printLine, printStderr } from "../lib/output.ts";
import { type FilterFlags, warnOfSlip, withFilter } from "./filter-flags.ts";
import { openTarget } from "./open-target.ts";
import { diffPath, type PathChange, type ReadOptions, withReadOptions } from "./reading.ts";

/** `smalti verify`: compares local files with a tree, or checks a receipt with the genesis alone. */
export function verifyCommand(program: Command): void {
  const command = withReadOptions(
    program
      .command("verify [dir] [target]")
      .description(
        "compare a local directory or file with TREE, TREE/PATH or a link, or check a receipt offline",
      ),
  );
  withFilter(command)
    .option("--strict", "also fail for extra paths that publish leaves out, such as .git")
    .option("--receipt <file>", "check this receipt; needs only the genesis")
    .action(
      async (
        directory: string | undefined,
        tree: string | undefined,
        options: ReadOptions & { receipt?: string },
      ) => {
        if (options.receipt !== undefined) return checkReceipt(options.receipt, options);
        if (directory === undefined || tree === undefined)
          throw new ConfigError(
            "USAGE",
            "verify takes DIR TREE, FILE TREE/PATH, or --receipt FILE",
          );
        return verifyDirectory(directory, tree, options);
      },
    );
}

async function checkReceipt(file: string, options: CommonOptions): Promise<void> {
  if (options.logWitnesses !== undefined)
    throw new ConfigError(
      "USAGE",
      "a receipt has no cosignatures of log witnesses; omit --log-witnesses",
    );
  const trust = await loadTrust(options);
  const text = await readUserText(file);
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (error) {
    throw new CodedError("MALFORMED_PROOF", `${file} is not a receipt: ${String(error)}`);
  }
  const verified = verifyReceipt(trust, json);
  if (!verified.ok)
    throw new CodedError(
      "VERIFICATION_FAILED",
      `${file} does not verify: ${verified.error.detail}`,
    );
  const { id, outcome, height, tree, publisher, source, builders, signers } = verified.value;
  if (options.output === "json")
    return printJson({ ok: true, id, outcome, height, tree, publisher, source, builders, signers });
  printLine(
    `${pc.green("valid")}: ${outcome}${height > 0 ? ` at height ${height}` : ""}${tree === "" ? "" : ` in ${tree}`}, by ${publisher.slice(0, 16)}…`,
  );
  if (source !== "") printLine(`a quorum of writers saw the same bytes at the source: ${source}`);
  printBuilders(builders);
  printLine(`cosigned by ${signers.join(", ")}`);
}

/** Differences that are listed for people. */
const listedMax = 50;

/**
 * Compares `TREE[/PATH]` with the local side, and returns the number of its files. Differences have their path below
 * it; a single file has its path in the tree.
 */
async function compare(
  view: VerifiedView,
  directory: string,
  flags: FilterFlags,
  onUnpublished: ((path: string) => void) | undefined,
  onDifference: (difference: Difference) => void,
): Promise<number> {
  const { client, target, tree, path } = view;
  checkTree(tree);
  const local = await stat(directory).catch(() => undefined);
  if (local?.isFile() !== true && local?.isDirectory() !== true)
    throw new LocalTreeError(`${directory} is not a directory`);
  const entry = await view.describe();
  if (local.isFile()) {
    if (entry.kind === "directory")
      throw new ConfigError("USAGE", `${directory} is a file, and ${target} is a directory`);
    refuseExcludedFile(basename(directory), flags);
    onDifference({ path, before: entry, after: (await scanFile(directory)).leaf });
    return 1;
  }
  if (entry.kind !== "directory")
    throw new ConfigError("USAGE", `${directory} is a directory, and ${target} is not`);
  for (const { pattern } of flags.filter ?? []) warnIfFutile(pattern, { onWarning: warnOfSlip });
  return compareLocal(
    client,
    {
      root: entry.root,
      directory,
      excludes: excludedBy(flags.filter),
      onUnpublished,
    },
    onDifference,
  );
}

async function verifyDirectory(
  directory: string,
  argument: string,
  options: ReadOptions & FilterFlags & { readonly strict?: boolean },
): Promise<void> {
  const { view } = await openTarget(argument, options);
  const { height } = view.head;
  const tree = view.target;
  const isJson = options.output === "json";
  const mismatches = new Spool<PathChange>();
  const skipped = new Spool<string>();
  const onUnpublished = options.strict === true ? undefined : (path: string) => skipped.push(path);
  let count = 0;
  try {
    const files = await compare(view, directory, options, onUnpublished, (difference) => {
      const { path, before, after } = difference;
      // A short list needs no temporary file.
      for (const mismatch of diffPath(path, before, after))
        if (++count <= listedMax || isJson) mismatches.push(mismatch);
    });
    const ok = count === 0;
    // The process ends at once if the reader of the report closes the pipe.
    if (!ok) process.exitCode = exitCodeOf({ code: "TREE_DIFFERS" });
    printSkipped(skipped);
    const report = {
      ok,
      tree,
      height,
      files,
      differences: mismatches,
      ...(skipped.length > 0 && { skipped }),
    };
    if (isJson) await printJsonStream(report);
    else if (ok)
      printLine(
        `${pc.green("verified")}: ${directory} equals ${tree} at height ${height}, ${files} files`,
      );
    if (ok) return;
    printFirst(mismatches);
    throw new CodedError(
      "TREE_DIFFERS",
      `${directory} differs from ${tree} at height ${height} in ${count} paths`,
    );
  } finally {
    mismatches.close();
    skipped.close();
  }
}

function printSkipped(paths: Spool<string>): void {
  if (paths.length === 0) return;
  printStderr(
    "note: skipped extra paths that publish leaves out; --strict counts them as differences",
  );
  let printed = 0;
  for (const path of paths) {
    printStderr(`skipped: ${JSON.stringify(path)}`);
    if (++printed === listedMax) break;
  }
  if (printed < paths.length)
    printStderr(`skipped: ${paths.length - printed} more; -o json lists all`);
}

function printFirst(mismatches: Iterable<PathChange>): void {
  const labels = { A: "not in the tree", M: "differs", D: "missing locally" } as const;
  let printed = 0;
  for (const { kind, path } of mismatches) {
    printStderr(`${pc.red(labels[kind])}  ${path}`);
    if (++printed === listedMax) return;
  }
}
