import { setTimeout as sleep } from "node:timers/promises";
import { Argument, type Command } from "commander";
import { loadConfig } from "../../app/host/config/index.ts";
import { askJson } from "../../app/shared/http/index.ts";
import type { BlobsReport } from "../../io/ports/index.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { bytesText, note, say, sayJson, sayTable } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";

type Report = Pick<BlobsReport, "in"> & Partial<BlobsReport>;

/** `smalti blobs`: shows where the running host stores its content, and moves it. */
export function blobsCommand(program: Command): void {
  const blobs = program
    .command("blobs")
    .description("content of the running host: on the disk or in a bucket");
  withOutput(
    withHome(
      blobs
        .command("show")
        .description("show what is in the bucket, and what is still to be moved"),
    ),
  ).action(async (options: CommonOptions) => tell(await ask(options), options));
  withOutput(
    withHome(
      blobs
        .command("migrate")
        .description(
          "move all content to the bucket of [blobs] s3, or back to the disk, while the host runs",
        ),
    ),
  )
    .addArgument(new Argument("<where>").choices(["s3", "disk"]))
    .action(migrate);
}

async function ask(options: CommonOptions, target?: string): Promise<Report> {
  const { admin } = await loadConfig(homeDirectory(options));
  const order = {
    method: "POST" as const,
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ in: target }),
  };
  return askJson<Report>(`http://${admin.listen}/blobs`, target === undefined ? {} : order);
}

async function migrate(where: string, options: CommonOptions): Promise<void> {
  let report = await ask(options, where);
  const bar = progressBar("moving", "files");
  let total = 0;
  let told = "";
  try {
    while (report.isSettled === false) {
      const { waiting = 0, trouble = "" } = report;
      total = Math.max(total, waiting);
      bar.update(total - waiting, total);
      if (trouble !== "" && trouble !== told) note(`smalti: ${trouble}; retrying`);
      told = trouble;
      await sleep(1000);
      report = await ask(options);
    }
  } finally {
    bar.stop();
  }
  tell(report, options);
  if (where === "disk" && options.output !== "json")
    say(
      "all content is on the disk again; remove [blobs] s3 from the config before the next start",
    );
}

function tell(report: Report, { output }: CommonOptions): void {
  if (output === "json") return sayJson(report);
  const { where = "", files = 0, bytes = 0, hereBytes = 0, waiting = 0, trouble } = report;
  if (where === "")
    return say("all content is on this disk; the config names no bucket ([blobs] s3)");
  sayTable(
    ["", ""],
    [
      ["bucket", where],
      ["stored there", `${files} files (${bytesText(bytes)})`],
      ["of these also on the disk", bytesText(hereBytes)],
      [report.in === "s3" ? "still to copy there" : "still to copy back", `${waiting} files`],
      ...(trouble === undefined ? [] : [["problem", trouble]]),
    ],
  );
}
