import type { PackageOptions } from "../../app/client/repository/index.ts";
import { additionUpdate, openRepository } from "../../app/client/update/index.ts";
import { collectUploads } from "../../app/client/upload-registry/index.ts";
import { loadRoleKey, openClient } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";

/** `smalti add --run`. */
export async function addUploads(
  command: string,
  target: string,
  flags: UpdateFlags & PackageOptions,
): Promise<void> {
  // A wrong key or network must fail before the command, which may push a tag.
  const key = flags.dryRun === true ? {} : { loadedKey: await loadRoleKey(flags, "publisher") };
  const repository = await openRepository((await openClient(flags)).client, target);
  await withTemporaryDirectory("the uploads", async (directory) => {
    const uploads = await collectUploads(command, repository, {
      directory,
      skipExisting: flags.skipExisting,
      sendsStdoutToStderr: flags.output === "json",
      warn: printStderr,
    });
    await runUpdate(additionUpdate(uploads, target, flags), { ...flags, ...key });
  });
}
