import { join } from "node:path";
import { type Command, InvalidArgumentError } from "commander";
import {
  genesisRoundTripFault,
  homeOf,
  lieKinds,
  loadConfig,
  loadGenesis,
  loadLogWitnesses,
  refuseUnreadableGenesis,
  version,
} from "../../app/host/config/index.ts";
import { createTestnet, type Lie } from "../../app/host/setup/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { limits, shellQuote } from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";
import { loadKeyFile } from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { withRules } from "../lib/protocol-flag.ts";
import { natural } from "../lib/value-flags.ts";
import { startHost } from "./run-host.ts";
import { warnIfWeak } from "./weak-committee.ts";
import { consensusHelp, parseCommitRule, refuseUnreachable } from "./write-genesis.ts";

function writersFlag(text: string): number {
  const count = natural(text);
  if (count >= 1 && count <= limits.committeeWritersMax) return count;
  throw new InvalidArgumentError(`A committee has 1 to ${limits.committeeWritersMax} writers.`);
}

function collect(value: string, previous: readonly string[] = []): readonly string[] {
  return [...previous, value];
}

/** `smalti show-node-id`: prints the host's public node key. */
export function showNodeIdCommand(program: Command): void {
  withOutput(
    withHome(program.command("show-node-id").description("print this host's public node key")),
  ).action(async (options: CommonOptions) => {
    const { publicKey } = await loadKeyFile(
      join(homeOf(homeDirectory(options)).keysDirectory, "node.json"),
      "node",
    );
    if (options.output === "json") printJson({ nodeKey: publicKey });
    else printLine(publicKey);
  });
}

/** `smalti testnet`: creates the home directories of a network on this machine. */
export function testnetCommand(program: Command): void {
  withRules(program.command("testnet"))
    .description("create a test network on this machine: home directories, keys and genesis")
    .option("--writers <n>", "number of writers; 4 tolerate one Byzantine fault", writersFlag, 4)
    .option("--readers <n>", "number of readers", natural, 2)
    .option(
      "-o, --directory <dir>",
      "new or empty directory for the hosts' home directories",
      "net",
    )
    .option("--first-port <port>", "first port to use (default: any free ports)", natural)
    .option("--consensus <name>", consensusHelp)
    .option("--rule <rule>", "commit rule of the dag algorithm: three, two or dual (experimental)")
    .option("--faults <f>", "number of Byzantine writers to tolerate", natural)
    .option(
      "--byzantine <kind@host>",
      `make a host misbehave, such as corrupt@r1; can be repeated; kinds: ${lieKinds.join(", ")}`,
      collect,
    )
    .option("--json", "print the result as JSON")
    .action(async (options: TestnetFlags) => {
      const net = await createTestnet({
        directory: options.directory,
        writers: options.writers,
        readers: options.readers,
        protocol: options.protocol,
        embargoes: options.embargoes === true,
        jointKeys: options.jointKeys === true,
        liars: new Map(
          (options.byzantine ?? []).flatMap((text) => text.split(",")).map(parseByzantineHost),
        ),
        ...(options.firstPort === undefined ? {} : { firstPort: options.firstPort }),
        ...(options.consensus === undefined ? {} : { consensus: options.consensus }),
        ...(options.rule === undefined ? {} : { rule: parseCommitRule(options.rule) }),
        ...(options.faults === undefined ? {} : { faults: options.faults }),
      });
      warnIfWeak((await loadGenesis(net.genesisFile)).faults);
      if (options.json) return printJson(net);
      printTable(
        ["host", "role", "http", "home"],
        net.hosts.map((host) => [host.name, host.role, host.http, host.home]),
      );
      printLine(
        `\nstart each with      smalti start --home ${shellQuote(join(net.directory, "NAME"))}`,
      );
      printLine(`then publish with    smalti publish DIR TREE --home ${shellQuote(net.directory)}`);
    });
}

interface TestnetFlags {
  readonly writers: number;
  readonly readers: number;
  readonly directory: string;
  readonly protocol: number;
  readonly embargoes?: true;
  readonly jointKeys?: true;
  readonly firstPort?: number;
  readonly rule?: string;
  readonly consensus?: string;
  readonly faults?: number;
  readonly byzantine?: readonly string[];
  readonly json?: boolean;
}

function parseByzantineHost(text: string): [string, Lie] {
  const [kind, host = ""] = text.split("@");
  const lie = lieKinds.find((known) => known === kind);
  if (lie !== undefined && /^[wr]\d+$/.test(host)) return [host, lie];
  throw new ConfigError(
    "USAGE",
    `--byzantine takes KIND@HOST such as corrupt@r1, not ${text}; kinds: ${lieKinds.join(", ")}`,
  );
}

/** `smalti start`: runs a host. */
export function startCommand(program: Command): void {
  withHome(
    program
      .command("start")
      .description("run a host (writer or reader) in the foreground, until SIGTERM or SIGINT"),
  ).action((options: CommonOptions) => startHost(homeDirectory(options)));
}

/** `smalti config`: validates or shows a host's configuration. */
export function configCommands(program: Command): void {
  const config = program.command("config").description("validate or show a host's configuration");
  withOutput(
    withHome(
      config
        .command("validate")
        .description("check the configuration, genesis and keys without starting the host"),
    ),
  ).action(async (options: CommonOptions) => {
    const directory = homeDirectory(options);
    const settings = await loadConfig(directory);
    const home = homeOf(directory, settings);
    const network = await loadGenesis(home.genesisFile);
    await loadLogWitnesses(directory, settings);
    for (const { name, http, address } of network.genesis.writers)
      refuseUnreachable(name, http, address);
    const { publicKey } = await loadKeyFile(join(home.keysDirectory, "node.json"), "node");
    if (settings.role === "writer" || settings.blobs.s3 !== undefined) {
      const {
        blobStoreOptions: blobsOf,
        checkFirstRole,
        checkRoleKeys,
        isFounding,
      } = await import("../../app/host/node/index.ts");
      refuseUnreadableGenesis(network, {
        source: home.genesisFile,
        isFounding: await isFounding(home, { network, nodeKey: publicKey }),
      });
      await checkFirstRole(home, { role: settings.role, network, nodeKey: publicKey });
      if (settings.role === "writer") await checkRoleKeys(home.keysDirectory);
      await blobsOf(settings, home, publicKey);
    }
    warnIfUnreadable(network);
    const result = {
      ok: true,
      role: settings.role,
      nodeKey: publicKey,
      group: network.group,
      writers: network.writers.length,
    };
    if (options.output === "json") printJson(result);
    else
      printLine(
        `${home.configFile} is valid (${settings.role} of ${network.genesis.name}, ${network.writers.length} writers, version ${version})`,
      );
  });
  withOutput(
    withHome(config.command("show").description("show the configuration with all defaults")),
  ).action(async (options: CommonOptions) => printJson(await loadConfig(homeDirectory(options))));
}

/** Warns about an invalid genesis that an earlier release accepted. The genesis of a running network cannot change. */
function warnIfUnreadable(network: Network): void {
  const fault = genesisRoundTripFault(network);
  if (fault === undefined) return;
  printStderr(
    `${fault}; correct the genesis if the network is new; if it is running, replace the entry before any restart or end of an epoch: smalti publisher grant KEY TREE, smalti member describe WRITER`,
  );
}
