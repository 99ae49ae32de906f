// How `get` and `cat` follow takedown notices.

import { Option } from "commander";
import type { WithheldFile } from "../../app/client/copy/index.ts";
import { exitCodes } from "../lib/exit-codes.ts";
import { printStderr } from "../lib/output.ts";
import { printableJson } from "../lib/printable.ts";

export function ignoreTakedownsOption(): Option {
  return new Option(
    "--ignore-takedowns",
    "also request files that were taken down; a mirror that ignores notices may have them",
  );
}

/** Names the files that a download left out, and sets the exit code if there are any. */
export function reportWithheld(files: Iterable<WithheldFile>): void {
  for (const { path, notice, reason } of files) {
    printStderr(`withheld: ${path}, by notice ${notice}: ${printableJson(reason)}`);
    process.exitCode = exitCodes.withheld;
  }
}
