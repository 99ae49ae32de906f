import { setTimeout as sleep } from "node:timers/promises";
import { Argument, type Command } from "commander";
import {
  type BlobStoreReport,
  blobStoreEndpoint,
  migrateBlobsEndpoint,
} from "../../app/shared/api/index.ts";
import { bytesText, CodedError } from "../../core/base/index.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import { type CommonOptions, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { runSeed } from "./seed-command.ts";

/** `smalti blobs`: seeds a host's content, shows where it is stored, and moves it. */
export function blobsCommand(program: Command): void {
  const blobs = program
    .command("blobs")
    .description("seed the host's content store, or show or move it: local disk or S3 bucket");
  withOutput(
    withHome(
      blobs
        .command("show")
        .description("show what is in the bucket, and what is still to be moved"),
    ),
  ).action(async (options: CommonOptions) => printReport(await requestReport(options), options));
  withOutput(
    withHome(
      blobs
        .command("migrate")
        .description(
          "move all content to the bucket in the [blobs] s3 setting, or back to disk, while the host runs",
        ),
    ),
  )
    .addArgument(new Argument("<where>").choices(["s3", "disk"]))
    .action(migrate);
  withOutput(
    withHome(
      blobs
        .command("seed <dir>")
        .description(
          "take content from a local copy, so that the host fetches only what is missing",
        ),
    ),
  ).action(runSeed);
}

async function requestReport(options: CommonOptions, target?: string): Promise<BlobStoreReport> {
  if (target === undefined) return callAdminPort(options, blobStoreEndpoint);
  return callAdminPort(options, migrateBlobsEndpoint, { body: JSON.stringify({ in: target }) });
}

async function migrate(destination: string, options: CommonOptions): Promise<void> {
  let report = await requestReport(options, destination);
  const bar = progressBar("moving", "files");
  let total = 0;
  let lastTrouble = "";
  try {
    while (report.isSettled === false) {
      const { waiting = 0, trouble = "" } = report;
      total = Math.max(total, waiting);
      bar.update(total - waiting, total);
      if (trouble !== "" && trouble !== lastTrouble) printStderr(`smalti: ${trouble}; retrying`);
      lastTrouble = trouble;
      await sleep(1000);
      report = await requestReport(options);
    }
  } finally {
    bar.stop();
  }
  if (report.in !== destination)
    throw new CodedError(
      "CONFLICT",
      `another command has moved the content to ${report.in} meanwhile`,
    );
  printReport(report, options);
  if (destination === "disk" && report.trouble !== undefined)
    throw new CodedError(
      "BUCKET_FAILED",
      `all content is on the disk again, but ${report.trouble}; repeat the command, or remove [blobs] s3 from the config and empty the host's prefix yourself`,
    );
  if (destination === "disk" && options.output !== "json")
    printLine(
      "all content is on the disk again; remove [blobs] s3 from the config before the next start",
    );
}

function printReport(report: BlobStoreReport, { output }: CommonOptions): void {
  if (output === "json") return printJson(report);
  const { where = "", files = 0, bytes = 0, hereBytes = 0, waiting = 0, trouble } = report;
  if (where === "")
    return printLine("all content is on this disk; the config names no bucket ([blobs] s3)");
  printTable(
    ["", ""],
    [
      ["bucket", where],
      ["stored in the bucket", `${files} files (${bytesText(bytes)})`],
      ["also on disk", bytesText(hereBytes)],
      [report.in === "s3" ? "left to upload" : "left to download", `${waiting} files`],
      ...(trouble === undefined ? [] : [["problem", trouble]]),
    ],
  );
}
