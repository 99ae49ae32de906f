import * as v from "valibot";
import { askAny, type EpochTrust } from "../../app/client/trees/index.ts";
import { askFields, askJson } from "../../app/shared/http/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { stuckAmong, type Wait } from "../../core/time/index.ts";
import {
  certifiedRules,
  type UnusableKey,
  unusableKeys,
} from "../threshold-keys/signing-obstacles.ts";
import { embargoCure } from "./secret-findings.ts";

/** Why something waits, and who can end that. */
export interface Reason {
  readonly why: string;
  readonly next?: string;
}

/** What was asked about, and the reasons why it waits. Without reasons, nothing waits. */
export interface Explained {
  readonly what: string;
  readonly reasons: readonly Reason[];
}

const update = v.object({
  id: v.string(),
  tree: v.string(),
  publisher: v.string(),
  acceptedMs: v.number(),
  heldBy: v.array(v.string()),
  missingApprovals: v.number(),
  lacks: v.optional(v.object({ path: v.optional(v.string()), digest: v.string() })),
  isCompared: v.boolean(),
  witness: v.optional(v.object({ state: v.string(), detail: v.string() })),
  unsigned: v.optional(
    v.object({ untilMs: v.optional(v.number()), problem: v.optional(v.string()) }),
  ),
  embargo: v.optional(v.string()),
  forbidden: v.optional(v.string()),
});
const report = v.object({ updates: v.array(update) });
type Update = v.InferOutput<typeof update>;
type Report = v.InferOutput<typeof report>;

/** What the writers said. Those that gave no valid report have `undefined`. */
export interface Waiting {
  /** How many writers must hold an update. */
  readonly needed: number;
  /** What waits by the words of more writers than may lie. */
  readonly updates: readonly Ordered[];
  readonly writers: ReadonlyMap<string, Report | undefined>;
  /** Writers that gave no report, but answer otherwise. */
  readonly busy: ReadonlySet<string>;
  /** What others say of writers that are in trouble. */
  readonly opinions: ReadonlyMap<string, string>;
  /** Whether all of it held at one moment. Otherwise much is changing, and some may be over already. */
  readonly isSettled: boolean;
  /** Keys that cannot sign at present. Queried only if an update waits for signatures. */
  readonly unusableKeys?: readonly UnusableKey[];
}

/** What the order says of an update, the same on every host. */
export type Ordered = Pick<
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
>;

/** Time in which a writer must tell its status, and what waits, milliseconds. */
const timeoutMs = { status: 1500, report: 3000 };

/** Asks the writers whose names are in `up`. */
async function reports(
  { network }: EpochTrust,
  up: ReadonlySet<string>,
): Promise<Pick<Waiting, "updates" | "writers">> {
  const { writers, faults } = network;
  const said = await Promise.all(
    writers.map(async ({ name, http }) => {
      if (!up.has(name)) return [name, undefined] as const;
      const url = `${http}/.smalti/v1/waiting`;
      const json = await askJson<unknown>(url, { timeoutMs: timeoutMs.report }).catch(
        () => undefined,
      );
      const read = v.safeParse(report, json);
      return [name, read.success ? read.output : undefined] as const;
    }),
  );
  const answers = said.flatMap(([, one]) => one ?? []);
  if (answers.length <= faults.f)
    throw new CodedError(
      "NO_QUORUM",
      `only ${answers.length} of ${writers.length} writers say what waits, and ${faults.f} may lie; try again, and see smalti status`,
    );
  const updates = orderedIn(answers, faults.f + 1);
  return { updates, writers: new Map(said) };
}

/** Returns the names of the writers that answer at all. */
async function answering({ network }: EpochTrust): Promise<ReadonlySet<string>> {
  const up = await Promise.all(
    network.writers.map(({ name, http }) =>
      askFields(`${http}/.smalti/status.json`, { timeoutMs: timeoutMs.status }).then(
        () => [name],
        () => [],
      ),
    ),
  );
  if (up.flat().length > 0) return new Set(up.flat());
  throw new CodedError("NO_SERVER", "no writer answers, so nothing new can be published");
}

