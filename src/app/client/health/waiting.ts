import { CodedError } from "../../../core/base/index.ts";
import { findDeadlocked, type WaitNode } from "../../../core/time/index.ts";
import {
  type ClaimedWaitingUpdate,
  call,
  opinionReasonsEndpoint,
  statusEndpoint,
  type UnsignedReport,
  waitingEndpoint,
} from "../../shared/api/index.ts";
import { oneLine } from "../../shared/health/index.ts";
import { type EpochTrust, requestAny } from "../verify/index.ts";
import { collectUntilStable } from "./collect-until-stable.ts";
import { embargoRemedy } from "./secret-findings.ts";
import { certifiedRules, type UnusableKey, unusableKeys } from "./unusable-keys.ts";

/** Why something is pending, and the next step that resolves it. */
export interface Reason {
  readonly why: string;
  readonly next?: string;
}

/** The subject of a query, and the reasons why it is pending. Without reasons, it is not pending. */
export interface Explanation {
  readonly what: string;
  readonly reasons: readonly Reason[];
}

type Update = ClaimedWaitingUpdate;
type Report = {
  readonly updates: readonly Update[];
  readonly unsignedFiles?: readonly UnsignedReport[] | undefined;
};

/** The writers' reports of pending updates. A writer that sent no valid report maps to `undefined`. */
export interface PendingReports {
  /** How many writers must store an update. */
  readonly needed: number;
  /** The pending updates that at least `f + 1` writers report. */
  readonly updates: readonly ReportedUpdate[];
  readonly writers: ReadonlyMap<string, Report | undefined>;
  /** Writers that sent no report, but respond to status requests. */
  readonly busy: ReadonlySet<string>;
  /** The other writers' opinions of writers that are suspected or dead. */
  readonly opinions: ReadonlyMap<string, string>;
  /** Whether the reports form a consistent snapshot. Otherwise the state is changing, and some waits may have ended. */
  readonly isSettled: boolean;
  /** Keys that cannot sign at present. Queried only if an update waits for signatures. */
  readonly unusableKeys?: readonly UnusableKey[];
}

/** The part of a pending update that is replicated state, and so is the same on every host. */
export type ReportedUpdate = Pick<
  Update,
  | "id"
  | "tree"
  | "publisher"
  | "acceptedMs"
  | "heldBy"
  | "missingApprovals"
  | "unsigned"
  | "embargo"
  | "forbidden"
  | "takenDown"
>;

/** Timeouts of the requests for a writer's status and for its pending updates, milliseconds. */
const timeoutMs = { status: 1500, report: 3000 };

/** Requests the reports of the writers whose names are in `up`. */
async function fetchReports(
  { network }: EpochTrust,
  up: ReadonlySet<string>,
): Promise<Pick<PendingReports, "updates" | "writers">> {
  const { writers, faults } = network;
  const results = await Promise.all(
    writers.map(async ({ name, http }) => {
      if (!up.has(name)) return [name, undefined] as const;
      const report = call(http, waitingEndpoint, {}, { timeoutMs: timeoutMs.report });
      return [name, await report.catch(() => undefined)] as const;
    }),
  );
  const valid = results.flatMap(([, report]) => report ?? []);
  if (valid.length <= faults.f)
    throw new CodedError(
      "NO_QUORUM",
      `only ${valid.length} of ${writers.length} writers reported pending updates; at least ${faults.f + 1} are needed. Try again, or see: smalti status`,
    );
  const updates = confirmedUpdates(valid, faults.f + 1);
  return { updates, writers: new Map(results) };
}

/** Returns the names of the writers that respond to a status request. Throws NO_SERVER if none does. */
async function findResponsive({ network }: EpochTrust): Promise<ReadonlySet<string>> {
  const up = await Promise.all(
    network.writers.map(({ name, http }) =>
      call(http, statusEndpoint, {}, { timeoutMs: timeoutMs.status }).then(
        () => [name],
        () => [],
      ),
    ),
  );
  if (up.flat().length > 0) return new Set(up.flat());
  throw new CodedError(
    "NO_SERVER",
    "no writer responds, so nothing new can be published; see: smalti status",
  );
}

