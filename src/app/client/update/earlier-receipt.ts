import { CodedError } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { PublisherSession } from "../changes/index.ts";
import { fetchNewestReceipt, type Published } from "../publish/index.ts";

/** Returns the receipt of the update that produced a tree's content at a state; `undefined` if there is no such tree. */
export async function fetchEarlierReceipt(
  { client, trust, writers }: PublisherSession,
  tree: string,
  head: VerifiedHead | undefined,
): Promise<Pick<Published, "receipt"> | undefined> {
  const root = await client.rootOf(head, tree);
  if (root === undefined) return undefined;
  const found = await fetchNewestReceipt(trust, writers(), tree);
  if ((await client.rootOf(found.verified.state, tree)) === root) return found;
  throw new CodedError(
    "WRONG_PROOF",
    `the servers returned no receipt for the current content of ${tree}; try other servers with --from`,
  );
}
