// How `get` and `cat` follow takedown notices.

import { Option } from "commander";
import type { WithheldFile } from "../../app/client/copy/index.ts";
import { NoticeBoard } from "../../app/client/verify/index.ts";
import { exitCodes } from "../lib/exit-codes.ts";
import { printStderr } from "../lib/output.ts";
import { printableJson } from "../lib/printable.ts";
import type { OpenedTarget } from "./open-target.ts";

/** The value of {@link ignoreTakedownsOption}. */
export interface TakedownFlags {
  readonly ignoreTakedowns?: boolean;
}

export function ignoreTakedownsOption(): Option {
  return new Option(
    "--ignore-takedowns",
    "also request files that were taken down; a mirror that ignores notices may have them",
  );
}

/** Returns the notices that a download follows: those of the newest state, whichever height it reads. */
export async function openNotices(
  { client, newest }: OpenedTarget,
  { ignoreTakedowns }: TakedownFlags,
): Promise<NoticeBoard> {
  return NoticeBoard.open(client, ignoreTakedowns === true ? undefined : await newest());
}

/** Names the files that a download left out, and sets the exit code if there are any. */
export function reportWithheld(files: Iterable<WithheldFile>): void {
  for (const { path, notice, reason } of files) {
    printStderr(`withheld: ${path}, by notice ${notice}: ${printableJson(reason)}`);
    process.exitCode = exitCodes.withheld;
  }
}