/** Returns the pending updates, with the facts that at least `enough` reports agree on. */
export function confirmedUpdates(
  valid: readonly Report[],
  enough: number,
): readonly ReportedUpdate[] {
  const rowsByUpdate = new Map<string, Update[]>();
  for (const { updates } of valid)
    for (const update of new Map(updates.map((row) => [row.id, row])).values()) {
      const key = JSON.stringify([update.id, update.tree, update.publisher, update.acceptedMs]);
      rowsByUpdate.set(key, [...(rowsByUpdate.get(key) ?? []), update]);
    }
  return [...rowsByUpdate.values()].flatMap((rows) => {
    const [first] = rows;
    if (first === undefined || rows.length < enough) return [];
    const names = new Set(rows.flatMap(({ heldBy }) => heldBy));
    const countHolding = (name: string): number =>
      rows.filter((row) => row.heldBy.includes(name)).length;
    const heldBy = [...names].filter((name) => countHolding(name) >= enough).sort();
    const missing = rows.map((row) => row.missingApprovals).sort((a, b) => a - b);
    const {
      unsigned: _,
      embargo: _embargo,
      forbidden: _forbidden,
      takenDown: _takenDown,
      ...rest
    } = first;
    const missingApprovals = missing[enough - 1] ?? 0;
    return [{ ...rest, heldBy, missingApprovals, ...confirmedFacts(rows, enough) }];
  });
}

/** The optional facts about an update on which `enough` of its rows agree. */
function confirmedFacts(
  rows: readonly Update[],
  enough: number,
): Pick<Update, "unsigned" | "embargo" | "forbidden" | "takenDown"> {
  const confirmed = <T>(factOf: (row: Update) => T | undefined): T | undefined => {
    const values = rows.flatMap((row) => factOf(row) ?? []);
    return values.find((value) => values.filter((other) => other === value).length >= enough);
  };
  const untilMs = confirmed(({ unsigned }) => unsigned?.untilMs);
  const problem = confirmed(({ unsigned }) => unsigned?.problem);
  const embargo = confirmed((row) => row.embargo);
  const forbidden = confirmed((row) => row.forbidden);
  const takenDown = confirmed((row) => row.takenDown);
  const isUnsigned = rows.filter(({ unsigned }) => unsigned !== undefined).length >= enough;
  return {
    ...(isUnsigned ? { unsigned: { untilMs, problem } } : {}),
    ...(embargo === undefined ? {} : { embargo }),
    ...(forbidden === undefined ? {} : { forbidden }),
    ...(takenDown === undefined ? {} : { takenDown }),
  };
}

/** Requests the writers' opinions of one another from any one of them. */
async function fetchOpinions(
  writers: readonly { readonly http: string }[],
): Promise<ReadonlyMap<string, string>> {
  const { response: rows } = await requestAny(
    writers.map(({ http }) => http),
    (server, signal) => call(server, opinionReasonsEndpoint, {}, { signal }),
  ).catch(() => ({ response: [] }));
  return new Map(
    rows.flatMap(({ about, opinion, explained }) =>
      opinion === "ok" ? [] : [[about, explained] as const],
    ),
  );
}

/** Collects the writers' reports until two consecutive rounds agree on what is pending, and why. */
export async function fetchStableReports(trust: EpochTrust): Promise<PendingReports> {
  const { writers, quorum } = trust.network;
  const up = await findResponsive(trust);
  const { latest, isSettled } = await collectUntilStable(() => fetchReports(trust, up), waitsKey);
  const opinions = up.size === writers.length ? undefined : await fetchOpinions(writers);
  const busy = new Set([...up].filter((name) => latest.writers.get(name) === undefined));
  const waiting = { ...latest, needed: quorum, busy, opinions: opinions ?? new Map(), isSettled };
  if (latest.updates.every(({ unsigned }) => unsigned === undefined)) return waiting;
  const servers = writers.flatMap(({ name, http }) => (up.has(name) ? [http] : []));
  const rules = await certifiedRules(trust, servers);
  return { ...waiting, unusableKeys: await unusableKeys(rules, trust, servers) };
}

/** It covers only confirmed updates, so that no writer can invent a change. */
function waitsKey({ writers, updates }: Pick<PendingReports, "writers" | "updates">): string {
  const confirmed = new Set(updates.map(({ id }) => id));
  const all = [...writers].map(([name, report]) => [
    name,
    report?.updates
      .filter(({ id }) => confirmed.has(id))
      .map(({ id, heldBy, missingApprovals, lacks }) => [
        id,
        heldBy,
        missingApprovals,
        lacks?.digest,
      ]),
  ]);
  return JSON.stringify(all);
}

/**
 * Deadlock detection for an update that waits for its content. The update waits for some of the writers, and each of
 * those waits for any writer that has the content it lacks. Returns `some` if a reachable writer can end the wait,
 * `silent` if only an unreachable one might, and `none` if no writer can.
 */
