import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { scanDirectory } from "../../app/client/local/index.ts";
import { planPublish, publishChanges } from "../../app/client/publish/index.ts";
import type { EpochTrust, MirrorClient } from "../../app/client/verify/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { type CommonOptions, loadRoleKey, selectServers } from "../lib/context.ts";
import { withTemporaryDirectory } from "../lib/temporary.ts";

/** Adds one small file to a tree. `head` is the newest state. Returns the height that published the file. */
export async function publishText(
  {
    trust,
    client,
    head,
  }: { readonly trust: EpochTrust; readonly client: MirrorClient; readonly head: VerifiedHead },
  { tree, path, text }: { readonly tree: string; readonly path: string; readonly text: string },
  options: CommonOptions,
): Promise<number> {
  return withTemporaryDirectory("a small file", async (directory) => {
    await mkdir(dirname(join(directory, path)), { recursive: true });
    await writeFile(join(directory, path), text);
    const local = await scanDirectory(directory);
    const differences = await client.differences(head, tree, local);
    const plan = planPublish({ tree, baseHeight: head.height, differences, delete: false });
    const { signer } = await loadRoleKey(options, "publisher");
    const writers = selectServers(options, trust);
    return (await publishChanges({ trust, writers, signer, plan, local })).verified.height;
  });
}
