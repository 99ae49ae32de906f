import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { hasCode, messageOf } from "../../../core/base/index.ts";
import { loadKeyFile, lockHolder } from "../../../io/files/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { conclusion, type HealthFinding, type LocalHost } from "../../shared/health/index.ts";
import { type Config, homeOf, loadConfig } from "../config/index.ts";
import { readLastFailure } from "./last-failure.ts";
import { watchFindings } from "./last-watch.ts";
import { explainSilence } from "./silent-host.ts";

/** A host on this machine, with its settings. */
export interface InspectedHost extends LocalHost {
  readonly config: Config;
}

/** This home, and those in its subdirectories, as in a testnet. */
async function homesAt(directory: string): Promise<readonly string[]> {
  const names = ["", ...(await readdir(directory).catch(() => [])).sort()];
  return names
    .map((name) => join(directory, name))
    .filter((home) => existsSync(join(home, "config")));
}

const loadNodeKey = (home: string, config: Config): ReturnType<typeof loadKeyFile> =>
  loadKeyFile(join(homeOf(home, config).keysDirectory, "node.json"), "node");

async function inspect(home: string, isOwn: boolean): Promise<InspectedHost> {
  const config = await loadConfig(home);
  const key = await loadNodeKey(home, config).catch(() => undefined);
  const listen = config.http.listen
    .replace(/^0\.0\.0\.0:/, "127.0.0.1:")
    .replace(/^\[::\]/, "[::1]");
  const host = { home, nodeKey: key?.publicKey, ownUrl: `http://${listen}` };
  const publicUrl = config.http.external?.replace(/\/+$/, "");
  return {
    ...host,
    isOwn,
    config,
    publicUrl,
    explainSilence: () =>
      explainSilence({ ...host, dataDirectory: homeOf(home, config).dataDirectory }),
  };
}

/** Returns the hosts of a home and of its subdirectories whose settings can be read. */
export async function findLocalHosts(directory: string): Promise<readonly InspectedHost[]> {
  const hosts = (await homesAt(directory)).map((home) =>
    inspect(home, home === join(directory, "")).catch(() => []),
  );
  return (await Promise.all(hosts)).flat();
}

/** Reports the homes whose host could not start with its files, or whose port another host has. */
export async function homeFindings(directory: string): Promise<readonly HealthFinding[]> {
  const examine = async (home: string): Promise<readonly HealthFinding[]> => {
    try {
      const host = await inspect(home, false);
      if (host.nodeKey === undefined) await loadNodeKey(home, host.config);
      return await portFindings(host);
    } catch (error) {
      if (hasCode(error, "CONFIG_MISSING")) return [];
      const why = `the host of ${home} was not checked, and could not start like this: ${messageOf(error)}`;
      return [
        conclusion("not-probed", why, "correct that, or run this command as the user of that host"),
      ];
    }
  };
  const found = await Promise.all((await homesAt(directory)).map(examine));
  return [...(await unlistedFindings(directory)), ...found.flat()];
}

async function unlistedFindings(directory: string): Promise<readonly HealthFinding[]> {
  const error: unknown = await readdir(directory).then(() => undefined, Object);
  if (error === undefined || hasCode(error, "ENOENT")) return [];
  const why = `the hosts and imports of ${directory} were not checked: ${messageOf(error)}`;
  return [conclusion("not-probed", why, "run this command as the user of that home")];
}

/** The committee identifies writers. A host that does not respond has a finding already. */
async function portFindings({
  home,
  config,
  nodeKey,
  ownUrl,
}: InspectedHost): Promise<readonly HealthFinding[]> {
  if (config.role === "writer") return [];
  const status = await call(ownUrl, statusEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined);
  if (status === undefined || status.nodeKey === nodeKey) return [];
  return [
    conclusion(
      "host-mismatch",
      `${ownUrl} is not the host of ${home}, but another one`,
      "give one of them another [http] listen, and run: smalti start",
      ownUrl,
    ),
  ];
}

/** Reports a running host whose directory, as `smalti serve` names it, is not fully published. */
export async function serveFindings({
  home,
  nodeKey,
}: LocalHost): Promise<readonly HealthFinding[]> {
  if (nodeKey === undefined || (await lockHolder(nodeKey)) === undefined) return [];
  const failure = await readLastFailure(home);
  if (failure === "") return watchFindings(home);
  const next = "correct that; with --watch it then goes on by itself, otherwise restart it";
  return [
    conclusion(
      "serve-failing",
      `the directory of smalti serve cannot be published: ${failure}`,
      next,
    ),
  ];
}
