import { stat } from "node:fs/promises";
import type { Command } from "commander";
import {
  type MirrorClient,
  scanDirectory,
  scanFile,
  type VerifiedHead,
  verifyReceipt,
} from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Leaf } from "../../core/mirror/index.ts";
import { readUserText } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, checkTree, loadTrust, openClient } from "../lib/context.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import {
  diffPath,
  fetchRequestedHead,
  type ReadOptions,
  splitTarget,
  withReadOptions,
} from "./reading.ts";

/** `smalti verify`: compares local files with a tree, or checks a receipt with the genesis alone. */
export function verifyCommand(program: Command): void {
  withReadOptions(
    program
      .command("verify [dir] [target]")
      .description(
        "compare a local directory or file with TREE or TREE/PATH, or check a receipt offline",
      ),
  )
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
  const { id, outcome, height, tree, publisher, source, signers } = verified.value;
  if (options.output === "json")
    return printJson({ ok: true, id, outcome, height, tree, publisher, source, signers });
  printLine(
    `${pc.green("valid")}: ${outcome}${height > 0 ? ` at height ${height}` : ""}${tree === "" ? "" : ` in ${tree}`}, by ${publisher.slice(0, 16)}…`,
  );
  if (source !== "") printLine(`a quorum of writers saw the same bytes at the source: ${source}`);
  printLine(`cosigned by ${signers.join(", ")}`);
}

/** Returns the leaves at `TREE[/PATH]` and the local ones, by path below it. A single file has its path in the tree. */
async function bothSides(
  client: MirrorClient,
  head: VerifiedHead,
  { directory, target }: { readonly directory: string; readonly target: string },
): Promise<{
  readonly remote: ReadonlyMap<string, Leaf>;
  readonly local: ReadonlyMap<string, { readonly leaf: Leaf }>;
}> {
  const { tree, path } = splitTarget(target);
  checkTree(tree);
  if ((await stat(directory).catch(() => undefined))?.isFile() === true) {
    const entry = await client.entry(head, tree, path);
    if (entry.kind === "directory")
      throw new ConfigError("USAGE", `${directory} is a file, and ${target} is a directory`);
    return {
      remote: new Map([[path, entry]]),
      local: new Map([[path, await scanFile(directory)]]),
    };
  }
  const local = await scanDirectory(directory);
  const entry = await client.entry(head, tree, path);
  if (entry.kind !== "directory")
    throw new ConfigError("USAGE", `${directory} is a directory, and ${target} is not`);
  return { remote: await client.leavesBelow(entry.root), local };
}

async function verifyDirectory(
  directory: string,
  tree: string,
  options: ReadOptions,
): Promise<void> {
  const { client } = await openClient(options);
  const head = await fetchRequestedHead(client, options);
  const { remote, local } = await bothSides(client, head, { directory, target: tree });
  const differences = [...new Set([...remote.keys(), ...local.keys()])]
    .sort()
    .flatMap((path) => diffPath(path, remote.get(path), local.get(path)?.leaf));
  if (options.output === "json")
    printJson({
      ok: differences.length === 0,
      tree,
      height: head.height,
      files: remote.size,
      differences,
    });
  if (differences.length > 0) {
    const labels = { A: "not in the tree", M: "differs", D: "missing locally" } as const;
    for (const { kind, path } of differences.slice(0, 50))
      printStderr(`${pc.red(labels[kind])}  ${path}`);
    throw new CodedError(
      "TREE_DIFFERS",
      `${directory} differs from ${tree} at height ${head.height} in ${differences.length} paths`,
    );
  }
  if (options.output !== "json")
    printLine(
      `${pc.green("verified")}: ${directory} equals ${tree} at height ${head.height}, ${remote.size} files`,
    );
}
