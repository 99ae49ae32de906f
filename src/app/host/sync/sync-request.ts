import { type Digest, ok, type Result, unreachable } from "../../../core/base/index.ts";
import { readProgress } from "../../../core/broadcast/index.ts";
import type { SnapshotRef } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { readGroup } from "../../../core/split/index.ts";
import type { Outcome, SnapshotChoice, SyncItem } from "../../../core/sync/index.ts";
import {
  commitsEndpoint,
  type Endpoint,
  hopsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
  splitDocumentsEndpoint,
} from "../../shared/api/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { CommitsPosition } from "./commit-gate.ts";
import type { HistoryGate } from "./history-gate.ts";
import type { SnapshotGate } from "./snapshot-gate.ts";
import type { SyncEpoch, SyncRole } from "./sync-epoch.ts";

/** How long a source may hold a long poll before it responds that it has no new commits, seconds. */
const waitS = 20;
/** Pieces of a snapshot that one source is asked for at once. */
const concurrentPieces = 6;

/** A request has failed before its response could be judged. */
export class RequestFailure extends Error {}

/** An open epoch with the gates that only catching up uses. */
export interface GatedEpoch extends SyncEpoch {
  readonly history: HistoryGate;
  readonly snapshots: SnapshotGate;
}

/** One request of the sync loop, and what it may use. A response may arrive in a later epoch than its request left. */
export interface RequestContext {
  readonly source: string;
  readonly verifier: Verifier;
  readonly log: Log;
  /** Sends a request to the source. `waitS`: how long the source may hold it. */
  get<Params, Reply>(
    endpoint: Endpoint<Params, Reply>,
    params: Params,
    waitS?: number,
  ): Promise<Reply>;
  /** Resolves to the epoch that is open now, or to the next one. */
  whenOpen(): Promise<GatedEpoch>;
  /** Runs work on the store of the open epoch, which stays open until the work is done. */
  withStore<T>(work: (epoch: GatedEpoch, isLeaving: () => boolean) => Promise<T>): Promise<T>;
  onPieceStored(piece: SnapshotRef): void;
}

/**
 * Requests an item, and passes the response to its gate. A fault blames the source. Nothing that awaits the response may
 * refer to `epoch`, in which the request starts: a source that trickles would keep it in memory after its end.
 */
export function performRequest(
  item: SyncItem,
  epoch: GatedEpoch,
  context: RequestContext,
): Promise<Result<Outcome>> {
  switch (item.kind) {
    case "hops":
      return fetchHops({ group: epoch.hops.newest.group, from: epoch.hops.newest.epoch }, context);
    case "batches":
      return fetchCommits(epoch.role.commits.position, { bytes: item.bytesMax, wait: 0 }, context);
    case "poll":
      return poll(item, epoch.role, context);
    case "offer":
      return fetchOffer(context);
    case "list":
      return fetchList(item, context);
    case "pieces":
      return fetchPieces(item, context);
    case "install":
      return install(item, context);
    case "splits":
      return fetchSplits(context);
    case "history":
      return fetchHistory(epoch.history.position(), item.bytesMax, context);
    default:
      return unreachable(item);
  }
}

async function fetchHops(
  query: { readonly group: Digest; readonly from: number },
  { get, whenOpen }: RequestContext,
): Promise<Result<Outcome>> {
  const body = await get(hopsEndpoint, query);
  const isExtended = await (await whenOpen()).hops.take(body, query.from);
  if (!isExtended.ok) return isExtended;
  return ok(isExtended.value ? { kind: "new", bytes: body.length } : { kind: "empty" });
}

async function fetchCommits(
  position: CommitsPosition,
  query: { readonly bytes: number; readonly wait: number; readonly by?: string | undefined },
  { source, get, whenOpen }: RequestContext,
): Promise<Result<Outcome>> {
  const wire = await get(commitsEndpoint, { ...position, ...query }, query.wait);
  return (await whenOpen()).role.commits.take(source, wire, position);
}

function poll(
  { mode, bytesMax }: Extract<SyncItem, { kind: "poll" }>,
  { polling, commits: { position } }: SyncRole,
  context: RequestContext,
): Promise<Result<Outcome>> {
  const by = mode === "now" ? undefined : polling?.followerName;
  const wait = mode !== "now" && polling?.isReady === true ? waitS : 0;
  if (mode !== "lazy") return fetchCommits(position, { bytes: bytesMax, wait, by }, context);
  return context
    .get(commitsEndpoint, { ...position, wait, by, tell: "progress" }, wait)
    .then(readAnnouncement);
}

