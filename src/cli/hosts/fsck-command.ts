import type { Command } from "commander";
import { homeOf, loadConfig, loadGenesis } from "../../app/host/config/index.ts";
import { fsck } from "../../app/host/fsck/index.ts";
import { blobStoreOptions, defaultPorts, hasTooFewPeers } from "../../app/host/node/index.ts";
import type { FsckProblem, FsckReport } from "../../app/shared/api/index.ts";
import { bytesText, CodedError } from "../../core/base/index.ts";
import { rebuildWarning } from "../../io/ports/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";

interface FsckFlags extends CommonOptions {
  readonly repair?: boolean;
}

/** `smalti fsck`: checks the data of a running or stopped host, from the log down to every byte. */
export function fsckCommand(program: Command): void {
  withOutput(
    withHome(
      program
        .command("fsck")
        .description(
          "check a host's data: the transparency log, directories, and all file content",
        ),
    ),
  )
    .option("--repair", "fetch missing or damaged content from other hosts")
    .option(
      "--from <url...>",
      "hosts from which a stopped host fetches (default: the hosts that this one follows, and the writers)",
    )
    .action(run);
}

async function run(options: FsckFlags): Promise<void> {
  const directory = homeDirectory(options);
  const isChosen = options.from !== undefined;
  const bar = progressBar("checking", "files");
  const report = await fsck(directory, {
    repair:
      options.repair === true
        ? { servers: await neighbours(directory, options), isChosen }
        : undefined,
    onFiles: (files) => bar.update(files, undefined),
    blobOptions: blobStoreOptions,
    isIrreplaceable: async (host) => hasTooFewPeers(host, await loadGenesis(host.home.genesisFile)),
    openState: defaultPorts.openState,
  }).finally(() => bar.stop());
  if (options.output === "json") printJson(report);
  else printReport(report);
  const unrepaired = report.problems.filter(({ isRepaired }) => !isRepaired);
  const remaining = unrepaired.length + report.unlisted.unrepaired;
  if (remaining === 0) return;
  const advice = adviceFor(new Set(unrepaired.map(({ kind }) => kind)), options);
  throw new CodedError("INCOMPLETE", `${remaining} problems remain; ${advice}`);
}

function adviceFor(kinds: ReadonlySet<FsckProblem["kind"]>, { repair }: FsckFlags): string {
  if (kinds.has("log") || kinds.has("height") || kinds.has("directory"))
    return `the state is damaged: stop the host, move data/state away and start the host, which rebuilds it; ${rebuildWarning}`;
  if (repair !== true)
    return "repair them with --repair; a running host also repairs content by itself";
  if (kinds.has("snapshot"))
    return "keep data/state, which a damaged snapshot cannot restore, until the next epoch has replaced that; an administrator begins one with: smalti epoch end";
  return "no host could supply the content; upload it again (smalti publish DIR TREE --checksum), seed it (smalti blobs seed DIR), or stop the host and try other hosts with --from";
}

async function neighbours(directory: string, options: FsckFlags): Promise<readonly string[]> {
  if (options.from !== undefined) return options.from;
  const config = await loadConfig(directory);
  const { writers } = await loadGenesis(homeOf(directory, config).genesisFile);
  return [...new Set([...config.sync.from, ...writers.map(({ http }) => http)])];
}

function printReport(report: FsckReport): void {
  const { leaves, heights, directories, files, bytes, problems, unlisted } = report;
  printLine(
    `${leaves} leaves, ${heights} heights, ${directories} directory nodes, ${files} files (${bytesText(bytes)}) checked`,
  );
  for (const { kind, what, detail, isRepaired } of problems)
    printLine(
      `${isRepaired ? pc.green("repaired") : pc.red("damaged")} ${kind} ${what}: ${detail}`,
    );
  const more = unlisted.repaired + unlisted.unrepaired;
  if (more > 0) printLine(`and ${more} more problems, of which ${unlisted.repaired} are repaired`);
  if (problems.length === 0) printLine(pc.green("everything matches the log"));
}
