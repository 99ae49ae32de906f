import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { foundingHeight, provenSplit } from "../../app/client/administration/index.ts";
import { exportTree } from "../../app/client/copy/index.ts";
import {
  ApprovalNeededError,
  fetchChangeList,
  requestStatus,
  resubmit,
} from "../../app/client/publish/index.ts";
import {
  EpochTrust,
  MirrorClient,
  type NoticeBoard,
  NotKeptError,
} from "../../app/client/verify/index.ts";
import { viewOfState } from "../../app/client/view/index.ts";
import {
  admitGroupEndpoint,
  call,
  groupAdmittedEndpoint,
  heightUpdatesEndpoint,
  splitsEndpoint,
  undefinedIfMalformed,
} from "../../app/shared/api/index.ts";
import { type JsonObject, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, type Digest, fromBase64 } from "../../core/base/index.ts";
import { firstEpochOf } from "../../core/committee/index.ts";
import {
  type ChangeList,
  type Leaf,
  noticesTree,
  readTakedown,
  readUpdate,
} from "../../core/mirror/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { networkAfterSplit, type SplitGroup } from "../../core/split/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { exitCodes } from "../lib/exit-codes.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";

/** `smalti split rejoin`: submits to this group what the other one published since the split. */
export async function rejoin(options: CommonOptions & { readonly other: string }): Promise<void> {
  const to = await loadNewestTrust(options, { mayBeStale: true });
  const { verifier } = to;
  const { parent } = firstEpochOf(to.network);
  if (parent === undefined)
    throw new CodedError(
      "NO_SIBLING",
      "this network did not come from a split, so there is no other group",
    );
  const other = options.other.replace(/\/+$/, "");
  const { network: group, groups } = await call(other, splitsEndpoint, {});
  const sibling = groups
    .map((row) => provenSplit(row, { network: parent.network, verifier }))
    .find((split) => split.ok && split.value.group.group === group);
  const isOther = group !== to.network.group;
  if (sibling?.ok !== true || sibling.value.parent !== parent.network || !isOther)
    throw new CodedError("NO_SIBLING", `${other} is not a host of the other group of this split`);
  const { group: split } = sibling.value;
  const theirs = networkAfterSplit(parent.network, split);
  if (!theirs.ok) throw new CodedError(theirs.error.code, theirs.error.detail);
  const writers = selectServers(options, to);
  await admitGroup(writers, split);
  const from = new EpochTrust({ network: theirs.value, verifier });
  // The last checkpoint before the split may have reached only one group.
  const since = Math.min(split.plan.parent.height, await foundingHeight(to, writers));
  const rows = await resubmitAll({ to, writers, from, other }, since);
  if (options.output === "json") return printJson(rows);
  if (rows.length === 0) return printLine("the other group has published nothing since the split");
  printTable(
    ["their height", "tree", "update", "outcome here"],
    rows.map(({ height, tree, id, outcome }) => [String(height), tree, id.slice(0, 16), outcome]),
  );
}

/** How long a writer may take to admit the other group, and the poll interval, milliseconds. */
const admitMs = 10_000;
const pollMs = 100;

/**
 * Makes this group accept updates that publishers signed for the other group. One writer that succeeds is enough.
 * Throws the first writer's error if all fail.
 */
export async function admitGroup(
  writers: readonly string[],
  sibling: Pick<SplitGroup, "group" | "wire">,
): Promise<void> {
  const results = await Promise.allSettled(writers.map((writer) => admitAt(writer, sibling)));
  const [first] = results;
  if (first?.status === "rejected" && results.every(({ status }) => status === "rejected"))
    throw first.reason;
}

async function admitAt(
  writer: string,
  { group, wire }: Pick<SplitGroup, "group" | "wire">,
): Promise<void> {
  const timeoutMs = 5000;
  await call(writer, admitGroupEndpoint, {}, { body: wire, timeoutMs });
  for (const startedMs = Date.now(); Date.now() < startedMs + admitMs; await sleep(pollMs)) {
    if (await call(writer, groupAdmittedEndpoint, { group }, { timeoutMs })) return;
  }
  throw new CodedError(
    "NO_QUORUM",
    `${writer} did not admit the other group within ${admitMs / 1000} s`,
  );
}

// ── updates ──

interface ListedHeight {
  readonly height: number;
  readonly update: string;
}

/** Page size of the list of heights; servers return no more. */
const heightsPerPage = 1000;

/** Yields the update of each height after `since`, up to `newest`. Throws INCOMPLETE if the server omits one. */
export async function* heightsAfter(
  server: string,
  { since, newest }: { readonly since: number; readonly newest: number },
): AsyncGenerator<ListedHeight> {
  for (let next = since + 1; next <= newest;) {
    const below = Math.min(next + heightsPerPage, newest + 1);
    const page = await call(server, heightUpdatesEndpoint, { limit: heightsPerPage, below }).catch(
      undefinedIfMalformed,
    );
    const listed = new Map(page?.heights.map((row) => [row.height, row]));
    for (; next < below; next++) {
      const row = listed.get(next);
      if (row === undefined)
        throw new CodedError(
          "INCOMPLETE",
          `${server} does not list the update of height ${next}; try another host of that group with --other`,
        );
      yield row;
    }
  }
}

