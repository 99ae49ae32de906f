import * as v from "valibot";
import { requestQuorum } from "../../app/client/trees/index.ts";
import { askJson } from "../../app/shared/http/index.ts";
import { isDigest, isPublicKey, limits, type PublicKey } from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";
import { isTreeName } from "../../core/mirror/index.ts";

const natural = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

/** Fields that earlier releases do not send are optional. */
const keySchema = v.object({
  name: v.pipe(v.string(), v.check(isTreeName)),
  publicKey: v.optional(v.custom<PublicKey>(isPublicKey)),
  epoch: natural,
  waitsFor: v.optional(v.pipe(v.array(v.string()), v.maxLength(limits.committeeWritersMax))),
  unconfirmed: v.optional(v.pipe(v.array(v.string()), v.maxLength(limits.committeeWritersMax))),
  fallbackEpochs: v.optional(v.pipe(v.array(natural), v.maxLength(limits.committeeWritersMax))),
  requestedMs: v.optional(natural),
  exposure: v.optional(v.string()),
});

const embargoSchema = v.object({
  id: v.custom<string>(isDigest),
  tree: v.pipe(v.string(), v.check(isTreeName)),
  phase: v.string(),
  needs: natural,
  mayAppear: v.boolean(),
  epoch: v.optional(natural),
  exposure: v.optional(v.string()),
});

export type KeyRow = v.InferOutput<typeof keySchema>;
export type EmbargoRow = v.InferOutput<typeof embargoSchema>;

/** What the servers report about one threshold key or embargo. None of it is verified. */
export interface ServerReports<Row> {
  /** One row from each server that lists it. */
  readonly rows: readonly [Row, ...Row[]];
  /** How many servers must report a fact for at least one of them to be honest. */
  readonly enough: number;
}

/** Whether enough servers report a fact. */
export function isConfirmed<Row>(
  { rows, enough }: ServerReports<Row>,
  fact: (row: Row) => boolean,
): boolean {
  return rows.filter(fact).length >= enough;
}

/** The first row of a kind that enough servers report. */
export function confirmedRow<Row>(
  reports: ServerReports<Row>,
  kindOf: (row: Row) => unknown,
): Row | undefined {
  return reports.rows.find((row) => isConfirmed(reports, (other) => kindOf(other) === kindOf(row)));
}

/** The network, and the servers to query about it. */
export interface ReportSources {
  readonly network: Network;
  readonly servers: readonly string[];
  /** How many of them must report a fact. Default: `f + 1`, or all servers if there are fewer. */
  readonly enough?: number;
}

/** Time in which a server must respond, milliseconds. */
const timeoutMs = 3000;

async function fetchReports<Row>(
  { network, servers, enough = Math.min(network.faults.f + 1, servers.length) }: ReportSources,
  list: {
    readonly path: string;
    readonly parse: (json: unknown) => readonly Row[];
    readonly idOf: (row: Row) => string;
  },
): Promise<readonly ServerReports<Row>[]> {
  const responses = await requestQuorum(servers, async (server, signal) =>
    list.parse(await askJson(`${server}/.smalti/v1/${list.path}`, { signal, timeoutMs })),
  );
  const byId = new Map<string, [Row, ...Row[]]>();
  // A server counts once, however often it repeats a row.
  for (const rows of responses)
    for (const [id, row] of new Map(rows.map((row) => [list.idOf(row), row])))
      byId.set(id, [row, ...(byId.get(id) ?? [])]);
  return [...byId.values()]
    .filter((rows) => rows.length >= enough)
    .map((rows) => ({ rows, enough }));
}

const keysSchema = v.object({
  keys: v.pipe(v.array(keySchema), v.maxLength(limits.thresholdKeysMax)),
});
const embargoesSchema = v.object({
  embargoes: v.pipe(v.array(embargoSchema), v.maxLength(limits.embargoesMax)),
});

/** The threshold keys that enough servers list. */
export function fetchKeyReports(sources: ReportSources): Promise<readonly ServerReports<KeyRow>[]> {
  return fetchReports(sources, {
    path: "joint-keys",
    parse: (json) => v.parse(keysSchema, json).keys,
    idOf: ({ name, publicKey }) => `${name} ${publicKey}`,
  });
}

/** The embargoes that enough servers list. */
export function fetchEmbargoReports(
  sources: ReportSources,
): Promise<readonly ServerReports<EmbargoRow>[]> {
  return fetchReports(sources, {
    path: "embargoes",
    parse: (json) => v.parse(embargoesSchema, json).embargoes,
    idOf: ({ id, tree }) => `${id} ${tree}`,
  });
}
