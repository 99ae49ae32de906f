import type { Leaf } from "../../../core/mirror/index.ts";
import type { OwnedDestination } from "../directory/index.ts";
import { batchesOf } from "../local/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import type { CopyIndex, IndexWriter } from "./copy-index.ts";
import type { CopyPlan, CopyStep } from "./copy-plan.ts";
import { Target } from "./export-target.ts";
import { type ExportResult, fillTarget, type MissingLeaf } from "./export-tree.ts";
import { itemOf, type Part, rowOf, type Stamp, stampOf } from "./listing.ts";
import { SpareFiles } from "./spare-files.ts";
import { writeRanks } from "./write-rank.ts";

/** Entries that are in memory at once. The link is idle for a round trip between two batches. */
const defaultBatchEntries = 16_384;

/** Where a plan is applied. */
interface ApplyOptions {
  readonly destination: OwnedDestination;
  /** The index to renew. The plan must cover the whole copy then. */
  readonly index: CopyIndex | undefined;
  /** Called with the bytes that are checked or written, out of {@link CopyPlan.bytes}. */
  readonly onBytes?: (done: number) => void;
  readonly batchEntries?: number;
}

/**
 * Downloads what a plan lacks, in batches, as `exportTree` does; it deletes nothing. Throws
 * ExportError, NoHonestServerError.
 */
export async function applyPlan(
  client: MirrorClient,
  plan: CopyPlan,
  { destination, index, onBytes, batchEntries = defaultBatchEntries }: ApplyOptions,
): Promise<ExportResult> {
  const { files, links } = plan.current;
  const result = { files: files + links, bytes: 0, unchanged: files };
  const writer = plan.hasWork ? index?.rewrite() : undefined;
  const spare = new SpareFiles(destination.directory, plan.extraneous);
  let doneBytes = 0;
  const progress = { onBytes: (done: number) => onBytes?.(doneBytes + done) };
  // Indices wait for the content of all batches. They get no stamps then, so the next run reads them once.
  const deferred = writeRanks.map(() => plan.newList<MissingLeaf>());
  const deferLeaf = (missing: MissingLeaf, rank: number): void => {
    deferred[rank]?.push(missing);
    doneBytes -= bytesOf([missing[1]]);
  };
  const fill = async (
    target: Target,
    leaves: ReadonlyMap<string, Leaf>,
    defer?: typeof deferLeaf,
  ): Promise<void> => {
    const filled = await fillTarget(client, leaves, target, progress, defer);
    for (const key of ["files", "bytes", "unchanged"] as const) result[key] += filled[key];
    doneBytes += bytesOf(leaves.values());
  };
  const applyAll = async (): Promise<void> => {
    for (const steps of stepBatches(plan.steps, batchEntries)) {
      const stamps = new Map<string, Stamp>();
      const target = new Target(destination, {
        spare,
        onFile: (path, stat) => stamps.set(path, stampOf(stat)),
      });
      await fill(
        target,
        leavesOf(plan, steps),
        steps.length < plan.steps.length ? deferLeaf : undefined,
      );
      if (writer !== undefined) record(writer, steps, stamps);
    }
  };
  const applyDeferred = async (): Promise<void> => {
    for (const list of deferred)
      for (const batch of batchesOf(list, batchEntries))
        await fill(new Target(destination), new Map(batch));
  };
  try {
    await applyAll();
    await applyDeferred();
    writer?.commit();
    return result;
  } finally {
    writer?.close();
    for (const list of deferred) list.close();
  }
}

function bytesOf(leaves: Iterable<Leaf>): number {
  let bytes = 0;
  for (const leaf of leaves) if (leaf.kind === "file") bytes += leaf.size;
  return bytes;
}

function* stepBatches(
  steps: Iterable<CopyStep>,
  entriesMax: number,
): Generator<readonly CopyStep[]> {
  let batch: CopyStep[] = [];
  let entries: number = 0;
  for (const step of steps) {
    batch.push(step);
    entries += "part" in step ? step.part[3].length : 1;
    if (entries < entriesMax) continue;
    yield batch;
    [batch, entries] = [[], 0];
  }
  yield batch;
}

/** Returns the leaves that must be checked or written, by path. */
function leavesOf(plan: CopyPlan, steps: readonly CopyStep[]): ReadonlyMap<string, Leaf> {
  const leaves = new Map<string, Leaf>();
  for (const [prefix, , , rows] of steps.flatMap((step) => ("part" in step ? [step.part] : [])))
    for (const { name, entry, stamp } of plan.selected({
      prefix,
      items: rows.map((row) => itemOf(row)),
    }))
      if (entry.kind !== "directory" && stamp === undefined) leaves.set(prefix + name, entry);
  return leaves;
}

function record(
  writer: IndexWriter,
  steps: readonly CopyStep[],
  stamps: ReadonlyMap<string, Stamp>,
): void {
  for (const step of steps)
    if ("keep" in step) writer.keep(step.keep);
    else writer.add(withStamps(step.part, stamps));
}

function withStamps([prefix, root, count, rows]: Part, stamps: ReadonlyMap<string, Stamp>): Part {
  const stamped = rows.map((row) => {
    const stamp = stamps.get(prefix + row[0]);
    return stamp === undefined ? row : rowOf({ ...itemOf(row), stamp });
  });
  return [prefix, root, count, stamped];
}
