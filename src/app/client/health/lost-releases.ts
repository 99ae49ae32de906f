import type { Trust } from "../../../core/proof/index.ts";
import { call, refusedReleaseEndpoint } from "../../shared/api/index.ts";
import { fetchReceipt } from "../publish/index.ts";
import { requestQuorum } from "../verify/index.ts";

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
