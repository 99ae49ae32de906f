import type { OfferedSnapshot, Outcome, SyncItem, SyncPosition } from "./contract.ts";
import type { Pace } from "./pace.ts";
import type { SnapshotTransfers } from "./snapshot-transfers.ts";
import type { Standing } from "./standing.ts";

/** A visit always asks for the first of these items that is wanted, and that it has not asked for yet. */
const order = [
  "hops",
  "offer",
  "list",
  "pieces",
  "install",
  "batches",
  "splits",
  "history",
] as const satisfies readonly SyncItem["kind"][];

/** A visit asks one source once for each wanted item. */
export interface Visit {
  readonly source: string;
  readonly startedMs: number;
  /** False if the host is current and advances by other means, so that a response could only be a second copy. */
  readonly wantsBatches: boolean;
  /** Whether this source's turn for old batches has come. */
  readonly wantsHistory: boolean;
  /** Item → what became of it. Bound: the kinds of items. */
  readonly outcomes: Map<SyncItem["kind"], Outcome>;
}

/** What decides whether an item is wanted. */
export interface VisitContext {
  /** The id that the request will have. */
  readonly id: number;
  readonly position: SyncPosition;
  readonly standing: Standing;
  readonly isReplayOverdue: boolean;
  readonly paceOf: (kind: SyncItem["kind"]) => Pace;
  /** Whether another visit is installing a snapshot. */
  readonly isInstalling: boolean;
  readonly transfers: SnapshotTransfers;
}

/** Whether a visit has brought anything after which more may follow. */
export function hasProgress({ outcomes }: Visit): boolean {
  return [...outcomes.values()].some(({ kind }) => kind === "new");
}

/** Whether a visit has brought batches or a checkpoint before any poll did. */
export function hasDelivered({ outcomes }: Visit): boolean {
  const kind = outcomes.get("batches")?.kind;
  return kind === "new" || kind === "checkpoint";
}

/** Whether a visit wanted batches, and its source supplied none. */
export function hasMissedBatches({ wantsBatches, outcomes }: Visit): boolean {
  const kind = outcomes.get("batches")?.kind;
  return wantsBatches && kind !== "new" && kind !== "overtaken" && kind !== "discarded";
}

/** The verified snapshot that the source of a visit offers. */
function offerOf({ outcomes }: Visit): OfferedSnapshot | undefined {
  const outcome = outcomes.get("offer");
  return outcome?.kind === "offer" ? outcome.snapshot : undefined;
}

/** Returns the next item that a visit asks for; `undefined` if it is over. */
export function nextItem(visit: Visit, context: VisitContext): SyncItem | undefined {
  const { outcomes } = visit;
  const isSilent = [...outcomes.values()].some(({ kind }) => kind === "silent");
  // After a hop or an installation, the host opens another epoch and wants other things.
  const isOutdated = [outcomes.get("hops"), outcomes.get("install")].some(
    (outcome) => outcome?.kind === "new",
  );
  if (isSilent || isOutdated || context.position.isHalted) return undefined;
  for (const kind of order) {
    const item = outcomes.has(kind) ? undefined : itemIfWanted(kind, visit, context);
    if (item !== undefined) return item;
  }
  return undefined;
}

function itemIfWanted(
  kind: (typeof order)[number],
  visit: Visit,
  context: VisitContext,
): SyncItem | undefined {
  const { position } = context;
  const { bytesMax } = context.paceOf(kind);
  switch (kind) {
    case "hops":
      return { kind };
    case "batches": {
      // A wanted snapshot gets a head start.
      const isSpared =
        !context.isReplayOverdue && wantsSnapshotAt(offerOf(visit)?.commit, visit, context);
      return visit.wantsBatches && !isSpared ? { kind, bytesMax } : undefined;
    }
    case "offer":
      return wantsSnapshotAt(position.laterEpochAfter, visit, context) ? { kind } : undefined;
    case "list":
    case "pieces":
    case "install":
      return snapshotItem(kind, visit, context);
    case "splits":
      return wantsSplits(visit, context) ? { kind } : undefined;
    case "history":
      return visit.wantsHistory && position.wantsHistory ? { kind, bytesMax } : undefined;
  }
}

/**
 * Whether to fetch a snapshot that ends with the batch `commit`. A source that supplies batches spares a host that is
 * near the snapshot only in its own visit, so it cannot hold the host back by a trickle of them.
 */
function wantsSnapshotAt(
  commit: number | undefined,
  { outcomes }: Visit,
  { position: { executed, replayMax }, isReplayOverdue }: VisitContext,
): boolean {
  if (commit === undefined || commit <= executed) return false;
  const batches = outcomes.get("batches")?.kind;
  const isUnsupplied = batches !== undefined && batches !== "new" && batches !== "overtaken";
  return commit > executed + replayMax || (isReplayOverdue && isUnsupplied);
}

function snapshotItem(
  kind: "list" | "pieces" | "install",
  visit: Visit,
  context: VisitContext,
): SyncItem | undefined {
  const snapshot = offerOf(visit);
  if (snapshot === undefined || !wantsSnapshotAt(snapshot.commit, visit, context)) return undefined;
  const { transfers, id } = context;
  const choice = transfers.choiceOf(snapshot);
  const missing = transfers.missingCount(snapshot);
  if (kind === "list") return missing === undefined ? { kind, ...choice } : undefined;
  if (kind === "install")
    return missing === 0 && !context.isInstalling ? { kind, ...choice } : undefined;
  const pieces = transfers.assign(snapshot, { id, bytesMax: context.paceOf(kind).bytesMax });
  return pieces.length > 0 ? { kind, ...choice, pieces } : undefined;
}

/** A host that does not advance may be in a group that has split. A useless response only makes it look earlier. */
function wantsSplits(visit: Visit, { position, standing }: VisitContext): boolean {
  if (position.awaitsSplit) return true;
  const batches = visit.outcomes.get("batches")?.kind;
  if (hasProgress(visit) || batches === "checkpoint" || batches === "overtaken") return false;
  return standing === "stale" || batches === "refused" || batches === "invalid";
}
