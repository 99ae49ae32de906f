import { findLocalHosts, type InspectedHost } from "../../app/host/inspection/index.ts";
import { privateHealthEndpoint } from "../../app/shared/api/index.ts";
import type { HealthFinding } from "../../app/shared/health/index.ts";
import {
  bySeverity,
  conclusion,
  isSymptomCode,
  observation,
  symptomFinding,
} from "../../app/shared/health/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { callAdminPort } from "./admin-port.ts";
import type { CommonOptions } from "./context.ts";
import { homeDirectory, selectServers } from "./context.ts";

/**
 * The servers of `--from`, in that order. By default: the host of this home directory, then the writers, then the hosts
 * in its subdirectories.
 */
export async function hostsToShow(
  options: CommonOptions,
  trust: Trust,
): Promise<readonly string[]> {
  const servers = selectServers(options, trust);
  if (options.from !== undefined) return servers;
  const locals = await findLocalHosts(homeDirectory(options));
  const urlsOf = (isOwn: boolean): readonly string[] =>
    locals.filter((host) => host.isOwn === isOwn).map((host) => urlOf(host, trust));
  return [...new Set([...urlsOf(true), ...servers, ...urlsOf(false)])];
}

/** A writer gets its URL from the committee, so that it is listed once. */
function urlOf({ nodeKey, ownUrl }: InspectedHost, { network }: Trust): string {
  const writer = network.writers.find((one) => one.nodeKey === nodeKey);
  return writer?.http.replace(/\/+$/, "") ?? ownUrl;
}

/** Replaces what the host of the home directory tells everyone by what it tells its operator. */
export async function withPrivateFindings(
  findings: readonly HealthFinding[],
  options: CommonOptions,
  trust: Trust,
): Promise<readonly HealthFinding[]> {
  const json = await callAdminPort(options, privateHealthEndpoint, { timeoutMs: 3000 }).catch(
    () => undefined,
  );
  const { report } = observation("", json, 0);
  const local = (await findLocalHosts(homeDirectory(options))).find(({ isOwn }) => isOwn);
  const url = local && urlOf(local, trust);
  const writer = trust.network.writers.find(
    ({ http, nodeKey }) => nodeKey === report?.nodeKey || http.replace(/\/+$/, "") === url,
  );
  if (writer === undefined) return findings;
  const { name } = writer;
  if (
    report === undefined &&
    findings.some((one) => one.host === name && one.code === "host-unreachable")
  )
    return findings;
  if (report?.nodeKey !== writer.nodeKey)
    return bySeverity([
      ...findings,
      conclusion(
        "not-probed",
        `the admin port of ${name} does not respond, so its backup was not checked`,
        "start that host, or correct [admin] listen",
        name,
      ),
    ]);
  const own = (report?.health?.symptoms ?? []).flatMap(({ code, evidence }) =>
    isSymptomCode(code) && /^(backup-|disk-low)/.test(code)
      ? symptomFinding(name, { code, evidence })
      : [],
  );
  return bySeverity([
    ...findings.filter(({ host, code }) => host !== name || !own.some((one) => one.code === code)),
    ...own,
  ]);
}

/** Whether the only writer is on this machine, so that a comparison of their clocks says nothing. */
export async function runsSoleWriter(options: CommonOptions, { network }: Trust): Promise<boolean> {
  const locals = network.writers.length === 1 ? await findLocalHosts(homeDirectory(options)) : [];
  return locals.some(({ nodeKey }) => nodeKey === network.writers[0]?.nodeKey);
}
