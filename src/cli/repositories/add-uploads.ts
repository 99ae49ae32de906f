import { parseAddress, refuseUngrantedKey } from "../../app/client/changes/index.ts";
import type { PackageOptions } from "../../app/client/repository/index.ts";
import { additionUpdate, openRepository } from "../../app/client/update/index.ts";
import { collectUploads } from "../../app/client/upload-registry/index.ts";
import { chosenKey, loadRoleKey, openClient, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";

const signals = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** `smalti add --run`. */
export async function addUploads(
  command: string,
  target: string,
  flags: UpdateFlags & PackageOptions & { readonly allowHost?: readonly string[] },
): Promise<void> {
  // A wrong key, grant or network must fail before the command, which may push a tag.
  const loadedKey = flags.dryRun === true ? undefined : await loadRoleKey(flags, "publisher");
  const { trust, client } = await openClient(flags);
  const repository = await openRepository(client, target);
  if (loadedKey !== undefined) {
    const publisher = {
      trust,
      loadKey: async () => loadedKey,
      writers: () => selectServers(flags, trust),
    };
    await refuseUngrantedKey({ ...publisher, tree: parseAddress(target).tree }, {});
  }
  await withTemporaryDirectory("the uploads", async (directory) => {
    const interrupted = new AbortController();
    const interrupt = (): void => interrupted.abort();
    for (const name of signals) process.prependOnceListener(name, interrupt);
    const uploads = await collectUploads(command, repository, {
      directory,
      signal: interrupted.signal,
      allowHosts: flags.allowHost,
      secretVariable: /^env:(.*)/.exec(chosenKey(flags) ?? "")?.[1],
      skipExisting: flags.skipExisting,
      sendsStdoutToStderr: flags.output === "json",
      warn: printStderr,
    });
    for (const name of signals) process.off(name, interrupt);
    await runUpdate(additionUpdate(uploads, target, flags), {
      ...flags,
      ...(loadedKey && { loadedKey }),
    });
  });
}
