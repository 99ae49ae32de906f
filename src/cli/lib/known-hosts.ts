import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { Config } from "../../app/host/config/index.ts";
import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { call, privateHealthEndpoint, statusEndpoint } from "../../app/shared/api/index.ts";
import type { HealthFinding } from "../../app/shared/health/index.ts";
import {
  bySeverity,
  conclusion,
  isSymptomCode,
  observation,
  symptomFinding,
} from "../../app/shared/health/index.ts";
import { hasCode } from "../../core/base/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { loadKeyFile } from "../../io/files/index.ts";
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
  const own = await ownServer(homeDirectory(options), trust);
  return [...new Set([...own, ...servers, ...(await hostsBelow(options))])];
}

/**
 * The URL of this home directory's host; empty if there is none. A writer gets its URL from the genesis, so that it is
 * listed once.
 */
async function ownServer(home: string, { network }: Trust): Promise<readonly string[]> {
  const config = await loadConfig(home).catch(() => undefined);
  if (config === undefined) return [];
  const keyFile = join(homeOf(home, config).keysDirectory, "node.json");
  const key = await loadKeyFile(keyFile, "node").catch(() => undefined);
  const writer = network.writers.find(({ nodeKey }) => nodeKey === key?.publicKey);
  return [(writer?.http ?? listenUrl(config)).replace(/\/+$/, "")];
}

const listenUrl = ({ http }: Config): string => `http://${http.listen}`;

/** URLs of the hosts whose homes are subdirectories of this one, as in a testnet. */
async function hostsBelow(options: CommonOptions): Promise<readonly string[]> {
  const home = homeDirectory(options);
  const names = await readdir(home).catch(() => []);
  const configs = await Promise.all(
    names.sort().map((name) => loadConfig(join(home, name)).catch(() => undefined)),
  );
  return configs.flatMap((config) => (config === undefined ? [] : [listenUrl(config)]));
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
  const [url] = await ownServer(homeDirectory(options), trust);
  const writer = trust.network.writers.find(
    ({ http, nodeKey }) => nodeKey === report?.nodeKey || http.replace(/\/+$/, "") === url,
  );
  if (writer === undefined) return findings;
  const { name } = writer;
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

/** Reports the homes, this one or those of a testnet, whose hosts are left out: their settings cannot be read, or another host has their port. */
export async function homeFindings(options: CommonOptions): Promise<readonly HealthFinding[]> {
  const home = homeDirectory(options);
  const homes = ["", ...(await readdir(home).catch(() => []))].map((name) => join(home, name));
  const findings = homes
    .filter((one) => existsSync(join(one, "config")))
    .map((one) =>
      loadConfig(one).then(
        (config) => portFindings(one, config),
        (error: Error) =>
          hasCode(error, "CONFIG_MISSING")
            ? []
            : [
                conclusion(
                  "not-probed",
                  `the host of ${one} was not checked: ${error.message}`,
                  "correct that, or run this command as the user of that host",
                ),
              ],
      ),
    );
  return (await Promise.all(findings)).flat();
}

/** The committee identifies writers. A host that does not respond has a finding already. */
async function portFindings(home: string, config: Config): Promise<readonly HealthFinding[]> {
  if (config.role === "writer") return [];
  const url = listenUrl(config);
  const [key, status] = await Promise.all([
    loadKeyFile(join(homeOf(home, config).keysDirectory, "node.json"), "node"),
    call(url, statusEndpoint, {}, { timeoutMs: 3000 }),
  ]).catch(() => []);
  if (status?.nodeKey === key?.publicKey) return [];
  return [
    conclusion(
      "host-mismatch",
      `${url} is not the host of ${home}, but another one`,
      "give one of them another [http] listen, and run: smalti start",
      url,
    ),
  ];
}