function readAnnouncement(wire: Uint8Array): Result<Outcome> {
  const progress = readProgress(wire);
  return progress.ok ? ok({ kind: "announced", progress: progress.value }) : progress;
}

async function fetchOffer({ get, whenOpen }: RequestContext): Promise<Result<Outcome>> {
  const wire = await get(snapshotOfferEndpoint, {});
  const offer = (await whenOpen()).snapshots.takeOffer(wire);
  // An honest source may have entered an epoch since it sent its hops.
  return offer.ok ? offer : ok({ kind: "empty" });
}

async function fetchList(
  choice: SnapshotChoice,
  context: RequestContext,
): Promise<Result<Outcome>> {
  const { snapshot } = choice;
  const { withStore, log } = context;
  if (!(await withStore(({ snapshots }) => snapshots.has(snapshot)))) {
    // The list itself may need the space of other snapshots.
    await withStore(({ snapshots }) => snapshots.admit(choice));
    const stored = await fetchPiece(snapshot, context);
    if (!stored.ok) return stored;
  }
  return withStore(async ({ snapshots, role }, isLeaving) => {
    await snapshots.admit(choice);
    const survey = await snapshots.survey(snapshot, isLeaving);
    if (!survey.ok) {
      if (survey.error.code === "UPGRADE_REQUIRED") role.requireUpgrade?.(survey.error);
      // The list has the digest that a quorum named, so the source is not to blame.
      return ok({ kind: "empty" });
    }
    if (survey.value.kind === "list")
      log.info({ epoch: snapshot.epoch }, "far behind: fetching a snapshot of the state");
    return survey;
  });
}

async function fetchPiece(
  { digest, bytes }: SnapshotRef,
  { get, withStore }: RequestContext,
): Promise<Result<void>> {
  const content = await get(snapshotPieceEndpoint, { digest, bytes });
  return withStore(({ snapshots }) => snapshots.put({ digest, bytes }, content));
}

/** Fetches pieces until one fails. Those that are arriving by then are still stored. */
async function fetchPieces(
  item: Extract<SyncItem, { kind: "pieces" }>,
  context: RequestContext,
): Promise<Result<Outcome>> {
  const { pieces } = item;
  await context.withStore(({ snapshots }) => snapshots.confirmAdmission(item));
  const queue = pieces.toReversed();
  const work = async (): Promise<Result<void>> => {
    for (let piece = queue.pop(); piece !== undefined; piece = queue.pop()) {
      const stored = await fetchPiece(piece, context);
      if (!stored.ok) return stored;
      context.onPieceStored(piece);
    }
    return ok(undefined);
  };
  const workers = Array.from({ length: concurrentPieces }, () =>
    work().finally(() => queue.splice(0)),
  );
  const settled = await Promise.allSettled(workers);
  // A refused request must hide neither an error of this host nor a false piece.
  for (const one of settled)
    if (one.status === "rejected" && !(one.reason instanceof RequestFailure)) throw one.reason;
  for (const one of settled) if (one.status === "fulfilled" && !one.value.ok) return one.value;
  await Promise.all(workers);
  return ok({ kind: "new", bytes: pieces.reduce((sum, { bytes }) => sum + bytes, 0) });
}

function install(choice: SnapshotChoice, context: RequestContext): Promise<Result<Outcome>> {
  const { snapshot } = choice;
  return context.withStore(async ({ snapshots, role, advanceEpoch }) => {
    await snapshots.confirmAdmission(choice);
    // Replay may have arrived first. It goes on during the check of the pieces, so that is asked again at the end.
    const isWanted = (): boolean => role.commits.executed < snapshot.commit;
    if (!isWanted() || !(await snapshots.install(snapshot, isWanted))) return ok({ kind: "empty" });
    advanceEpoch();
    return ok({ kind: "new", bytes: 0 });
  });
}

async function fetchSplits({ get, whenOpen, verifier }: RequestContext): Promise<Result<Outcome>> {
  const documents = await get(splitDocumentsEndpoint, {});
  const { newest, role } = await whenOpen();
  const groups = documents.flatMap((document) => {
    const group = readGroup(document, { network: newest, verifier });
    return group.ok ? [group.value] : [];
  });
  role.onSplits?.(groups);
  return ok({ kind: "empty" });
}

async function fetchHistory(
  position: ReturnType<HistoryGate["position"]>,
  bytes: number,
  { get, withStore }: RequestContext,
): Promise<Result<Outcome>> {
  if (position === undefined) return ok({ kind: "overtaken" });
  const wire = await get(commitsEndpoint, { ...position, wait: 0, bytes });
  return withStore(({ history }) => history.take(wire, position));
}
