// An update can make an embargoed release fail. These functions say so, beforehand and afterwards.

import { fetchReceipt, listEmbargoes } from "../../app/client/publish/index.ts";
import { type MirrorClient, requestQuorum } from "../../app/client/verify/index.ts";
import { call, refusedReleaseEndpoint } from "../../app/shared/api/index.ts";
import { isSealedTreeName, releasedTreeName } from "../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../core/proof/index.ts";
import { printStderr } from "../lib/output.ts";

/** Warns if a tree has a release that waits. Its paths are encrypted, so nobody can tell whether an update conflicts. */
export async function warnOfWaitingRelease(
  {
    tree,
    trust,
    client,
  }: { readonly tree: string; readonly trust: Trust; readonly client: MirrorClient },
  head: VerifiedHead | undefined,
): Promise<void> {
  if (head?.trees === undefined) return;
  // The list of trees is usually fetched already, so most updates need no request for this.
  const trees = await client.list(head.trees);
  if (!trees.some(({ name }) => isSealedTreeName(name) && releasedTreeName(name) === tree)) return;
  // The publisher may have named servers that are down, which must not stop the update.
  const embargoes = await listEmbargoes(trust, client.servers).catch(() => []);
  for (const { id, tree: sealedTree, phase } of embargoes)
    if (releasedTreeName(sealedTree) === tree && phase !== "void" && phase !== "over")
      printStderr(
        `warning: ${tree} has an embargoed release. If it changes any file that this update changes, the whole release will be refused. In that case, publish it again after: smalti embargo withdraw ${id.slice(0, 16)}`,
      );
}

/** Describes the newest embargoed release of a tree, if a receipt proves that it was refused. */
export async function describeRefusedRelease(
  tree: string,
  trust: Trust,
  servers: readonly string[],
): Promise<string | undefined> {
  const receipts = await requestQuorum(servers, async (server, signal) => {
    const id = await call(server, refusedReleaseEndpoint, { tree }, { signal });
    return id && fetchReceipt(trust, [server], id);
  });
  const refused = receipts.find((receipt) => receipt?.tree === tree && receipt.height === 0);
  if (refused === undefined) return undefined;
  const { id, outcome, conflicts } = refused;
  const cause =
    outcome === "conflict"
      ? `conflict: another update changed ${conflicts.map((path) => JSON.stringify(path)).join(", ")} first`
      : outcome;
  return `the last embargoed release of ${tree}, ${id.slice(0, 16)}, was refused (${cause}); publish it again, unless you already have`;
}