export function findWaitResolver(
  update: ReportedUpdate,
  waiting: PendingReports,
): "some" | "silent" | "none" {
  const { needed, writers, busy } = waiting;
  const missing = needed - update.heldBy.length;
  const others = [...writers.keys()].filter((name) => !update.heldBy.includes(name));
  const unreachable = [...writers].flatMap(([name, report]) =>
    report === undefined && !busy.has(name) ? [name] : [],
  );
  const isDeadlocked = (mayReturn: boolean): boolean => {
    const waits = new Map<string, WaitNode>([[update.id, { needs: missing, on: others }]]);
    for (const name of unreachable) if (!mayReturn) waits.set(name, { needs: 1, on: [] });
    for (const name of others) {
      const lacks = findRow(update, writers.get(name))?.lacks;
      if (lacks === undefined) continue;
      // A writer can serve the content that it has, even while it waits for other content.
      const providers = writersWithBlob(update, lacks.digest, waiting).map(
        (source) => `content of ${source}`,
      );
      waits.set(name, { needs: 1, on: [...providers, ...unreachable] });
    }
    return missing > 0 && findDeadlocked(waits).has(update.id);
  };
  return isDeadlocked(true) ? "none" : isDeadlocked(false) ? "silent" : "some";
}

const findRow = ({ id }: ReportedUpdate, report: Report | undefined): Update | undefined =>
  report?.updates.find((other) => other.id === id);

/** The writers that appear to have a blob of an update. Each report names only the first blob that its writer lacks. */
function writersWithBlob(
  update: ReportedUpdate,
  digest: string,
  { writers, busy }: PendingReports,
): readonly string[] {
  return [...writers].flatMap(([name, report]) => {
    const own = findRow(update, report);
    return busy.has(name) || (own !== undefined && own.lacks?.digest !== digest) ? [name] : [];
  });
}

/** Explains what an update is waiting for. */
export function explainUpdate(update: ReportedUpdate, waiting: PendingReports): Explanation {
  const { needed } = waiting;
  const { id, tree, publisher, heldBy, missingApprovals } = update;
  const reasons: Reason[] = [];
  if (missingApprovals > 0)
    reasons.push({
      why: `for the signatures of ${missingApprovals} more publishers`,
      next: `smalti publisher approve ${id.slice(0, 16)} --key FILE`,
    });
  if (heldBy.length < needed) reasons.push(...explainReplication(update, waiting));
  if (update.unsigned !== undefined) reasons.push(...explainSigning(update, waiting));
  const prefix = isStuck(update, waiting) ? "it is stuck: " : "";
  for (const reason of findObstacles(update, waiting))
    reasons.push({ ...reason, why: prefix + reason.why });
  const origin =
    update.embargo === undefined
      ? "accepted"
      : `released by embargo ${update.embargo.slice(0, 16)}`;
  const what = `update ${id.slice(0, 16)} of ${tree} by ${publisher.slice(0, 16)} is ${origin}`;
  return {
    what,
    reasons: reasons.map((reason) => ({ ...reason, why: oneLine(reason.why, 1000) })),
  };
}

/** Whether an update needs manual action to be published. With a signing timeout, it is published eventually. */
export function isStuck(update: ReportedUpdate, waiting: PendingReports): boolean {
  return !hasTimeout(update) && findObstacles(update, waiting).length > 0;
}

const hasTimeout = ({ forbidden, missingApprovals, unsigned }: ReportedUpdate): boolean =>
  forbidden === undefined && missingApprovals === 0 && unsigned?.untilMs !== undefined;

