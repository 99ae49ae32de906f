import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { seedDirectory } from "../../app/host/copies/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";

const progressEveryMs = 10_000;

/** `smalti blobs seed`: gives a host the content of a local directory. */
export async function runSeed(directory: string, options: CommonOptions): Promise<void> {
  const home = homeOf(homeDirectory(options), await loadConfig(homeDirectory(options)));
  let printedMs = performance.now();
  const report = await seedDirectory(directory, home, {
    onSkipped: (path, reason) =>
      printStderr(`smalti: skipped ${JSON.stringify(path)}, which cannot be read (${reason})`),
    onFile: (files) => {
      if (performance.now() < printedMs + progressEveryMs) return;
      printedMs = performance.now();
      printStderr(`seeding: ${files} files so far`);
    },
  });
  if (options.output === "json") return printJson(report);
  const { files, bytes, reflinked, copied, present, skipped } = report;
  printLine(
    `seeded ${files} files (${bytesText(bytes)}): ${reflinked} reflinked, ${copied} copied, ${present} already present; ${skipped} skipped`,
  );
  printLine(
    "the host takes the published ones instead of downloading them, and never serves the others",
  );
}
