// Gives the pending paths of a tree their content: other files first, and then all indices in quick succession.

import { symlinkSync } from "node:fs";
import type { Digest } from "../../../core/base/index.ts";
import { isInForce, type Leaf, type Notice, noticeCovers } from "../../../core/mirror/index.ts";
import { contentRank, copyLeaves } from "../copy/index.ts";
import { locateContent, type MirrorClient, NotKeptError } from "../verify/index.ts";
import { contentKey, type PathRecord } from "./ledger.ts";
import { linkOrCopy, type StagingArea } from "./staging-area.ts";
import { type ExportedTree, isIntact, saveRecord, storedOf } from "./stored-files.ts";

/** A path of a tree that the web root lacks. */
export interface Omission {
  readonly path: string;
  readonly cause: "taken-down" | "unsafe" | "unavailable";
  readonly detail: string;
}

/** The update of one tree. */
export interface Placement {
  readonly tree: ExportedTree;
  readonly client: MirrorClient;
  readonly staging: StagingArea;
  readonly signal: AbortSignal | undefined;
  /** The takedown notices by content, lifted or not. */
  readonly notices: ReadonlyMap<Digest, readonly Notice[]>;
  readonly onOmitted: (omission: Omission) => void;
  /** Resolves once no hook is copying the directory. */
  readonly untilHookEnds: () => Promise<void>;
  /** Counts the paths that were written or adopted, and the downloaded bytes. */
  readonly totals: { files: number; bytes: number };
}

/** Writes the pending files that replace nothing and are no indices. */
export function addFiles(placement: Placement): Promise<void> {
  return placeContent(placement, ({ stored }) => stored === undefined);
}

/** Writes all other pending paths. If content cannot be fetched, it throws, and the indices stay as they were. */
export async function replaceFiles(placement: Placement): Promise<void> {
  const { ledger } = placement.tree;
  await placeContent(placement, () => true);
  for (const batch of ledger.withStatus("pending")) await stage(placement, batch);
  await placement.untilHookEnds();
  for (const batch of ledger.withStatus("pending"))
    ledger.transact(batch, ({ path }) => place(placement, path));
}

async function placeContent(
  placement: Placement,
  selects: (record: PathRecord) => boolean,
): Promise<void> {
  const { ledger } = placement.tree;
  for (const pending of ledger.withStatus("pending", contentRank)) {
    const batch = pending.filter(selects);
    await stage(placement, batch);
    await placement.untilHookEnds();
    ledger.transact(batch, ({ path }) => place(placement, path));
    for (const { wanted } of batch) if (wanted) placement.staging.release(contentKey(wanted.leaf));
  }
}

/** Brings the content of the paths into the staging area, or marks them as omitted. */
async function stage(placement: Placement, batch: readonly PathRecord[]): Promise<void> {
  const { tree, staging, notices, signal } = placement;
  signal?.throwIfAborted();
  staging.open();
  locateAll(placement, batch);
  const omissions: Omission[] = [];
  const missing = new Map<string, Leaf>();
  for (const { path, leaf } of batch.flatMap(({ path, wanted }) =>
    wanted ? [{ path, ...wanted }] : [],
  )) {
    const omission = omissionOf(placement, path, leaf);
    if (omission !== undefined) omissions.push(omission);
    else if (leaf.kind === "link" || (await staging.takeLocal(leaf))) continue;
    else if (notices.get(leaf.digest)?.some((one) => noticeCovers(one, { tree: tree.name, path })))
      omissions.push(...(await downloadIfKept(placement, path, leaf)));
    else missing.set(contentKey(leaf), leaf);
  }
  tree.ledger.transact(omissions, (omission) => omit(placement, omission));
  await download(placement, missing);
}

