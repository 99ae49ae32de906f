import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { type PublicKey, protocolVersions } from "../../../core/base/index.ts";
import { type Genesis, type Member, networkOf } from "../../../core/committee/index.ts";
import { faultsTolerated } from "../../../core/consensus/index.ts";
import type { RuleName } from "../../../core/dag/index.ts";
import { createGuard, createKeyFile, replaceFile } from "../../../io/files/index.ts";
import { algorithms, ConfigError, consensusOf, formatGenesis } from "../../shared/genesis/index.ts";
import {
  type ConfigInput,
  formatConfig,
  homeOf,
  type LieKind,
  refuseUnreadableGenesis,
} from "../config/index.ts";
import { freePorts } from "./ports.ts";

/** Public keys of a new home. */
export interface HomeIdentity {
  readonly nodeKey: PublicKey;
  readonly blockKey: PublicKey | undefined;
  readonly cosignKey: PublicKey | undefined;
}

/**
 * Creates a home directory: keys, guard (last-signed record) and config. A new guard states that the keys have signed
 * nothing, which is true because both are created together. Throws KEY_EXISTS if the home exists.
 */
export async function createHome(directory: string, config: ConfigInput): Promise<HomeIdentity> {
  const home = homeOf(directory);
  const node = await createKeyFile(join(home.keysDirectory, "node.json"), "node");
  let blockKey: PublicKey | undefined;
  let cosignKey: PublicKey | undefined;
  if (config.role === "writer") {
    blockKey = (await createKeyFile(join(home.keysDirectory, "block.json"), "block")).publicKey;
    cosignKey = (await createKeyFile(join(home.keysDirectory, "cosign.json"), "cosign")).publicKey;
    await mkdir(home.dataDirectory, { recursive: true, mode: 0o700 });
    await createGuard(join(home.dataDirectory, "guard"));
  }
  await replaceFile(home.configFile, formatConfig(config), { mode: 0o644 });
  return { nodeKey: node.publicKey, blockKey, cosignKey };
}

/** The Byzantine behaviour that a host of a test network simulates. */
export type Lie = Exclude<LieKind, "no">;

/** Properties of a test network on this machine. */
export interface TestnetOptions {
  readonly directory: string;
  readonly writers: number;
  readonly readers: number;
  /** First port; each writer uses three, each reader two. Default: any free ports. */
  readonly firstPort?: number;
  /** The consensus algorithm. Default: `pbft`, or the DAG for three writers, with `rule`, or before protocol version 6. */
  readonly consensus?: string;
  readonly rule?: RuleName;
  /** Byzantine writers to tolerate. Default: as many as n allows under THREE. */
  readonly faults?: number;
  /** Protocol version of the first epoch. Default: the newest. Hosts of earlier releases need 1. */
  readonly protocol?: number;
  /** Whether a network at protocol version 1 accepts embargoes from the start. Later versions always do. */
  readonly embargoes?: boolean;
  /** Whether a network at protocol version 1 supports threshold keys from the start. Later versions always do. */
  readonly jointKeys?: boolean;
  /** Maps the name of each Byzantine host to its behaviour. */
  readonly liars?: ReadonlyMap<string, Lie>;
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "silent";
}

/** A host of a test network, and where it listens. */
export interface TestnetHost {
  readonly name: string;
  readonly role: "writer" | "reader";
  readonly home: string;
  readonly http: string;
  readonly admin: string;
}

/** A test network on this machine. */
export interface Testnet {
  readonly directory: string;
  readonly genesisFile: string;
  readonly publisherKey: string;
  readonly administratorKey: string;
  readonly hosts: readonly TestnetHost[];
}

/** Creates a network on loopback: homes, genesis, an administrator, and a publisher for all trees. */
export async function createTestnet(options: TestnetOptions): Promise<Testnet> {
  const directory = resolve(options.directory);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  if ((await readdir(directory)).length > 0) {
    throw new ConfigError(
      "NOT_EMPTY",
      `${directory} is not empty; choose another directory for the testnet`,
    );
  }
  checkByzantineHosts(options);
  const ports = await allocatePorts(options);
  const publisher = await createKeyFile(join(directory, "keys", "publisher.json"), "publisher");
  const administrator = await createKeyFile(
    join(directory, "keys", "administrator.json"),
    "administrator",
  );
  const hosts: TestnetHost[] = [];
  const writers: Member[] = [];
  for (let i = 0; i < options.writers; i++) {
    const [net = 0, http = 0, admin = 0] = ports.splice(0, 3);
    const name = `w${i}`;
    const home = join(directory, name);
    const identity = await createHome(
      home,
      testnetConfig({ name, role: "writer", net, http, admin }, options),
    );
    hosts.push({ name, role: "writer", home, http: loopback(http), admin: loopback(admin) });
    writers.push(
      genesisWriter(name, identity, { address: `127.0.0.1:${net}`, http: loopback(http) }),
    );
  }
  for (let i = 0; i < options.readers; i++) {
    const [http = 0, admin = 0] = ports.splice(0, 2);
    const name = `r${i}`;
    const home = join(directory, name);
    await createHome(
      home,
      testnetConfig({ name, role: "reader", net: undefined, http, admin }, options),
    );
    hosts.push({ name, role: "reader", home, http: loopback(http), admin: loopback(admin) });
  }
  const genesis = testnetGenesis(options, writers, {
    publisher: publisher.publicKey,
    administrator: administrator.publicKey,
  });
  const text = formatValidGenesis(genesis);
  const genesisFile = join(directory, "genesis.json");
  await writeFile(genesisFile, text);
  for (const host of hosts) await writeFile(homeOf(host.home).genesisFile, text);
  return {
    directory,
    genesisFile,
    publisherKey: join(directory, "keys", "publisher.json"),
    administratorKey: join(directory, "keys", "administrator.json"),
    hosts,
  };
}

