import { type Command, Option } from "commander";
import { loadConfig } from "../../app/host/config/index.ts";
import { collectGarbageEndpoint } from "../../app/shared/api/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";

/** Request timeout, milliseconds. Garbage collection of millions of files is slow. */
const timeoutMs = 3_600_000;

/** `smalti gc`: makes the running host collect garbage now. */
export function gcCommand(program: Command): void {
  withOutput(
    withHome(
      program
        .command("gc")
        .description("delete the running host's content that no retained height refers to"),
    ),
  )
    .option("--dry-run", "only show what would be removed")
    .addOption(
      new Option(
        "--accept-loss",
        "also delete the content of retained heights whose directories are lost",
      ).conflicts("dryRun"),
    )
    .action(collect);
}

async function collect(
  options: CommonOptions & { readonly dryRun?: boolean; readonly acceptLoss?: boolean },
): Promise<void> {
  const { retain } = await loadConfig(homeDirectory(options));
  const isDry = options.dryRun === true;
  const request = {
    body: JSON.stringify({ dry: isDry, acceptLoss: options.acceptLoss }),
    timeoutMs,
  };
  const report = await callAdminPort(options, collectGarbageEndpoint, request).catch(
    (error: unknown) => {
      if (error instanceof Error && error.message.includes("ECONNREFUSED"))
        error.message +=
          "; start the host, or run this command where it runs (docker exec, kubectl exec)";
      throw error;
    },
  );
  if (options.output === "json") return printJson({ ...report, isDry });
  const { heights, blobs, removed, removedBytes, freedBytes, missing, fetched } = report;
  const more = heights.more.length === 0 ? "" : `, and ${heights.more.join(", ")}`;
  printTable(
    ["", ""],
    [
      ["heights kept", `${heights.from}…${heights.newest}${more} (heights = "${retain.heights}")`],
      ["blobs before", String(blobs)],
      [isDry ? "would be removed" : "removed", `${removed} (${bytesText(removedBytes)})`],
      [`taken down, ${isDry ? "would be erased" : "erased"}`, String(report.erased ?? 0)],
      ["freed in packs", bytesText(freedBytes)],
      ["missing from kept heights", `${missing}${isDry ? "" : `, ${fetched} fetched`}`],
    ],
  );
  if (removed === 0 && retain.heights === "all")
    printLine(
      'every height is kept; to free the space of old versions, set [retain] heights = "1" or another number, restart the host, and run this again',
    );
  if (missing > fetched && !isDry)
    printLine(
      pc.yellow("no other host could supply the remaining missing content; try again later"),
    );
}
