import { assert, BoundedMap, BoundedSet, limits, type Prng, unreachable } from "../base/index.ts";
import { type Broadcast, isAhead, type SourceResult } from "../broadcast/index.ts";
import type {
  Outcome,
  SyncEffect,
  SyncInput,
  SyncItem,
  SyncRequest,
  SyncSources,
  SyncView,
  TransferProgress,
} from "./contract.ts";
import { Hints } from "./hints.ts";
import { HistorySources } from "./history-sources.ts";
import { type Pace, Pacer } from "./pace.ts";
import { Rotation } from "./rotation.ts";
import { SnapshotTransfers } from "./snapshot-transfers.ts";
import { eagerPauseMs, type Standing, StandingTracker } from "./standing.ts";
import { hasDelivered, hasMissedBatches, hasProgress, nextItem, type Visit } from "./visit.ts";

/** `strangers` are former writers and neighbours: nothing limits how many of them are faulty. */
const sourceClasses = ["configured", "committee", "strangers"] as const;
type SourceClass = (typeof sourceClasses)[number];

/** The time that a stranger has for a visit or a long poll, milliseconds. It doubles whenever that stranger exceeds it. */
const deadlineMs = { first: 30_000, longest: 1_920_000, strangersMax: 256 };
/** The longest time that a source holds a long poll, milliseconds. */
const longPollMs = 20_000;

/** A request in flight. It belongs to a visit, or is a poll that `broadcast` chose. */
interface OpenRequest extends SyncRequest {
  readonly sentMs: number;
  /** The deadline if its source is a stranger, milliseconds. */
  readonly allowedMs: number;
  arrivingMs: number | undefined;
  readonly owner: { readonly visit: Visit } | { readonly broadcast: Broadcast };
}

/** The view and the time of one step. */
interface Now extends SyncView {
  readonly nowMs: number;
}

/** Decides what a host requests from which source, so that it gets current while f sources do their worst. */
export class SyncLoop {
  readonly #rotations: Readonly<Record<SourceClass, Rotation>>;
  readonly #standing = new StandingTracker();
  readonly #transfers = new SnapshotTransfers();
  readonly #history = new HistorySources();
  readonly #pacers = { batches: new Pacer(), pieces: new Pacer(), history: new Pacer() };
  /** Bound: one visit per slot, and the polls of `Broadcast`; at most one of each per source. */
  readonly #open = new Map<number, OpenRequest>();
  /** Stranger → its deadline, if it has exceeded one since the last useful response of any source. */
  readonly #deadlines = new BoundedMap<string, number>(deadlineMs.strangersMax, "least-recent");
  /** The writers and configured sources that this host has polled lately, except those without a free follower slot. */
  readonly #polled = new BoundedSet<string>(limits.committeeWritersMax, "least-recent");
  readonly #hints = new Hints();
  /** The classes in the order in which they get the next visit. */
  #turns: readonly SourceClass[] = sourceClasses;
  /** Whether, since the lease went stale, a host that this one does not follow was the last to deliver. */
  #isWithheld = false;
  /** The last commit when the last visit ended. */
  #visitedCommit = 0;
  #wantedHistory = false;
  #isHistoryGone = false;
  #isStranded = false;
  #isCurrent = false;
  #nextId = 1;
  /** Bound: the effects of one input. */
  #effects: SyncEffect[] = [];

  /** `random` orders the sources. Nothing depends on that order. */
  constructor(random: Prng) {
    const rotation = (): Rotation => new Rotation(random);
    this.#rotations = { configured: rotation(), committee: rotation(), strangers: rotation() };
  }

  /** Progress of the snapshot that is being fetched, if any. */
  get transfer(): TransferProgress | undefined {
    return this.#transfers.progress;
  }

  /** Whether the sources claim to have dropped the old batches that this host wants. */
  get isHistoryGone(): boolean {
    return this.#isHistoryGone;
  }

  /** Whether the host has been behind or stale for so long that it also asks convicted sources. */
  get isStranded(): boolean {
    return this.#isStranded;
  }

  /** Whether a quorum has lately confirmed the host's state as the newest, and the host knows of nothing that it lacks. */
  get isCurrent(): boolean {
    return this.#isCurrent;
  }