/** The obstacles that keep an update from being published although the writers store it. Each needs manual action. */
export function findObstacles(
  update: ReportedUpdate,
  { unusableKeys: keys = [], needed }: PendingReports,
): readonly Reason[] {
  const { tree, publisher, unsigned, embargo, forbidden } = update;
  const obstacles: Required<Reason>[] = [];
  const withdraw = embargo === undefined ? "" : `${embargoRemedy(embargo)}; or `;
  if (forbidden !== undefined)
    obstacles.push({
      why: `its publisher may no longer write ${forbidden}`,
      next: `${withdraw}grant the right again: smalti publisher grant ${publisher} TREE... --key FILE`,
    });
  if (update.takenDown !== undefined && update.heldBy.length < needed)
    obstacles.push({
      why: `${JSON.stringify(update.takenDown)} is taken down`,
      next: `${withdraw}lift the notice: smalti takedown ls`,
    });
  // Other updates wait for their approvals as a matter of course. This one had them when it was sealed.
  if (embargo !== undefined && update.missingApprovals > 0)
    obstacles.push({
      why: "a publisher who approved it has lost the right to do so",
      next: `have another one approve it: smalti publisher approve ${update.id.slice(0, 16)} --key FILE; or grant the right again: smalti publisher grant ${publisher} TREE... --with KEY... --key FILE`,
    });
  if (unsigned?.problem !== undefined)
    obstacles.push({
      why: `the writers cannot sign its files: ${unsigned.problem}`,
      next: `${withdraw}publish it unsigned: smalti key unsign NAME PATTERN --sign-with FILE (see smalti key ls)`,
    });
  if (unsigned !== undefined) obstacles.push(...keys.filter((key) => key.tree === tree));
  return obstacles.map(({ why, next }) => ({ why, next }));
}

/** Why the writers have not signed the files of an update yet. */
function explainSigning(update: ReportedUpdate, waiting: PendingReports): readonly Reason[] {
  const { id, unsigned } = update;
  const { writers } = waiting;
  const { untilMs } = unsigned ?? {};
  const deadlineText =
    untilMs === undefined ? "" : `, at most until ${new Date(untilMs).toISOString()}`;
  const problems = [...writers].flatMap(([name, report]) => {
    const problem = report?.updates.find((other) => other.id === id)?.unsigned?.problem;
    // A problem that enough writers report is listed separately, as an obstacle.
    return problem === undefined || problem === unsigned?.problem
      ? []
      : [{ why: `${name}: ${problem}` }];
  });
  const why = `until the writers have signed its files${deadlineText}`;
  if (findObstacles(update, waiting).length > 0) return [{ why }, ...problems];
  return [{ why, next: "check that the current writers have the key: smalti key ls" }, ...problems];
}

function explainReplication(update: ReportedUpdate, waiting: PendingReports): readonly Reason[] {
  const { needed, writers } = waiting;
  const { heldBy } = update;
  const holdersText =
    heldBy.length === 0
      ? "none has it yet"
      : `${heldBy.join(", ")} ${heldBy.length === 1 ? "has" : "have"} it`;
  const others = [...writers].filter(([name]) => !heldBy.includes(name));
  const deadlock = {
    some: [],
    silent: [{ why: "only the unreachable writers may have the missing content" }],
    none: [
      {
        why: "no writer has the missing content, so the update cannot complete",
        next: "publish it again, unless a file of it is taken down: smalti takedown ls",
      },
    ],
  }[findWaitResolver(update, waiting)];
  return [
    {
      why: `until ${needed - heldBy.length} more of the writers store all of its content; ${holdersText}`,
    },
    ...others.map(([name, report]) => explainWriter(name, report, { update, waiting })),
    ...deadlock,
  ];
}

function explainUnreachable(name: string, opinion: string | undefined): Reason {
  const why = `${name} does not respond${opinion === undefined ? "" : `: ${opinion}`}`;
  return { why, next: `restart it, or replace it: smalti member replace ${name} REQUEST` };
}

/** Explains why a writer does not store an update yet. */
function explainWriter(
  name: string,
  report: Report | undefined,
  { update, waiting }: { readonly update: ReportedUpdate; readonly waiting: PendingReports },
): Reason {
  if (waiting.busy.has(name)) return { why: `${name} is too busy to report what it is missing` };
  if (report === undefined) return explainUnreachable(name, waiting.opinions.get(name));
  const own = findRow(update, report);
  if (own === undefined) return { why: `${name} is lagging, and has not received the update yet` };
  const { lacks, witness, takenDown } = own;
  if (takenDown !== undefined) return { why: `${name} withholds ${JSON.stringify(takenDown)}` };
  if (lacks !== undefined) {
    const what = lacks.path ?? "the change list";
    const sources = writersWithBlob(update, lacks.digest, waiting);
    const why = `${name} is missing ${what}`;
    return sources.length > 0
      ? { why: `${why}; fetching it from ${sources.join(", ")}` }
      : { why: `${why}, and so is every reachable writer` };
  }
  if (witness !== undefined && witness.state !== "seen")
    return {
      why: `${name} has not seen the same content at its source: ${witness.detail || witness.state}`,
    };
  return own.isCompared
    ? { why: `${name} has all content, and is about to confirm that` }
    : {
        why: `${name} is working on it; too many updates are pending to report what it is missing`,
      };
}