/** Checks that all Byzantine hosts belong to this network. Throws USAGE. */
function checkByzantineHosts({ liars, writers, readers }: TestnetOptions): void {
  for (const name of liars?.keys() ?? []) {
    const [, role, index = ""] = /^([wr])(\d+)$/.exec(name) ?? [];
    if (role === undefined || Number(index) >= (role === "w" ? writers : readers))
      throw new ConfigError(
        "USAGE",
        `--byzantine: there is no ${name}; writers are w0…w${writers - 1}, readers r0…r${readers - 1}`,
      );
  }
}

/** Returns the JSON text of a genesis after checking that a network can start from it. Throws GENESIS_*, RULE_*. */
export function formatValidGenesis(genesis: Genesis): string {
  const network = networkOf(genesis, algorithms);
  if (!network.ok) throw new ConfigError(network.error.code, network.error.detail);
  refuseUnreadableGenesis(network.value, { source: "the new genesis", isFounding: true });
  return formatGenesis(genesis);
}

/** Returns a writer's entry for a genesis, with the keys of its home. Throws ROLE_MISMATCH. */
export function genesisWriter(
  name: string,
  identity: HomeIdentity,
  addresses: { readonly address: string; readonly http: string },
): Member {
  const { nodeKey, blockKey, cosignKey } = identity;
  if (blockKey === undefined || cosignKey === undefined)
    throw new ConfigError("ROLE_MISMATCH", `${name} has no writer keys`);
  return { name, nodeKey, blockKey, cosignKey, ...addresses };
}

function testnetGenesis(
  options: TestnetOptions,
  writers: readonly Member[],
  keys: { readonly publisher: PublicKey; readonly administrator: PublicKey },
): Genesis {
  const n = writers.length;
  const { consensus, rule, faults: f = faultsTolerated(n) } = options;
  const k = rule === "dual" && f > 0 ? Math.max(0, n - 1 - 3 * f) : 0;
  return {
    name: "testnet",
    timeMs: Date.now(),
    ...consensusOf(n, {
      f,
      k,
      consensus,
      protocol: options.protocol,
      ...(rule === undefined ? {} : { rule }),
    }),
    writers,
    administrators: [keys.administrator],
    publishers: [{ key: keys.publisher, name: "publisher", trees: ["*", "ref:*"] }],
    ...initialRules(options),
  };
}

/**
 * Returns the fields of a new genesis that select its rules. From version 2 on, every feature is enabled, so the
 * genesis needs no field that clients of release 72dbc73 would reject.
 */
export function initialRules({
  protocol = protocolVersions.newest,
  embargoes,
  jointKeys,
}: Pick<TestnetOptions, "protocol" | "embargoes" | "jointKeys">): Pick<
  Genesis,
  "protocol" | "embargoes" | "jointKeys"
> {
  if (protocol !== protocolVersions.oldest) return { protocol };
  return {
    ...(embargoes === true ? { embargoes } : {}),
    ...(jointKeys === true ? { jointKeys } : {}),
  };
}

function loopback(port: number): string {
  return `http://127.0.0.1:${port}`;
}

function testnetConfig(
  host: {
    name: string;
    role: "writer" | "reader";
    net: number | undefined;
    http: number;
    admin: number;
  },
  options: TestnetOptions,
): ConfigInput {
  const lie = options.liars?.get(host.name);
  return {
    version: 1,
    moniker: host.name,
    role: host.role,
    ...(host.net === undefined ? {} : { net: { listen: `127.0.0.1:${host.net}` } }),
    http: { listen: `127.0.0.1:${host.http}` },
    admin: { listen: `127.0.0.1:${host.admin}` },
    logging: { level: options.logLevel ?? "info" },
    ...(lie === undefined ? {} : { unsafe: { lie } }),
  };
}

async function allocatePorts(options: TestnetOptions): Promise<number[]> {
  const count = 3 * options.writers + 2 * options.readers;
  if (options.firstPort !== undefined)
    return Array.from({ length: count }, (_, i) => (options.firstPort ?? 0) + i);
  return freePorts(count);
}