/** Returns what at least `enough` reports say of the order. */
export function orderedIn(answers: readonly Report[], enough: number): readonly Ordered[] {
  const alike = new Map<string, Update[]>();
  for (const { updates } of answers)
    for (const one of new Map(updates.map((each) => [each.id, each])).values()) {
      const key = JSON.stringify([one.id, one.tree, one.publisher, one.acceptedMs]);
      alike.set(key, [...(alike.get(key) ?? []), one]);
    }
  return [...alike.values()].flatMap((rows) => {
    const [first] = rows;
    if (first === undefined || rows.length < enough) return [];
    const names = new Set(rows.flatMap(({ heldBy }) => heldBy));
    const says = (name: string): number => rows.filter((row) => row.heldBy.includes(name)).length;
    const heldBy = [...names].filter((name) => says(name) >= enough).sort();
    const missing = rows.map((row) => row.missingApprovals).sort((a, b) => a - b);
    const { unsigned: _, embargo: _embargo, forbidden: _forbidden, ...rest } = first;
    const missingApprovals = missing[enough - 1] ?? 0;
    return [{ ...rest, heldBy, missingApprovals, ...confirmedIn(rows, enough) }];
  });
}

/** The optional facts about an update that `enough` of its rows have alike. */
function confirmedIn(
  rows: readonly Update[],
  enough: number,
): Pick<Update, "unsigned" | "embargo" | "forbidden"> {
  const confirmed = <T>(factOf: (row: Update) => T | undefined): T | undefined => {
    const values = rows.flatMap((row) => factOf(row) ?? []);
    return values.find((value) => values.filter((other) => other === value).length >= enough);
  };
  const untilMs = confirmed(({ unsigned }) => unsigned?.untilMs);
  const problem = confirmed(({ unsigned }) => unsigned?.problem);
  const embargo = confirmed((row) => row.embargo);
  const forbidden = confirmed((row) => row.forbidden);
  const isUnsigned = rows.filter(({ unsigned }) => unsigned !== undefined).length >= enough;
  return {
    ...(isUnsigned ? { unsigned: { untilMs, problem } } : {}),
    ...(embargo === undefined ? {} : { embargo }),
    ...(forbidden === undefined ? {} : { forbidden }),
  };
}

const opinions = v.object({
  reasons: v.array(v.object({ about: v.string(), opinion: v.string(), explained: v.string() })),
});

/** Asks any host what the writers think of one another. */
async function opinionsOf(
  writers: readonly { readonly http: string }[],
): Promise<ReadonlyMap<string, string>> {
  const { answer } = await askAny(
    writers.map(({ http }) => http),
    (server, signal) => askJson<unknown>(`${server}/.smalti/opinions.json`, { signal }),
  ).catch(() => ({ answer: undefined }));
  const read = v.safeParse(opinions, answer);
  const rows = read.success ? read.output.reasons : [];
  return new Map(
    rows.flatMap(({ about, opinion, explained }) =>
      opinion === "ok" ? [] : [[about, explained] as const],
    ),
  );
}

/** Rounds of questions until two say the same. */
const roundsMax = 5;

/**
 * Asks until two rounds agree on what waits, and for what. Every report begins after its question, so all of it waited at
 * the moment between the two rounds: facts of different moments could show a wait that never was.
 */
export async function settledReports(trust: EpochTrust): Promise<Waiting> {
  const { writers, quorum } = trust.network;
  const up = await answering(trust);
  let now = await reports(trust, up);
  let isSettled = false;
  for (let round = 1; round < roundsMax && !isSettled; round++) {
    const before = waitsIn(now);
    now = await reports(trust, up);
    isSettled = waitsIn(now) === before;
  }
  const known = up.size === writers.length ? undefined : await opinionsOf(writers);
  const busy = new Set([...up].filter((name) => now.writers.get(name) === undefined));
  const waiting = { ...now, needed: quorum, busy, opinions: known ?? new Map(), isSettled };
  if (now.updates.every(({ unsigned }) => unsigned === undefined)) return waiting;
  const servers = writers.flatMap(({ name, http }) => (up.has(name) ? [http] : []));
  const rules = await certifiedRules(trust, servers).catch(() => []);
  return { ...waiting, unusableKeys: await unusableKeys(rules, trust, servers) };
}

