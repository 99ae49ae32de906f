// Who published a height, and how much it changed. Both are verified: a server can withhold them, but not invent them.

import { withBuilders } from "../../app/client/builders/index.ts";
import { certifiedPolicy, compareTrees, requestStatus } from "../../app/client/publish/index.ts";
import {
  type EpochTrust,
  type MirrorClient,
  NoHonestServerError,
  requestAny,
} from "../../app/client/verify/index.ts";
import type { HeightRow } from "../../app/shared/api/index.ts";
import { forEachConcurrent } from "../../app/shared/async/index.ts";
import { bytesText, CodedError, type Digest, isDigest } from "../../core/base/index.ts";
import {
  type Difference,
  noticesTree,
  type Policy,
  signedSource,
} from "../../core/mirror/index.ts";
import type { VerifiedReceipt } from "../../core/proof/index.ts";
import { buildersText } from "../lib/builder-names.ts";

/** Counting stops after about this many changes of one height. */
const countedChangesMax = 50_000;
const concurrentRows = 8;

/** The number of files and links that a height changed. */
interface ChangeSize {
  readonly added: number;
  readonly changed: number;
  readonly deleted: number;
  /** The size of the added and changed files. */
  readonly bytes: number;
  /** Whether counting stopped early, so that the numbers are lower bounds. */
  readonly isPartial: boolean;
}

/** A row of `smalti log`. What no server can prove any more is `undefined`. */
export interface DetailedRow extends HeightRow {
  readonly publisher: string | undefined;
  /** The keys that signed the update, if it needed several. */
  readonly builders: readonly string[] | undefined;
  /** The name in the publisher's current grant. */
  readonly publisherName: string | undefined;
  readonly changes: ChangeSize | undefined;
  /** For a height without a tree: whether it is a takedown notice, not a change of the policy. */
  readonly isNotice: boolean | undefined;
}

type UpdateAt = Pick<HeightRow, "height" | "tree" | "update">;

export interface Session {
  readonly trust: EpochTrust;
  readonly client: MirrorClient;
}

/** Adds the publisher and the size of the change to each row. */
export async function withDetails(
  rows: readonly HeightRow[],
  session: Session,
): Promise<readonly DetailedRow[]> {
  const policy = await certifiedPolicy(session.trust, session.client.servers).catch(ifUnavailable);
  const detailed: DetailedRow[] = [];
  await forEachConcurrent([...rows.entries()], concurrentRows, async ([i, row]) => {
    const [receipt, changes] =
      row.tree === ""
        ? []
        : await Promise.all([
            fetchPublisherReceipt(row, session, policy).catch(ifUnavailable),
            measure(row, session.client).catch(ifUnavailable),
          ]);
    const { publisher, builders } = receipt ?? {};
    const publisherName = policy?.publishers.find(({ key }) => key === publisher)?.name;
    const notices =
      row.tree === ""
        ? await measure({ ...row, tree: noticesTree }, session.client).catch(ifUnavailable)
        : undefined;
    detailed[i] = {
      ...row,
      isNotice: notices && notices.added > 0,
      publisher,
      publisherName,
      builders,
      changes,
    };
  });
  return detailed;
}

/** Returns the cell `tree` of a row. */
export function treeCell({ tree, isNotice }: DetailedRow): string {
  if (tree !== "") return tree;
  if (isNotice === undefined) return "(policy or takedown)";
  return isNotice ? "(takedown)" : "(policy)";
}

/** Returns the cells `publisher` and `changes` of a row. */
export function detailCells({
  tree,
  publisher,
  publisherName = "",
  builders,
  changes,
}: DetailedRow): readonly string[] {
  if (tree === "") return ["", ""];
  const who =
    publisher === undefined
      ? "unknown"
      : `${buildersText(builders ?? [publisher])} ${publisherName}`.trim();
  if (changes === undefined) return [who, "unknown"];
  const { added, changed, deleted, bytes, isPartial } = changes;
  return [
    who,
    `${isPartial ? "at least " : ""}${added} added, ${changed} changed, ${deleted} deleted, ${bytesText(bytes)}`,
  ];
}

function ifUnavailable(error: unknown): undefined {
  if (error instanceof NoHonestServerError || (error as CodedError).code === "NO_SERVER")
    return undefined;
  throw error;
}

/** Fetches the receipt of the publisher's update at a height. If its grant needs builders, one server cannot hide them. */
export async function fetchPublisherReceipt(
  row: UpdateAt,
  session: Session,
  policy: Policy | undefined,
): Promise<VerifiedReceipt | undefined> {
  const verified = await fetchOriginalReceipt(row, session);
  const grant = policy?.publishers.find(({ key }) => key === verified?.publisher);
  if (verified === undefined || grant?.approval === undefined) return verified;
  const servers = { trust: session.trust, writers: session.client.servers };
  return (await withBuilders({ verified }, servers)).verified;
}

/** A threshold key publishes the updates that it signs, and names the publisher's own update as its source. */
async function fetchOriginalReceipt(
  row: UpdateAt,
  session: Session,
): Promise<VerifiedReceipt | undefined> {
  if (!isDigest(row.update)) return undefined;
  const receipt = await fetchReceiptAt(row.update, row, session);
  const [kind, id] = receipt.source.split(" ");
  if (kind !== signedSource || !isDigest(id)) return receipt;
  return (await fetchReceiptAt(id, row, session).catch(ifUnavailable)) ?? receipt;
}

/** Fetches the receipt of an update that made this height. Does not wait for one. */
async function fetchReceiptAt(
  id: Digest,
  { height, tree }: UpdateAt,
  { trust, client }: Session,
): Promise<VerifiedReceipt> {
  const ranked = client.standings.map(({ url }) => url);
  const { response } = await requestAny(ranked, async (server, signal) => {
    const found = (await requestStatus(trust, server, { id, signal })).settled?.verified;
    if (found?.height === height && found.tree === tree) return found;
    throw new CodedError("WRONG_PROOF", `it has no valid receipt for height ${height}`);
  });
  return response;
}

async function measure({ height, tree }: HeightRow, client: MirrorClient): Promise<ChangeSize> {
  const rootAt = async (at: number): Promise<Digest | undefined> =>
    at === 0 ? undefined : client.rootOf(await client.head(at), tree);
  const [before, after] = await Promise.all([rootAt(height - 1), rootAt(height)]);
  // Rows are measured concurrently, so none may clear the client's cache.
  const uncached = {
    fetchNodes: (digests: Iterable<Digest>) => client.fetchNodes(digests, { isTransient: true }),
    trim: () => undefined,
  };
  let size: ChangeSize = { added: 0, changed: 0, deleted: 0, bytes: 0, isPartial: false };
  for await (const batch of compareTrees(uncached, { before, after })) {
    if (size.added + size.changed + size.deleted >= countedChangesMax)
      return { ...size, isPartial: true };
    size = batch.reduce(including, size);
  }
  return size;
}

function including(size: ChangeSize, { before, after }: Difference): ChangeSize {
  if (after === undefined) return { ...size, deleted: size.deleted + 1 };
  const kind = before === undefined ? "added" : "changed";
  return {
    ...size,
    [kind]: size[kind] + 1,
    bytes: size.bytes + (after.kind === "file" ? after.size : 0),
  };
}
