import { defined } from "../../../core/base/index.ts";
import { call, type EpochReport, epochEndpoint } from "../../shared/api/index.ts";
import { agreementThreshold } from "../publish/index.ts";
import { requestAny, requestQuorum } from "../verify/index.ts";
import { newestReport } from "./newest-report.ts";
import type { Sources } from "./sources.ts";

/** Queries most servers. No report is verified, so a decision needs the agreement of more than f. */
export async function fetchEpochReports(sources: Sources): Promise<readonly EpochReport[]> {
  const { servers } = sources;
  const reports = await requestQuorum(servers, requestEpochReport);
  // If no server responded, `requestAny` throws an error with the reasons.
  return reports.length > 0 ? reports : [(await requestAny(servers, requestEpochReport)).response];
}

/** Returns an epoch report to display. If the servers disagree, it may be that of a dishonest one. */
export async function fetchEpochReport(sources: Sources): Promise<EpochReport> {
  const reports = await fetchEpochReports(sources);
  return defined(newestReport(reports, sources.trust.network.faults.f), "a server has responded");
}

/** Nobody can make up a change whose id begins with this many given digits. */
const bindingDigits = 16;

/** Returns the changes that an id prefix may select. For a short one, more than f servers must list them. */
export async function fetchSelectable<T extends { readonly id: string }>(
  text: string,
  changesOf: (report: EpochReport) => readonly T[],
  sources: Sources,
): Promise<readonly T[]> {
  const lists = (await fetchEpochReports(sources)).map(changesOf);
  const needed = agreementThreshold(sources.trust, sources.servers);
  const matches = [...new Map(lists.flat().map((one) => [one.id, one])).values()].filter(({ id }) =>
    id.startsWith(text),
  );
  const confirmed = matches.filter(
    ({ id }) => lists.filter((list) => list.some((one) => one.id === id)).length >= needed,
  );
  if (text.length >= bindingDigits) return confirmed.length > 0 ? confirmed : matches;
  // A server that omits a change must not make the prefix unique.
  return matches.length > 1 ? matches : confirmed;
}

/** Requests the epoch report of one server. */
export function requestEpochReport(server: string, signal: AbortSignal): Promise<EpochReport> {
  return call(server, epochEndpoint, {}, { timeoutMs: 5000, signal });
}
