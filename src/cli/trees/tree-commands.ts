import type { Command } from "commander";
import { Spool } from "../../app/client/local/index.ts";
import { AbsentError, requestAny, streamDifferences } from "../../app/client/verify/index.ts";
import { call, type HeightRow, heightsEndpoint } from "../../app/shared/api/index.ts";
import type { Difference } from "../../core/mirror/index.ts";
import { type CommonOptions, openClient, withOutput, withTrust } from "../lib/context.ts";
import { printJson, printJsonStream, printLines, printTable } from "../lib/output.ts";
import { logCommands } from "../messages/log-commands.ts";
import { diffPath, heightFlag, type PathChange } from "./reading.ts";
import { detailCells, treeCell, withDetails } from "./update-details.ts";

/** `smalti log`: lists published updates, and has the subcommands for ordered messages. */
export function logCommand(program: Command): void {
  const log = withOutput(
    withTrust(
      program
        .command("log [tree]")
        .summary("list published updates; log append and log tail write and read the message log")
        .description("show the history of published updates, newest first"),
    ),
  )
    .option("-n, --number <n>", "how many heights to list", heightFlag, 20)
    .action(async (argument: string | undefined, options: CommonOptions & { number: number }) => {
      const tree = argument?.replace(/^\/+|\/+$/g, "") || undefined;
      const session = await openClient(options);
      const { server, response: rows } = await requestAny(session.client.servers, (url, signal) =>
        fetchHeights(url, { tree, count: options.number }, signal),
      );
      const heights = await withDetails(rows, session);
      if (options.output === "json") return printJson({ server, heights });
      if (heights.length === 0 && tree !== undefined)
        throw new AbsentError(
          `nothing has been published in tree ${tree}; for messages, see: smalti log append, smalti log tail`,
        );
      printTable(
        ["height", "when", "tree", "update", "publisher", "changes"],
        heights.map((row) => [
          String(row.height),
          new Date(row.tsMs).toISOString(),
          treeCell(row),
          row.update.slice(0, 16),
          ...detailCells(row),
        ]),
      );
    });
  logCommands(log);
}

/** Maximum number of pages for one listing. A dishonest host could return continuation cursors forever. */
const heightPagesMax = 1000;

/** Fetches the list of heights page by page: a host scans ten thousand heights per request, and returns a cursor. */
async function fetchHeights(
  server: string,
  { tree, count }: { readonly tree: string | undefined; readonly count: number },
  signal: AbortSignal,
): Promise<HeightRow[]> {
  const heights: HeightRow[] = [];
  let below: number | undefined;
  for (let pages = 0; pages < heightPagesMax && heights.length < count; pages++) {
    const response = await call(server, heightsEndpoint, { limit: count, tree, below }, { signal });
    heights.push(...response.heights);
    const isLower = below === undefined || (response.next ?? 0) < below;
    below = isLower ? response.next : undefined;
    if (below === undefined) break;
  }
  return heights.slice(0, count);
}

/** `smalti diff`: lists the changes between two heights. */
export function diffCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("diff <tree> <a> [b]")
        .description("list the changes in a tree from height a to height b (default: the newest)"),
    ),
  ).action(diff);
}

async function diff(
  tree: string,
  a: string,
  b: string | undefined,
  options: CommonOptions,
): Promise<void> {
  const { client } = await openClient(options);
  const after = b === undefined ? await client.newestHead() : await client.head(heightFlag(b));
  const before = await client.head(heightFlag(a));
  const roots = {
    before: await client.rootOf(before, tree),
    after: await client.rootOf(after, tree),
  };
  if (roots.before === undefined && roots.after === undefined)
    throw new AbsentError(`there is no tree ${tree} at height ${before.height} or ${after.height}`);
  const groups = streamDifferences(client, roots);
  if (options.output === "json")
    return printJsonChanges({ tree, from: before.height, to: after.height }, groups);
  for await (const group of groups)
    await printLines(changesOf(group).map(({ kind, path }) => `${kind} ${path}`));
}

function changesOf(differences: readonly Difference[]): readonly PathChange[] {
  return differences.flatMap(({ path, before, after }) => diffPath(path, before, after));
}

/** Prints nothing until all changes are known, so that a failure leaves no partial document. */
async function printJsonChanges(
  fields: { readonly tree: string; readonly from: number; readonly to: number },
  groups: AsyncIterable<readonly Difference[]>,
): Promise<void> {
  const changes = new Spool<PathChange>();
  try {
    for await (const group of groups) for (const change of changesOf(group)) changes.push(change);
    await printJsonStream({ ...fields, changes });
  } finally {
    changes.close();
  }
}
