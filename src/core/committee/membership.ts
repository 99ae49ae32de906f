import {
  type Author,
  assert,
  type Digest,
  type Fault,
  fail,
  hasDatedRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../base/index.ts";
import { type Algorithm, quorumOf } from "../consensus/index.ts";
import { isSoundKey } from "../crypto/index.ts";
import { type CommitteeChange, isImmediate } from "./changes.ts";
import {
  checkedConfiguration,
  decodableConfiguration,
  type EpochConfiguration,
  resizeCommittee,
} from "./configuration.ts";
import type { Member } from "./member.ts";
import { withCrashTolerance } from "./three-writers.ts";
import type { ProtocolRelease } from "./upgrade.ts";

/** A change that enough administrators signed. It takes effect at the end of the epoch. */
export interface PlannedChange {
  readonly id: Digest;
  readonly change: CommitteeChange;
}

/** A change that waits for more signatures. */
export interface Proposal {
  readonly change: CommitteeChange;
  /** Nonce of the signed record, hexadecimal. Further administrators sign the same record. */
  readonly nonce: string;
  /** The administrator against whose limit the proposal counts: one of its first signers. */
  readonly proposer: PublicKey;
  readonly signers: ReadonlySet<PublicKey>;
  /** Order time at which it expires, milliseconds. */
  readonly untilMs: number;
}

/** The keys with which a writer signs in the next epoch. */
export interface FreshKeys {
  readonly blockKey: PublicKey;
  readonly cosignKey: PublicKey;
}

/** Names a snapshot of the replicated state by digest and length, in bytes, of its list of pieces. */
export interface SnapshotRef {
  readonly digest: Digest;
  readonly bytes: number;
}

/**
 * What is decided and announced for the next epoch; part of the replicated state. When an epoch begins, only waiting
 * changes and proposals remain.
 */
export interface Membership {
  readonly planned: readonly PlannedChange[];
  readonly proposals: ReadonlyMap<Digest, Proposal>;
  /** Node key → keys that its writer announced for the next epoch. */
  readonly keys: ReadonlyMap<PublicKey, FreshKeys>;
  /** Node keys of joining hosts that have everything that a writer needs. */
  readonly ready: ReadonlySet<PublicKey>;
  /** Writers that erased their keys of earlier epochs. */
  readonly erased: ReadonlySet<Author>;
  /** Writers that have everything from earlier epochs, each with its snapshot of the state at the start of this one. */
  readonly transferred: ReadonlyMap<Author, SnapshotRef>;
  /** Order time at which the epoch's end was decided, milliseconds. Writers announce fresh keys before it ends. */
  readonly endingMs: number | undefined;
  /** The next configuration; set once this epoch is over and orders nothing more. */
  readonly next: EpochConfiguration | undefined;
}

/** A membership in which nothing is decided or announced. */
export const emptyMembership: Membership = {
  planned: [],
  proposals: new Map(),
  keys: new Map(),
  ready: new Set(),
  erased: new Set(),
  transferred: new Map(),
  endingMs: undefined,
  next: undefined,
};

/** What changes are checked against: the current epoch, and the algorithms that this release supports. */
export interface ChangeContext extends RuleContext {
  readonly configuration: EpochConfiguration;
  readonly algorithms: readonly Algorithm[];
  /** Node keys of convicted writers. */
  readonly convicted: ReadonlySet<PublicKey>;
}

/** Adds a decided change to the planned ones, or withdraws one. Grants and pardons are never planned. */
export function plan(before: Membership, { id, change }: PlannedChange): Membership {
  assert(!isImmediate(change), "these take effect at once");
  assert(
    change.kind === "withdraw" || before.planned.length < limits.plannedChangesMax,
    "the limit of planned changes is not reached",
  );
  if (change.kind !== "withdraw")
    return { ...before, planned: [...before.planned, { id, change }] };
  const proposals = new Map(before.proposals);
  proposals.delete(change.id);
  const planned = before.planned.filter((entry) => entry.id !== change.id);
  const joiners = new Set(planned.map((entry) => joinerOf(entry.change)?.nodeKey));
  const ready = new Set([...before.ready].filter((key) => joiners.has(key)));
  assert(ready.size <= planned.length, "a ready host has a planned change");
  return { ...before, proposals, planned, ready };
}

/** The order time at which the next epoch begins if this one ends at `tsMs`. */
export function nextStartMs({ planned }: Pick<Membership, "planned">, tsMs: number): number {
  const times = planned.flatMap(({ change }) =>
    change.kind === "reset-time" ? change.timeMs : [],
  );
  return Math.min(tsMs, ...times);
}

/**
 * Whether an epoch whose end was decided may end now: all writers that stay have announced fresh keys, or the time for
 * that is up. A writer that announced none keeps its keys.
 */
export function isEnding(
  { endingMs, keys, planned }: Membership,
  { configuration: { members, faults }, next, tsMs }: EndingContext,
): boolean {
  if (endingMs === undefined) return false;
  assert(next.members.length > 0, "an epoch ends with a committee for the next one");
  const staying = new Set(next.members.map(({ nodeKey }) => nodeKey));
  const isAwaited = ({ nodeKey }: Member): boolean => staying.has(nodeKey) && !keys.has(nodeKey);
  const awaited = members.filter(isAwaited).length;
  // Order time that is ahead of the clocks stands still, so the wait for an absent writer would never end.
  const spared = nextStartMs({ planned }, tsMs) < tsMs ? faults.n - quorumOf(faults) : 0;
  return tsMs >= endingMs + limits.epochEndingMs || awaited <= spared;
}

interface EndingContext {
  readonly configuration: Pick<EpochConfiguration, "members" | "faults">;
  readonly next: EpochConfiguration;
  /** Order time. */
  readonly tsMs: number;
}

/** The next epoch, and the changes that must wait for a later one. */
export interface NextEpoch {
  readonly configuration: EpochConfiguration;
  /** Its protocol version, if that changes. */
  readonly upgrade: ProtocolRelease | undefined;
  /** The budget of its commits, if that changes. */
  readonly commitChanges: number | undefined;
  /** Changes that wait until joining hosts are ready, or until they are possible. */
  readonly waiting: readonly PlannedChange[];
  /** Why some of them are impossible now. */
  readonly impossible: ReadonlyMap<Digest, Fault>;
  /** Convicted writers that stay, because the committee would tolerate fewer faults without them. */
  readonly retainedOffenders: readonly PublicKey[];
}

type Announcements = Pick<Membership, "planned" | "keys" | "ready">;
type NextEpochContext = ChangeContext & { readonly isEverybodyReady?: boolean };

/**
 * Computes the epoch that follows if this one ends now. Applies the planned changes in the order in which they were
 * approved, then fresh keys, then removes convicted writers. If a joining host is not ready and the committee would
 * tolerate fewer faults without it, planned removals wait. So does a change that became impossible because one on which
 * it relied was withdrawn. Faults, only before the rule `impossibleChangesWaitMs` applies: BAD_CHANGE, GENESIS_*, and
 * the algorithm's.
 */
export function nextEpoch(
  announcements: Announcements,
  context: NextEpochContext,
): Result<NextEpoch> {
  const next = buildNextEpoch(announcements, context);
  const hasUnreadyJoiner = announcements.planned.some(({ change }) => {
    const joiner = joinerOf(change);
    return joiner !== undefined && !announcements.ready.has(joiner.nodeKey);
  });
  const { f } = context.configuration.faults;
  const isWeaker = !next.ok || next.value.configuration.faults.f < f;
  const mustDeferRemovals = hasUnreadyJoiner && isWeaker && context.isEverybodyReady !== true;
  const result = mustDeferRemovals
    ? buildNextEpoch(announcements, { ...context, isNobodyLeaving: true })
    : next;
  const mayWait = hasDatedRule("impossibleChangesWaitMs", context);
  if (result.ok || !mayWait) return result;
  return withoutImpossible(announcements, { ...context, isNobodyLeaving: mustDeferRemovals });
}

/**
 * Applies each planned change only if the next epoch is possible with it and those decided before it. An earlier change
 * that later ones make possible again applies too.
 */
function withoutImpossible(
  announcements: Announcements,
  context: Parameters<typeof buildNextEpoch>[1],
): Result<NextEpoch> {
  let impossible = new Map<Digest, Fault>();
  let possible = new Set<PlannedChange>();
  const epochWithOnly = (changes: ReadonlySet<PlannedChange>): Result<NextEpoch> =>
    buildNextEpoch(
      { ...announcements, planned: announcements.planned.filter((entry) => changes.has(entry)) },
      context,
    );
  let next = epochWithOnly(possible);
  for (let before = -1; before < possible.size;) {
    before = possible.size;
    impossible = new Map();
    for (const entry of announcements.planned) {
      if (possible.has(entry)) continue;
      const attempt = epochWithOnly(new Set([...possible, entry]));
      if (attempt.ok) [possible, next] = [new Set([...possible, entry]), attempt];
      else impossible.set(entry.id, attempt.error);
    }
  }
  if (!next.ok) return next;
  const { waiting } = next.value;
  const stays = (entry: PlannedChange): boolean =>
    impossible.has(entry.id) || waiting.includes(entry);
  return ok({ ...next.value, waiting: announcements.planned.filter(stays), impossible });
}

/**
 * Why a withdrawal would keep the epoch from ending: other planned changes rely on the withdrawn one. Once the rule
 * `impossibleChangesWaitMs` applies, those changes wait instead.
 */
export function withdrawalFault(
  before: Announcements,
  after: Announcements,
  context: ChangeContext,
): Fault | undefined {
  if (hasDatedRule("impossibleChangesWaitMs", context)) return undefined;
  // A plan that is impossible already may need several withdrawals.
  if (!nextEpoch(before, { ...context, isEverybodyReady: true }).ok) return undefined;
  const next = nextEpoch(after, { ...context, isEverybodyReady: true });
  return next.ok ? undefined : next.error;
}

function buildNextEpoch(
  { planned, keys, ready }: Announcements,
  context: NextEpochContext & { readonly isNobodyLeaving?: boolean },
): Result<NextEpoch> {
  const { configuration: current, algorithms } = context;
  assert(
    current.members.length === current.faults.n,
    "the current fault budget is for this committee",
  );
  const drafted = applyPlanned({ planned, ready }, context);
  if (!drafted.ok) return drafted;
  const { draft, waiting } = drafted.value;
  draft.members = draft.members.map((member) => ({ ...member, ...keys.get(member.nodeKey) }));
  const retained = removeConvicted(draft, context);
  const { members, administrators, threshold, lengthMs } = draft;
  const size = draft.hasExplicitBudget
    ? ok(draft)
    : resizeCommittee(current, members.length, context);
  if (!size.ok) return size;
  const threeTolerateCrash = hasDatedRule("threeBearCrashMs", context);
  const { consensus, faults } =
    threeTolerateCrash && !draft.hasExplicitBudget
      ? withCrashTolerance(size.value, context)
      : size.value;
  const epoch = current.epoch + 1;
  const governance = { administrators, threshold, lengthMs };
  const configuration = { epoch, faults, consensus, members, ...governance };
  if (current.faults.f > 0 && faults.f === 0)
    return fail(
      "BAD_CHANGE",
      `${members.length} writers could no longer tolerate a Byzantine writer`,
    );
  if (faults.f === 0 && faults.c < current.faults.c)
    return fail("BAD_CHANGE", `${members.length} writers could no longer tolerate a crash`);
  const checked = checkedConfiguration(configuration, algorithms);
  if (checked.ok && faults.f === 0 && faults.c > current.faults.c && !threeTolerateCrash)
    return fail(
      "RULE_BUDGET",
      "add a fourth writer instead: four tolerate one Byzantine or crashed writer",
    );
  if (!checked.ok) return checked;
  const next = decodableConfiguration(configuration, checked.value);
  return ok({
    configuration: next,
    upgrade: draft.upgrade,
    commitChanges: draft.commitChanges,
    waiting,
    retainedOffenders: retained,
    impossible: new Map(),
  });
}

/** Applies planned changes to the current epoch, in order. Error code: BAD_CHANGE, only if `isEverybodyReady`. */
function applyPlanned(
  { planned, ready }: Pick<Membership, "planned" | "ready">,
  {
    configuration,
    isEverybodyReady = false,
    isNobodyLeaving,
  }: Parameters<typeof buildNextEpoch>[1],
): Result<{ readonly draft: Draft; readonly waiting: readonly PlannedChange[] }> {
  const draft: Draft = { ...configuration, hasExplicitBudget: false, upgrade: undefined };
  const waiting: PlannedChange[] = [];
  for (const entry of planned) {
    const isReady =
      isEverybodyReady || isApplicable(entry.change, { ready, waiting, isNobodyLeaving });
    const fault = isReady ? apply(draft, entry.change) : undefined;
    if (!isReady) waiting.push(entry);
    // A change that has become impossible is skipped, so that it cannot block the others.
    else if (fault !== undefined && isEverybodyReady) return fail("BAD_CHANGE", fault);
  }
  // A fault budget that includes hosts that are not ready waits for them.
  if (draft.hasExplicitBudget && waiting.length > 0 && draft.faults.n !== draft.members.length) {
    draft.hasExplicitBudget = false;
    waiting.push(...planned.filter(({ change }) => change.kind === "rule"));
  }
  assert(!isEverybodyReady || waiting.length === 0, "nothing waits if everybody is ready");
  assert(waiting.length <= planned.length, "a change waits once");
  return ok({ draft, waiting });
}

/** Whether a change applies now. Changes about a joining host wait until that host is ready. */
function isApplicable(
  change: CommitteeChange,
  {
    ready,
    waiting,
    isNobodyLeaving = false,
  }: {
    readonly ready: ReadonlySet<PublicKey>;
    readonly waiting: readonly PlannedChange[];
    readonly isNobodyLeaving?: boolean | undefined;
  },
): boolean {
  if (change.kind === "remove" && isNobodyLeaving) return false;
  const joiner = joinerOf(change);
  if (joiner !== undefined) return ready.has(joiner.nodeKey);
  if (!("nodeKey" in change)) return true;
  return !waiting.some((entry) => joinerOf(entry.change)?.nodeKey === change.nodeKey);
}

interface Draft {
  members: readonly Member[];
  faults: EpochConfiguration["faults"];
  consensus: EpochConfiguration["consensus"];
  administrators: readonly PublicKey[];
  threshold: number;
  lengthMs: number;
  /** Whether a change chose the fault budget. Otherwise it follows from the number of writers. */
  hasExplicitBudget: boolean;
  upgrade: ProtocolRelease | undefined;
  commitChanges?: number;
}

/** The host that a change adds to the committee, if any. */
export function joinerOf(change: CommitteeChange): Member | undefined {
  return change.kind === "add" || change.kind === "replace" ? change.join.member : undefined;
}

function apply(draft: Draft, change: CommitteeChange): string | undefined {
  switch (change.kind) {
    case "add":
      draft.members = [...draft.members, change.join.member];
      return undefined;
    case "remove":
    case "replace":
    case "describe":
      return applyToMember(draft, change);
    case "rule":
      draft.faults = change.faults;
      draft.consensus = change.consensus;
      draft.hasExplicitBudget = true;
      return undefined;
    case "administrators":
      draft.administrators = change.administrators;
      draft.threshold = change.threshold;
      return undefined;
    case "length":
      draft.lengthMs = change.lengthMs;
      return undefined;
    case "budget":
      draft.commitChanges = change.changes;
      return undefined;
    case "upgrade":
      if (change.version > (draft.upgrade?.version ?? 0)) draft.upgrade = change;
      return undefined;
    case "grant":
    case "pardon":
    case "joint-key":
    case "withdraw":
    case "end-epoch":
    case "reset-time":
      return undefined;
  }
}

function applyToMember(
  draft: Draft,
  change: Extract<CommitteeChange, { kind: "remove" | "replace" | "describe" }>,
): string | undefined {
  const { nodeKey } = change;
  if (!draft.members.some((member) => member.nodeKey === nodeKey))
    return `${nodeKey} is not the node key of a writer`;
  const before = draft.members.length;
  draft.members = draft.members.flatMap((member) => {
    if (member.nodeKey !== nodeKey) return [member];
    if (change.kind === "remove") return [];
    if (change.kind === "replace") return [change.join.member];
    const { address, http, labels } = change;
    return [{ ...member, address, http, labels }];
  });
  assert(draft.members.length <= before, "a change of a writer adds no other");
  return undefined;
}

/** Removes convicted writers as long as the others tolerate as many faults as before. Returns those that stay. */
function removeConvicted(draft: Draft, context: NextEpochContext): readonly PublicKey[] {
  const retained: PublicKey[] = [];
  for (const { nodeKey } of draft.members) {
    if (!context.convicted.has(nodeKey)) continue;
    const smaller = draft.hasExplicitBudget
      ? undefined
      : resizeCommittee(draft, draft.members.length - 1, context);
    const { f = -1, c = 0 } = smaller?.ok === true ? smaller.value.faults : {};
    if (f >= draft.faults.f && (f > 0 || c >= draft.faults.c))
      draft.members = draft.members.filter((member) => member.nodeKey !== nodeKey);
    else retained.push(nodeKey);
  }
  return retained;
}

/** Whether a writer may announce these keys: no member, joining host or other announcement uses them. */
export function areKeysUnused(
  { members }: Pick<EpochConfiguration, "members">,
  { keys, planned }: Pick<Membership, "keys" | "planned">,
  { blockKey, cosignKey }: FreshKeys,
): boolean {
  assert(keys.size <= members.length, "each writer announces one pair of keys");
  if (blockKey === cosignKey || !isSoundKey(blockKey) || !isSoundKey(cosignKey)) return false;
  const joiners = planned.flatMap(({ change }) => joinerOf(change) ?? []);
  const used = new Set(
    [...members, ...joiners].flatMap((member) => [
      member.nodeKey,
      member.blockKey,
      member.cosignKey,
    ]),
  );
  for (const tolerant of keys.values()) used.add(tolerant.blockKey).add(tolerant.cosignKey);
  return !used.has(blockKey) && !used.has(cosignKey);
}
