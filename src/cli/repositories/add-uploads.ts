import { setTimeout as sleep } from "node:timers/promises";
import { parseAddress, refuseUngrantedKey } from "../../app/client/changes/index.ts";
import type { PackageOptions } from "../../app/client/repository/index.ts";
import { additionUpdate, openRepository } from "../../app/client/update/index.ts";
import { collectUploads } from "../../app/client/upload-registry/index.ts";
import { chosenKey, loadRoleKey, openClient, selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";

/** Milliseconds for which an interrupted command may clean up. */
const cleanupMsMax = 5000;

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
  const interrupted = new AbortController();
  let collecting: ReturnType<typeof collectUploads> | undefined;
  const collectAndAdd = async (directory: string): Promise<void> => {
    collecting = collectUploads(command, repository, {
      directory,
      signal: interrupted.signal,
      allowHosts: flags.allowHost,
      secretVariable: /^env:(.*)/.exec(chosenKey(flags) ?? "")?.[1],
      skipExisting: flags.skipExisting,
      sendsStdoutToStderr: flags.output === "json",
      warn: printStderr,
    });
    const update = additionUpdate(await collecting, target, flags);
    await runUpdate(update, { ...flags, ...(loadedKey && { loadedKey }) });
  };
  await withTemporaryDirectory("the uploads", collectAndAdd, () => {
    interrupted.abort();
    return Promise.race([Promise.allSettled([collecting]), sleep(cleanupMsMax)]);
  });
}