const takenDownOutcome = "has a file that was taken down; publish the others here again";

interface Resubmitted {
  readonly height: number;
  readonly tree: string;
  readonly id: string;
  readonly outcome: string;
}

interface RejoinContext {
  readonly to: Trust;
  readonly writers: readonly string[];
  readonly from: Trust;
  readonly other: string;
}

/** Any other failure ends the command: a second run would publish that update after the later ones. */
function isLasting(error: unknown): error is Error {
  if (error instanceof ServerError) return error.status < 500 && error.status !== 429;
  return error instanceof NotKeptError;
}

/** Resubmits what the other group published since the split, in its order. */
async function resubmitAll(context: RejoinContext, since: number): Promise<readonly Resubmitted[]> {
  const { from: trust, other } = context;
  const maxAgeS = Number.POSITIVE_INFINITY;
  const client = new MirrorClient({ trust, servers: [other], maxAgeS });
  const head = await client.newestHead();
  const source = { client, notices: await viewOfState(client, head).notices() };
  const rows: Resubmitted[] = [];
  for await (const listed of heightsAfter(other, { since, newest: head.height })) {
    const row = await resubmitOne(listed, source, context).catch(async (error: unknown) => {
      // The completion of a threshold key, for example, has no receipt for its height.
      const [before, after] = await Promise.all(
        [listed.height - 1, listed.height].map((height) =>
          height > 0 ? client.head(height) : undefined,
        ),
      );
      if (before?.trees === after?.trees) return undefined;
      if (!isLasting(error)) throw error;
      process.exitCode = exitCodes.incomplete;
      const outcome = `not copied: ${error.message.replaceAll(/\s+/g, " ")}`;
      return { height: listed.height, tree: "", id: listed.update, outcome };
    });
    if (row !== undefined) rows.push(row);
  }
  return rows;
}

/**
 * Resubmits an update after verifying its receipt. Policy changes are skipped, since each group manages its own rights.
 */
async function resubmitOne(
  { height, update: id }: ListedHeight,
  { client, notices }: { readonly client: MirrorClient; readonly notices: NoticeBoard },
  { to, writers, from, other }: RejoinContext,
): Promise<Resubmitted | undefined> {
  const { settled } = await requestStatus(from, other, { id });
  if (settled?.verified.height !== height)
    throw new ServerError(
      other,
      200,
      "WRONG_PROOF",
      `the update ${id} did not produce height ${height}`,
    );
  const wire = fromBase64(String((settled.receipt as JsonObject)["record"])) ?? new Uint8Array(0);
  const notice = [from.network, firstEpochOf(from.network).parent?.network ?? from.network]
    .map(({ group }) => readTakedown(wire, group, from.verifier))
    .find(({ ok }) => ok);
  if (notice?.ok) {
    const { lifts, content } = notice.value.record;
    const outcome = `not copied: a ${lifts === 0 ? "takedown" : "lift"} of ${content}; repeat it here`;
    return { height, tree: noticesTree, id, outcome };
  }
  const update = readUpdate(wire, undefined, from.verifier);
  if (!update.ok) return undefined;
  const { record } = update.value;
  const { bytes: changes, list } = await fetchChangeList(record, [other]);
  if ((await notices.firstTakenDown(list)) !== undefined)
    return { height, tree: record.tree, id, outcome: takenDownOutcome };
  const directory = await mkdtemp(join(tmpdir(), "smalti-rejoin-"));
  try {
    const files = await fetchFiles(client, list, directory);
    const submission = { trust: to, writers, update: update.value, changes, files };
    const outcome = await resubmit(submission)
      .then(({ verified }): string => verified.outcome)
      .catch((error: unknown) => {
        if (error instanceof ApprovalNeededError) return "lacks signatures; publish it here again";
        if (error instanceof ServerError && error.code === "TAKEN_DOWN") return takenDownOutcome;
        throw error;
      });
    return { height, tree: record.tree, id, outcome };
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** Downloads the files of a change list to a directory. Returns their local paths by digest. */
async function fetchFiles(
  client: MirrorClient,
  list: ChangeList,
  directory: string,
): Promise<ReadonlyMap<Digest, string>> {
  const leaves = new Map<string, Leaf>();
  const files = new Map<Digest, string>();
  // Numbers serve as names, since different paths of a tree may be equal on this file system.
  for (const [i, { leaf }] of list.changes.entries()) {
    if (leaf?.kind !== "file" || files.has(leaf.digest)) continue;
    leaves.set(String(i), leaf);
    files.set(leaf.digest, join(directory, String(i)));
  }
  await exportTree(client, leaves, { directory });
  return files;
}
