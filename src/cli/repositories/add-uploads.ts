import type { PackageOptions } from "../../app/client/repository/index.ts";
import { additionUpdate, openRepository } from "../../app/client/update/index.ts";
import { collectUploads } from "../../app/client/upload-registry/index.ts";
import { loadRoleKey, openClient } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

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
    const interrupted = new AbortController();
    const interrupt = (): void => interrupted.abort();
    for (const name of signals) process.prependOnceListener(name, interrupt);
    const uploads = await collectUploads(command, repository, {
      directory,
      signal: interrupted.signal,
      skipExisting: flags.skipExisting,
      sendsStdoutToStderr: flags.output === "json",
      warn: printStderr,
    });
    for (const name of signals) process.off(name, interrupt);
    await runUpdate(additionUpdate(uploads, target, flags), { ...flags, ...key });
  });
}