function omit({ tree, onOmitted }: Placement, omission: Omission): void {
  const { path } = omission;
  const record = tree.ledger.get(path);
  if (record?.stored !== undefined) tree.directory.remove(path);
  saveRecord(tree, { ...record, path, stored: undefined, status: "omitted", order: 0 });
  onOmitted(omission);
}

/** A static mirror serves content only by its path. */
function locateAll({ client, tree }: Placement, batch: readonly PathRecord[]): void {
  for (const { path, wanted } of batch)
    if (wanted?.leaf.kind === "file")
      locateContent(client, wanted.leaf.digest, `${tree.name}/${path}`);
}

function omissionOf({ tree, notices }: Placement, path: string, leaf: Leaf): Omission | undefined {
  const refusal = tree.directory.refusal(path, leaf);
  if (refusal !== undefined) return { path, cause: "unsafe", detail: refusal };
  const about = leaf.kind === "file" ? notices.get(leaf.digest) : undefined;
  const notice = about?.find(
    (one) => isInForce(one) && noticeCovers(one, { tree: tree.name, path }),
  );
  return (
    notice && {
      path,
      cause: "taken-down",
      detail: `taken down by notice ${notice.number}: ${JSON.stringify(notice.reason)}`,
    }
  );
}

async function download(
  { client, staging, totals, signal }: Placement,
  files: ReadonlyMap<string, Leaf>,
): Promise<void> {
  if (files.size > 0)
    totals.bytes += (
      await copyLeaves(client, files, {
        directory: staging.open(),
        onBytes: () => signal?.throwIfAborted(),
      })
    ).bytes;
}

/** All hosts may have erased a file before its notice was lifted. That must not hold up the rest of the tree. */
async function downloadIfKept(
  placement: Placement,
  path: string,
  leaf: Leaf,
): Promise<readonly Omission[]> {
  try {
    await download(placement, new Map([[contentKey(leaf), leaf]]));
    return [];
  } catch (error) {
    if (!(error instanceof NotKeptError)) throw error;
    return [{ path, cause: "unavailable", detail: "no server has it since it was taken down" }];
  }
}

function place(placement: Placement, path: string): void {
  const { tree, staging, totals } = placement;
  const { ledger, directory } = tree;
  const record = ledger.get(path);
  if (record?.wanted === undefined || record.status !== "pending") return;
  const { leaf } = record.wanted;
  // A notice may have arrived since the content was staged.
  const omission = omissionOf(placement, path, leaf);
  if (omission !== undefined) return omit(placement, omission);
  const content = contentKey(leaf);
  const timeS = Math.max(record.wanted.timeS, earliestTime(tree, record, content));
  const temporary = staging.temporary();
  let sharedS = timeS;
  if (leaf.kind === "link") symlinkSync(leaf.target, temporary);
  else {
    linkOrCopy(staging.pathOf(content), temporary);
    sharedS = Math.max(
      timeS,
      ledger.latestCopy(content, (other) => other.path !== path)?.stored?.timeS ?? 0,
    );
    ledger.setSharedTime(content, sharedS);
  }
  directory.setTime(path, sharedS, temporary);
  const stat = directory.moveIn(temporary, path);
  if (leaf.kind === "file" && leaf.executable) directory.expectExecutable(path, stat);
  const stored = { ...storedOf(stat, content), timeS };
  saveRecord(tree, { ...record, stored, status: "current", order: 0 });
  totals.files++;
}

/** New content gets a later second than the file that it replaces, or rsync and `If-Modified-Since` would miss it. */
function earliestTime(tree: ExportedTree, record: PathRecord, content: string): number {
  const { stored } = record;
  if (stored === undefined || stored.content === content) return 0;
  if (!stored.timeS || !isIntact(tree, record)) {
    const foundS = Math.floor((tree.directory.stat(record.path)?.mtimeMs ?? 0) / 1000);
    return foundS === record.wanted?.timeS ? foundS + 1 : 0;
  }
  return (tree.ledger.sharedTime(stored.content) ?? 0) + 1;
}