  /** Handles one input. `nowMs` is the time by a monotonic clock. */
  step(input: SyncInput, view: SyncView, nowMs: number): readonly SyncEffect[] {
    const now = { ...view, nowMs };
    this.#effects = [];
    const wasStarved = this.#standing.isStarved(nowMs);
    if (this.#standing.observe(view.position, nowMs)) this.#hints.onAdvanced(nowMs);
    view.broadcast?.onProgress(view.position.progress);
    if (wasStarved) this.#blameNeighbours(input, now);
    this.#dispatch(input, now);
    this.#updateWants(now);
    const deadlineAtMs = this.#cancelOverdue(now);
    if (this.#hints.take(nowMs)) this.#hurryAll(now);
    const wakeTimes = [deadlineAtMs, this.#hints.dueMs];
    if (!view.position.isHalted) wakeTimes.push(this.#startVisit(now), this.#startPolls(now));
    this.#judgeHistory(now);
    this.#isStranded = this.#standing.isStranded(nowMs);
    this.#isCurrent = this.#standingOf(now) === "current";
    // What is wanted also changes without an input: leases age, and execution goes on.
    this.#effects.push({ type: "wake", atMs: Math.min(nowMs + eagerPauseMs, ...wakeTimes) });
    return this.#effects;
  }

  #dispatch(input: SyncInput, now: Now): void {
    switch (input.type) {
      case "enter":
        return this.#onEnter(now);
      case "tick":
        return;
      case "hint":
        return this.#hints.add();
      case "arriving": {
        const request = this.#open.get(input.id);
        if (request !== undefined) request.arrivingMs ??= now.nowMs;
        return;
      }
      case "piece-stored":
        return this.#transfers.onStored(input.digest);
      case "outcome": {
        const request = this.#open.get(input.id);
        return request && this.#onOutcome(request, input.outcome, now);
      }
      default:
        return unreachable(input);
    }
  }

  #onEnter(now: Now): void {
    for (const request of this.#open.values())
      if ("broadcast" in request.owner && request.arrivingMs === undefined)
        this.#cancel(request, now);
    this.#hints.onAdvanced(now.nowMs);
    this.#transfers.onEnter();
    if (!this.#isQuiet(now)) return this.#hurryAll(now);
    for (const rotation of Object.values(this.#rotations)) rotation.pause(now.nowMs);
  }

  #retainTransfers({ position, sources }: Now): void {
    this.#transfers.retain(position.executed, (one) => classOf(one, sources) === "strangers");
  }

  #updateWants(now: Now): void {
    const { position } = now;
    this.#retainTransfers(now);
    if (position.wantsHistory && !this.#wantedHistory) {
      this.#history.clear();
      for (const rotation of Object.values(this.#rotations)) rotation.hurry(Infinity);
    }
    this.#wantedHistory = position.wantsHistory;
  }

  #judgeHistory({ position, sources, nowMs }: Now): void {
    const isAwaited = ({ owner, arrivingMs }: OpenRequest): boolean =>
      "visit" in owner || arrivingMs !== undefined;
    const awaited = [...this.#open.values()].filter(isAwaited).map(({ source }) => source);
    if (position.wantsHistory) this.#history.onBusy(new Set(awaited), nowMs);
    this.#isHistoryGone = position.wantsHistory && this.#history.isGone(sources);
  }

  #standingOf({ position, nowMs }: Now): Standing {
    return this.#standing.standing(position, nowMs);
  }

  /** Whether the host is a current reader. There may be thousands, so they visit only the writers that they follow. */
  #isQuiet(now: Now): boolean {
    return !now.position.isWriter && this.#standingOf(now) === "current";
  }

  #paceOf({ sources, nowMs }: Now, kind: SyncItem["kind"] = "batches"): Pace {
    return this.#pacers[downloadOf(kind)].paceAt(nowMs, sources);
  }

  #hurryAll(now: Now): void {
    for (const sourceClass of sourceClasses) this.#hurry(sourceClass, now);
  }

  /** One of the next f+1 writers is honest, so a pause follows only after as many visits without progress. */
  #hurry(sourceClass: SourceClass, { sources }: Now): void {
    this.#rotations[sourceClass].hurry(sources.faults.f + 1);
  }

  // ── visits ──

  get #visits(): readonly Visit[] {
    return [...this.#open.values()].flatMap(({ owner }) => ("visit" in owner ? [owner.visit] : []));
  }

  /** When all open visits will have run long enough for a further request to start. */
  #hedgeAtMs(now: Now): number {
    const isCostly = ({ source, wantsBatches }: Visit): boolean =>
      wantsBatches || classOf(source, now.sources) !== "strangers";
    const endOf = ({ item, owner }: OpenRequest): number =>
      "visit" in owner && isCostly(owner.visit)
        ? owner.visit.startedMs +
          Math.max(this.#paceOf(now).hedgeMs, this.#paceOf(now, item.kind).hedgeMs)
        : Number.NEGATIVE_INFINITY;
    return Math.max(...[...this.#open.values()].map(endOf));
  }

  /** Starts a visit if one is due and a slot is free. Returns when to look again. */
  #startVisit(now: Now): number {
    if (now.nowMs < this.#hedgeAtMs(now)) return this.#hedgeAtMs(now);
    let wakeMs = Number.POSITIVE_INFINITY;
    for (const sourceClass of this.#turns) {
      if (!this.#hasFreeSlot(sourceClass, now)) continue;
      const sources = this.#sourcesOf(sourceClass, now).filter((one) => this.#mayAsk(one, now));
      const pauseMs = this.#pauseMs(sourceClass, sources, now);
      const rotation = this.#rotations[sourceClass];
      if (now.nowMs >= rotation.dueMs(pauseMs) && this.#visitNext(sourceClass, sources, now))
        return Math.max(now.nowMs + 1, this.#hedgeAtMs(now));
      wakeMs = Math.min(wakeMs, rotation.dueMs(pauseMs));
    }
    return wakeMs;
  }

  /** Faulty writers can hold f + c slots forever. The last one reaches every honest writer. */
  #hasFreeSlot(sourceClass: SourceClass, { sources }: Now): boolean {
    const { f, c } = sources.faults;
    const slots = { configured: Infinity, committee: f + c + 1, strangers: 1 };
    const used = this.#visits.filter(({ source }) => classOf(source, sources) === sourceClass);
    return used.length < slots[sourceClass];
  }

  #sourcesOf(sourceClass: SourceClass, now: Now): readonly string[] {
    const { sources } = now;
    const isQuiet = this.#isQuiet(now);
    if (sourceClass === "configured") return sources.configured;
    if (sourceClass === "committee") {
      const isUseful = (source: string): boolean =>
        !isQuiet || this.#polled.has(source) || this.#isHistoryDue(source, now);
      return sources.committee.filter(
        (one) => classOf(one, sources) === "committee" && isUseful(one),
      );
    }
    const former = this.#standingOf(now) === "current" ? [] : sources.former;
    const strangers = new Set([...former, ...sources.neighbours]);
    return [...strangers].filter((source) => classOf(source, sources) === "strangers");
  }

  /** A convicted source may have been pardoned, and may be the only one from which the host can learn that. */
  #mayAsk(source: string, { sources, nowMs }: Now): boolean {
    return sources.isTrusted(source) || this.#standing.isStranded(nowMs);
  }

  #isHistoryDue(source: string, now: Now): boolean {
    const { position, sources, nowMs } = now;
    return (
      position.wantsHistory &&
      !avoids(classOf(source, sources), now) &&
      this.#history.isDue(source, nowMs)
    );
  }

  #pauseMs(sourceClass: SourceClass, sources: readonly string[], now: Now): number {
    if (sources.some((source) => this.#isHistoryDue(source, now))) return eagerPauseMs;
    const isCommittee = sourceClass === "committee";
    return this.#standing.pauseMs(now.position, { isCommittee, nowMs: now.nowMs });
  }

  /** Visits the next source of a class. Returns false, and begins a pause, if none is available. */
  #visitNext(sourceClass: SourceClass, sources: readonly string[], now: Now): boolean {
    const { nowMs } = now;
    const rotation = this.#rotations[sourceClass];
    const wantsBatches = this.#wantsBatches(sourceClass, now);
    const isVisited = (source: string): boolean =>
      this.#visits.some((one) => one.source === source);
    const source = rotation.take(sources, (one) => !isVisited(one) && !this.#isSending(one));
    if (source === undefined) {
      rotation.pause(nowMs);
      return false;
    }
    this.#turns = [...this.#turns.filter((other) => other !== sourceClass), sourceClass];
    const wantsHistory = this.#isHistoryDue(source, now);
    const visit = { source, startedMs: nowMs, wantsBatches, wantsHistory, outcomes: new Map() };
    this.#advance(visit, now);
    return true;
  }

  #wantsBatches(sourceClass: SourceClass, now: Now): boolean {
    if (this.#standingOf(now) !== "current") return true;
    if (avoids(sourceClass, now)) return false;
    return (
      this.#rotations[sourceClass].isUrgent || now.position.progress.commit <= this.#visitedCommit
    );
  }

  /** Whether a response of this source is arriving. Another request would only repeat it. */
  #isSending(source: string): boolean {
    return [...this.#open.values()].some(
      (request) => request.source === source && request.arrivingMs !== undefined,
    );
  }

  /** Sends the next request of a visit, or ends it. */
  #advance(visit: Visit, now: Now): void {
    const item = nextItem(visit, {
      id: this.#nextId,
      position: now.position,
      standing: this.#standingOf(now),
      isReplayOverdue: this.#standing.isReplayOverdue(now.nowMs),
      paceOf: (kind) => this.#paceOf(now, kind),
      isInstalling: [...this.#open.values()].some(({ item }) => item.kind === "install"),
      transfers: this.#transfers,
    });
    if (item === undefined) this.#endVisit(visit, now);
    else this.#send({ source: visit.source, item, owner: { visit } }, now);
  }

  #endVisit(visit: Visit, now: Now): void {
    const { source, wantsHistory, outcomes } = visit;
    const { nowMs } = now;
    if (wantsHistory) this.#history.onVisitEnded(visit, nowMs);
    if (!hasProgress(visit) && [...outcomes.values()].every(({ kind }) => kind !== "silent"))
      this.#deadlines.delete(source);
    this.#visitedCommit = now.position.progress.commit;
    if (now.position.isWriter && hasMissedBatches(visit))
      this.#effects.push({ type: "no-range", source, tookMs: nowMs - visit.startedMs });
    if (hasDelivered(visit) && this.#polled.has(source)) now.broadcast?.onDelivered?.(source);
    for (const rotation of Object.values(this.#rotations)) rotation.onVisitEnded(source, nowMs);
    const sourceClass = classOf(source, now.sources);
    if (hasProgress(visit)) this.#hurry(sourceClass, now);
    // It may be the only source that keeps old batches, so its next turn must come without a pause.
    if (outcomes.get("history")?.kind === "new") this.#rotations[sourceClass].hurry(Infinity);
  }

  // ── requests ──

  #send(request: Pick<OpenRequest, "source" | "item" | "owner">, { nowMs }: Now): void {
    const id = this.#nextId++;
    const allowedMs = this.#deadlines.get(request.source) ?? deadlineMs.first;
    this.#open.set(id, { ...request, id, sentMs: nowMs, allowedMs, arrivingMs: undefined });
    this.#effects.push({ type: "request", id, source: request.source, item: request.item });
  }

  #onOutcome(request: OpenRequest, outcome: Outcome, now: Now): void {
    const { id, item, owner } = request;
    this.#open.delete(id);
    this.#transfers.release(id);
    this.#measure(request, outcome, now);
    if ("broadcast" in owner) return this.#onPollOutcome(request, outcome, now);
    this.#transfers.onOutcome(request, outcome);
    this.#retainTransfers(now);
    owner.visit.outcomes.set(item.kind, outcome);
    this.#advance(owner.visit, now);
  }

  #measure(request: OpenRequest, outcome: Outcome, { nowMs }: Now): void {
    const { source, item, owner, sentMs, arrivingMs } = request;
    const requestedBytes = requestedBytesOf(item);
    if (requestedBytes === undefined) return;
    const pacer = this.#pacers[downloadOf(item.kind)];
    if (outcome.kind !== "new" && outcome.kind !== "overtaken") return pacer.forget(source);
    // Until its first byte, a long poll has only waited for commits.
    const tookMs = nowMs - ("visit" in owner ? sentMs : (arrivingMs ?? nowMs));
    const visitMs = "visit" in owner ? nowMs - owner.visit.startedMs : tookMs;
    const bytes = outcome.kind === "new" ? outcome.bytes : 0;
    pacer.measure(source, { bytes, requestedBytes, tookMs, visitMs }, nowMs);
    if (outcome.kind !== "new") return;
    this.#deadlines.clear();
    this.#deadlines.set(
      source,
      Math.min(deadlineMs.longest, Math.max(deadlineMs.first, 2 * visitMs)),
    );
  }

