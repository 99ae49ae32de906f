import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import {
  call,
  type EmbargoHealth,
  type Endpoint,
  embargoHealthEndpoint,
  type KeyHealth,
  keyHealthEndpoint,
  type NoParams,
} from "../../shared/api/index.ts";
import { requestQuorum } from "../verify/index.ts";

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
  /** With fewer responses, it throws NO_QUORUM. Default: none are needed. */
  readonly responsesMin?: number;
}

/** Time in which a server must respond, milliseconds. */
const timeoutMs = 3000;

async function fetchReports<Row>(
  {
    network,
    servers,
    responsesMin = 0,
    enough = Math.min(network.faults.f + 1, servers.length),
  }: ReportSources,
  list: {
    readonly endpoint: Endpoint<NoParams, readonly Row[]>;
    readonly idOf: (row: Row) => string;
  },
): Promise<readonly ServerReports<Row>[]> {
  const responses = await requestQuorum(servers, (server, signal) =>
    call(server, list.endpoint, {}, { signal, timeoutMs }),
  );
  if (responses.length < responsesMin)
    throw new CodedError("NO_QUORUM", "too few writers reported on keys and embargoes");
  const byId = new Map<string, [Row, ...Row[]]>();
  // A server counts once, however often it repeats a row.
  for (const rows of responses)
    for (const [id, row] of new Map(rows.map((row) => [list.idOf(row), row])))
      byId.set(id, [row, ...(byId.get(id) ?? [])]);
  return [...byId.values()]
    .filter((rows) => rows.length >= enough)
    .map((rows) => ({ rows, enough }));
}

/** The threshold keys that enough servers list. */
export function fetchKeyReports(
  sources: ReportSources,
): Promise<readonly ServerReports<KeyHealth>[]> {
  return fetchReports(sources, {
    endpoint: keyHealthEndpoint,
    idOf: ({ name, publicKey }) => `${name} ${publicKey}`,
  });
}

/** The embargoes that enough servers list. */
export function fetchEmbargoReports(
  sources: ReportSources,
): Promise<readonly ServerReports<EmbargoHealth>[]> {
  return fetchReports(sources, {
    endpoint: embargoHealthEndpoint,
    idOf: ({ id, tree }) => `${id} ${tree}`,
  });
}