function waitsIn({ writers }: Pick<Waiting, "writers">): string {
  const all = [...writers].map(([name, said]) => [
    name,
    said?.updates.map(({ id, heldBy, missingApprovals, lacks }) => [
      ...[id, heldBy, missingApprovals, lacks?.digest],
    ]),
  ]);
  return JSON.stringify(all);
}

/**
 * Who can end the wait of an update for its content. It waits for some of the writers, and each of them for any other one
 * that has what it lacks. Only writers that are silent now may know more.
 */
export function hopeOf(one: Ordered, waiting: Waiting): "some" | "silent" | "none" {
  const { needed, writers, busy } = waiting;
  const missing = needed - one.heldBy.length;
  const others = [...writers.keys()].filter((name) => !one.heldBy.includes(name));
  const silent = [...writers].flatMap(([name, said]) =>
    said === undefined && !busy.has(name) ? [name] : [],
  );
  const isDeadlocked = (mayReturn: boolean): boolean => {
    const waits = new Map<string, Wait>([[one.id, { needs: missing, of: others }]]);
    for (const name of silent) if (!mayReturn) waits.set(name, { needs: 1, of: [] });
    for (const name of others) {
      const lacks = rowOf(one, writers.get(name))?.lacks;
      if (lacks === undefined) continue;
      // A writer can give what it has, whatever it waits for itself.
      const having = sourcesOf(one, lacks.digest, waiting).map((source) => `content of ${source}`);
      waits.set(name, { needs: 1, of: [...having, ...silent] });
    }
    return missing > 0 && stuckAmong(waits).has(one.id);
  };
  return isDeadlocked(true) ? "none" : isDeadlocked(false) ? "silent" : "some";
}

const rowOf = ({ id }: Ordered, said: Report | undefined): Update | undefined =>
  said?.updates.find((other) => other.id === id);

/** Writers that have some content of an update, as far as they say: each names only the first that it lacks. */
function sourcesOf(one: Ordered, digest: string, { writers, busy }: Waiting): readonly string[] {
  return [...writers].flatMap(([name, said]) => {
    const own = rowOf(one, said);
    return busy.has(name) || (own !== undefined && own.lacks?.digest !== digest) ? [name] : [];
  });
}

/** Says what an update waits for. */
export function aboutUpdate(one: Ordered, waiting: Waiting): Explained {
  const { needed } = waiting;
  const { id, tree, publisher, heldBy, missingApprovals } = one;
  const reasons: Reason[] = [];
  if (missingApprovals > 0)
    reasons.push({
      why: `for the signatures of ${missingApprovals} more publishers`,
      next: `smalti publisher approve ${id.slice(0, 16)} --key FILE`,
    });
  if (heldBy.length < needed) reasons.push(...aboutHolders(one, waiting));
  if (one.unsigned !== undefined) reasons.push(...aboutSigners(one, waiting));
  const prefix = isStuck(one, waiting) ? "it is stuck: " : "";
  for (const reason of obstaclesOf(one, waiting))
    reasons.push({ ...reason, why: prefix + reason.why });
  const how =
    one.embargo === undefined ? "accepted" : `released by embargo ${one.embargo.slice(0, 16)}`;
  const what = `update ${id.slice(0, 16)} of ${tree} by ${publisher.slice(0, 16)} is ${how}`;
  return { what, reasons };
}

/** Whether an update does not appear until somebody acts. With a timeout for its signatures, it appears in the end. */
export function isStuck(update: Ordered, waiting: Waiting): boolean {
  return !hasTimeout(update) && obstaclesOf(update, waiting).length > 0;
}

const hasTimeout = ({ forbidden, unsigned }: Ordered): boolean =>
  forbidden === undefined && unsigned?.untilMs !== undefined;