  #cancel(request: OpenRequest, now: Now): void {
    this.#effects.push({ type: "cancel", id: request.id });
    this.#onOutcome(request, { kind: "silent" }, now);
  }

  /** Cancels the requests of strangers that have exceeded their deadline. Returns the next deadline. */
  #cancelOverdue(now: Now): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const request of [...this.#open.values()]) {
      const { source, item, owner, sentMs, allowedMs } = request;
      if (item.kind === "install" || classOf(source, now.sources) !== "strangers") continue;
      const endMs = allowedMs + ("visit" in owner ? owner.visit.startedMs : sentMs + longPollMs);
      if (now.nowMs < endMs) nextMs = Math.min(nextMs, endMs);
      else {
        this.#deadlines.set(source, Math.min(deadlineMs.longest, 2 * allowedMs));
        this.#cancel(request, now);
      }
    }
    return nextMs;
  }

  // ── long polls ──

  /**
   * Sends the polls that are due, unless a visit is about to bring the same batches. Returns when more may be due. The
   * polls of a host that is behind would only repeat its visits.
   */
  #startPolls(now: Now): number {
    const { broadcast, nowMs } = now;
    const standing = this.#standingOf(now);
    if (broadcast === undefined || standing === "behind") return Number.POSITIVE_INFINITY;
    const { bytesMax, isDownloading } = this.#paceOf(now);
    if ((isDownloading || standing === "stale") && nowMs < this.#hedgeAtMs(now))
      return this.#hedgeAtMs(now);
    for (const { source, mode } of broadcast.due(nowMs, (source) => this.#isSending(source)))
      this.#send({ source, item: { kind: "poll", mode, bytesMax }, owner: { broadcast } }, now);
    return broadcast.wakeMs(nowMs);
  }

  #onPollOutcome({ source, item, owner }: OpenRequest, outcome: Outcome, now: Now): void {
    assert(item.kind === "poll" && "broadcast" in owner, "a broadcast chose the poll");
    const result = pollResult(outcome, now);
    owner.broadcast.onResult({ source, mode: item.mode }, result, now.nowMs);
    if (result === "full") this.#polled.delete(source);
    else if (classOf(source, now.sources) !== "strangers") this.#polled.add(source);
    if (outcome.kind === "refused" && result !== "full") this.#hints.add();
    if (outcome.kind === "new" && this.#paceOf(now).isDownloading) this.#hurryAll(now);
  }

  /** If only visits have ended a long time without a lease, the followed hosts have failed to. */
  #blameNeighbours(input: SyncInput, { broadcast, nowMs }: Now): void {
    const request = input.type === "outcome" ? this.#open.get(input.id) : undefined;
    const kind = input.type === "outcome" ? input.outcome.kind : undefined;
    if (request?.item.kind === "poll" && kind === "new") this.#isWithheld = false;
    if (request?.item.kind === "batches" && (kind === "new" || kind === "checkpoint"))
      this.#isWithheld ||= broadcast?.followed.includes(request.source) === false;
    if (this.#standing.isStarved(nowMs)) return;
    if (this.#isWithheld) this.#effects.push({ type: "withheld" });
    this.#isWithheld = false;
  }
}

function classOf(source: string, { configured, committee }: SyncSources): SourceClass {
  if (configured.includes(source)) return "configured";
  return committee.includes(source) ? "committee" : "strangers";
}

/** A writer verifies batches on the thread that orders, so it takes no old ones from strangers, and new ones only if it is not current. */
function avoids(sourceClass: SourceClass, { position, broadcast }: Now): boolean {
  return sourceClass === "strangers" && position.isWriter && broadcast === undefined;
}

/** The download that a request belongs to. */
function downloadOf(kind: SyncItem["kind"]): "batches" | "pieces" | "history" {
  if (kind === "history") return kind;
  return kind === "list" || kind === "pieces" || kind === "install" ? "pieces" : "batches";
}

/** The bytes that a full response has; `undefined` for an item whose size the host does not choose. */
function requestedBytesOf(item: SyncItem): number | undefined {
  if (item.kind === "pieces") return item.pieces.reduce((sum, { bytes }) => sum + bytes, 0);
  return "bytesMax" in item ? item.bytesMax : undefined;
}

function pollResult(outcome: Outcome, { position }: Now): SourceResult {
  switch (outcome.kind) {
    case "new":
    case "checkpoint":
      return "delivered";
    case "announced":
      return isAhead(outcome.progress, position.progress) ? { ahead: outcome.progress } : "empty";
    case "refused":
      return outcome.code === "NO_PLACE" ? "full" : "silent";
    case "invalid":
    case "silent":
      return outcome.kind;
    default:
      return "empty";
  }
}
