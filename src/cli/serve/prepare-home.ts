import { join } from "node:path";
import {
  type Config,
  type Home,
  homeOf,
  loadConfig,
  loadGenesis,
} from "../../app/host/config/index.ts";
import {
  createSoleWriter,
  isFoundingInterrupted,
  type Setting,
  saveSettings,
} from "../../app/host/setup/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { Member } from "../../core/committee/index.ts";
import { loadKeyFile, lockStore } from "../../io/files/index.ts";
import { printStderr } from "../lib/output.ts";
import { type Addresses, chooseAddresses, memberAddresses } from "./addresses.ts";

/** The options of `smalti serve` that describe the host. */
export interface HomeFlags extends Partial<Addresses> {
  readonly name?: string;
}

/** A home from which a host can start. */
export interface PreparedHome {
  readonly home: Home;
  readonly addresses: Addresses;
  /** What the flags request for the writer's entry in the committee. */
  readonly requested: Partial<Pick<Member, "address" | "http">>;
}

/** Founds a network in a new home, or saves the flags' addresses in an existing one. `tree` is the default name. */
export async function prepareHome(
  directory: string,
  tree: string,
  flags: HomeFlags,
): Promise<PreparedHome> {
  const config = await loadConfig(directory).catch((error: unknown) => {
    if (error instanceof ConfigError && error.code === "CONFIG_MISSING") return undefined;
    throw error;
  });
  const home = homeOf(directory, config);
  const given = withEnvironment(flags);
  const isNew = config === undefined || isFoundingInterrupted(home);
  try {
    return await (isNew ? found(home, flags.name ?? tree, given) : reopen(home, config, given));
  } catch (error) {
    if (error instanceof ConfigError)
      for (const setting of settingsOfFlags.filter(({ flag }) => given[flag] !== flags[flag]))
        error.message = error.message.replace(
          new RegExp(`--${setting.flag}(?!-)`),
          variableOf(setting),
        );
    throw error;
  }
}

/** The setting that each flag changes. */
const settingsOfFlags = [
  { flag: "listen", table: "http", key: "listen" },
  { flag: "external", table: "http", key: "external" },
  { flag: "net", table: "net", key: "listen" },
  { flag: "admin", table: "admin", key: "listen" },
] as const;

const variableOf = ({ table, key }: (typeof settingsOfFlags)[number]): string =>
  `SMALTI_${table}_${key}`.toUpperCase();

/** A host prefers the environment to its config file, so these variables count as flags. */
function withEnvironment(flags: HomeFlags): HomeFlags {
  const merged = { ...flags };
  for (const setting of settingsOfFlags) {
    const [{ flag }, name] = [setting, variableOf(setting)];
    const value = process.env[name]?.replace(/^"(.*)"$/, "$1");
    if (!value) continue;
    if ((flags[flag] ?? value) !== value)
      throw new ConfigError("USAGE", `--${flag} contradicts ${name}; remove one of them`);
    if (flag === "listen" && value.endsWith(":0"))
      throw new ConfigError("USAGE", `${name} needs a fixed port, because download links name it`);
    merged[flag] = value;
  }
  return merged;
}

async function found(home: Home, name: string, flags: HomeFlags): Promise<PreparedHome> {
  if (!/^\P{C}+$/u.test(name) || Buffer.byteLength(name) > 64)
    throw new ConfigError("USAGE", "--name takes 1 to 64 bytes of printable text");
  const addresses = await chooseAddresses(flags, undefined);
  const { listen, net, admin, external } = addresses;
  await createSoleWriter(home.directory, {
    name,
    advertised: memberAddresses(addresses),
    config: {
      version: 1,
      moniker: "first",
      role: "writer",
      http: { listen, ...(external === undefined ? {} : { external }) },
      net: { listen: net },
      admin: { listen: admin },
      logging: { level: "warn" },
    },
  });
  printStderr(
    `created the network ${name} in ${home.directory}; back up that directory, and keep it private`,
  );
  return { home, addresses, requested: {} };
}

async function reopen(home: Home, config: Config, flags: HomeFlags): Promise<PreparedHome> {
  const { name } = (await loadGenesis(home.genesisFile)).genesis;
  if ((flags.name ?? name) !== name)
    throw new ConfigError(
      "USAGE",
      `${home.directory} has the network ${name}, which cannot be renamed; for a new network, choose another --home`,
    );
  await refuseRunningHost(home);
  const addresses = await chooseAddresses(flags, config);
  const requested = requestedAddresses(addresses, flags);
  const changed = settingsOfFlags.flatMap(({ flag, table, key }): readonly Setting[] => {
    const value = addresses[flag];
    const saved = key === "external" ? config.http.external : config[table].listen;
    return value === undefined || value === saved ? [] : [{ table, key, value }];
  });
  if (changed.length > 0) {
    await saveSettings(home.configFile, changed);
    printStderr(`saved the new addresses in ${home.configFile}`);
  }
  return { home, addresses, requested };
}

function requestedAddresses(addresses: Addresses, flags: HomeFlags): PreparedHome["requested"] {
  const hasHttp = (flags.listen ?? flags.external) !== undefined;
  const hasNet = (flags.net ?? flags.netExternal) !== undefined;
  if (!hasHttp && !hasNet) return {};
  const { http, address } = memberAddresses(addresses);
  return { ...(hasHttp ? { http } : {}), ...(hasNet ? { address } : {}) };
}

async function refuseRunningHost({ directory, keysDirectory, dataDirectory }: Home): Promise<void> {
  const { publicKey } = await loadKeyFile(join(keysDirectory, "node.json"), "node");
  const lock = await lockStore(dataDirectory, publicKey).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "IDENTITY_IN_USE") throw error;
    throw new CodedError(
      "IDENTITY_IN_USE",
      `the host of ${directory} is already running, here or in another container; stop it, or publish through it: smalti publish DIR TREE`,
    );
  });
  await lock.release();
}