/** Why an update cannot appear as it is until somebody acts, although the writers hold it. */
export function obstaclesOf(
  update: Ordered,
  { unusableKeys: keys = [] }: Waiting,
): readonly Reason[] {
  const { tree, publisher, unsigned, embargo, forbidden } = update;
  const obstacles: Required<Reason>[] = [];
  const withdraw = embargo === undefined ? "" : `${embargoCure(embargo)}; or `;
  if (forbidden !== undefined)
    obstacles.push({
      why: `its publisher may no longer write ${forbidden}`,
      next: `${withdraw}grant the right again: smalti publisher grant ${publisher} TREE... --key FILE`,
    });
  if (unsigned?.problem !== undefined)
    obstacles.push({
      why: `the writers cannot sign its files: ${unsigned.problem}`,
      next: `${withdraw}let it appear unsigned: smalti key unsign NAME PATTERN --sign-with FILE (see smalti key ls)`,
    });
  if (unsigned !== undefined) obstacles.push(...keys.filter((key) => key.tree === tree));
  return obstacles.map(({ why, next }) => ({ why, next }));
}

/** Why the writers have not signed the files of an update yet. */
function aboutSigners(update: Ordered, waiting: Waiting): readonly Reason[] {
  const { id, unsigned } = update;
  const { writers } = waiting;
  const { untilMs } = unsigned ?? {};
  const end = untilMs === undefined ? "" : `, at most until ${new Date(untilMs).toISOString()}`;
  const problems = [...writers].flatMap(([name, said]) => {
    const problem = said?.updates.find((other) => other.id === id)?.unsigned?.problem;
    // What enough writers report is an obstacle of its own.
    return problem === undefined || problem === unsigned?.problem
      ? []
      : [{ why: `${name}: ${problem}` }];
  });
  const why = `until the writers have signed its files${end}`;
  if (obstaclesOf(update, waiting).length > 0) return [{ why }, ...problems];
  return [
    { why, next: "see whether the present writers have the key: smalti key ls" },
    ...problems,
  ];
}

function aboutHolders(one: Ordered, waiting: Waiting): readonly Reason[] {
  const { needed, writers } = waiting;
  const { heldBy } = one;
  const by =
    heldBy.length === 0
      ? "none does"
      : `${heldBy.join(", ")} ${heldBy.length === 1 ? "does" : "do"}`;
  const others = [...writers].filter(([name]) => !heldBy.includes(name));
  const end = {
    some: [],
    silent: [{ why: "only writers that do not answer can end this" }],
    none: [{ why: "nobody can end this", next: "publish it again" }],
  }[hopeOf(one, waiting)];
  return [
    { why: `until ${needed - heldBy.length} more of the writers hold all of it; ${by}` },
    ...others.map(([name, said]) => aboutWriter(name, said, { one, waiting })),
    ...end,
  ];
}

function aboutSilent(name: string, opinion: string | undefined): Reason {
  const why = `${name} does not answer${opinion === undefined ? "" : `: ${opinion}`}`;
  return { why, next: `start it again, or: smalti member replace ${name} REQUEST` };
}

/** Why a writer does not hold an update yet. */
function aboutWriter(
  name: string,
  said: Report | undefined,
  { one, waiting }: { readonly one: Ordered; readonly waiting: Waiting },
): Reason {
  if (waiting.busy.has(name)) return { why: `${name} is too busy to say what it lacks` };
  if (said === undefined) return aboutSilent(name, waiting.opinions.get(name));
  const own = rowOf(one, said);
  if (own === undefined) return { why: `${name} is behind, and has not heard of it yet` };
  const { lacks, witness } = own;
  if (lacks !== undefined) {
    const what = lacks.path ?? "the list of changes";
    const by = sourcesOf(one, lacks.digest, waiting);
    const why = `${name} lacks ${what}`;
    return by.length > 0
      ? { why: `${why}; it fetches from ${by.join(", ")}` }
      : { why: `${why}, and so does every writer that answers` };
  }
  if (witness !== undefined && witness.state !== "seen")
    return {
      why: `${name} has not seen the same content at its source: ${witness.detail || witness.state}`,
    };
  return own.isCompared
    ? { why: `${name} has all of it, and is about to say so` }
    : { why: `${name} is at work; too much waits to say what it still lacks` };
}
