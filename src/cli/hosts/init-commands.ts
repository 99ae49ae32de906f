import { copyFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Command } from "commander";
import {
  type ConfigInput,
  homeOf,
  isWildcardAddress,
  loadGenesis,
  parseEndpointFlag,
  refuseUnreadableGenesis,
  splitEndpoint,
} from "../../app/host/config/index.ts";
import { createHome, genesisWriter } from "../../app/host/setup/index.ts";
import { call, genesisEndpoint } from "../../app/shared/api/index.ts";
import {
  ConfigError,
  formatJoinRequest,
  parseHostGenesis,
} from "../../app/shared/genesis/index.ts";
import { shellQuote } from "../../core/base/index.ts";
import { signJoinRequest } from "../../core/committee/index.ts";
import { loadKeyFile, readUserText, replaceFile } from "../../io/files/index.ts";
import {
  type CommonOptions,
  homeDirectory,
  refuseSecretAsGenesis,
  withHome,
  withOutput,
} from "../lib/context.ts";
import { type HostLabels, labelFlag } from "../lib/label-flag.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { checkUrlFlag } from "../lib/url-flag.ts";
import { warnIfWeak } from "./weak-committee.ts";

/** `smalti init`: creates a host's home directory. */
export function initCommand(program: Command): void {
  withOutput(
    withHome(
      program
        .command("init")
        .description("create a host's home directory, with its keys and configuration"),
    ),
  )
    .option("--role <role>", "writer or reader", "reader")
    .option("--moniker <name>", "display name of the host", "smalti")
    .option("--genesis <file>", "genesis file of the network, copied into the home directory")
    .option(
      "--join <url>",
      "URL of any host in an existing network: print a request to join it as a writer",
    )
    .option(
      "--label <name=value...>",
      "with --join: failure domains of this host, such as operator=example",
      labelFlag,
    )
    .option("--listen <host:port>", "address on which the HTTP service listens", "127.0.0.1:8080")
    .option(
      "--net <host:port>",
      "writers only: address on which to listen for other writers",
      "127.0.0.1:26656",
    )
    .option("--external <url>", "public URL of the HTTP service, if it differs from --listen")
    .option(
      "--admin <host:port>",
      "address of the admin port; each host on a machine needs its own (default: 127.0.0.1:26660)",
    )
    .option(
      "--net-external <host:port>",
      "writers only: public address for other writers, if it differs from --net",
    )
    .action(init);
}

interface InitFlags extends CommonOptions {
  readonly role: string;
  readonly moniker: string;
  readonly listen: string;
  readonly net: string;
  readonly external?: string;
  readonly netExternal?: string;
  readonly admin?: string;
  readonly join?: string;
  readonly label?: HostLabels;
}

/** Returns the addresses that the host advertises. Throws USAGE if other hosts could not reach them. */
export function advertisedAddresses(
  options: Pick<InitFlags, "listen" | "net" | "external" | "netExternal" | "admin">,
): {
  readonly address: string;
  readonly http: string;
} {
  const { listen, net, external, netExternal } = options;
  const address = (netExternal ?? net).trim();
  const http = (external ?? `http://${listen}`).trim();
  parseEndpointFlag(listen, "--listen");
  parseEndpointFlag(net, "--net");
  if (options.admin !== undefined) parseEndpointFlag(options.admin, "--admin");
  parseEndpointFlag(address, "--net-external");
  checkUrlFlag(http, "--external");
  if (isWildcardAddress(new URL(http).hostname))
    throw new ConfigError(
      "USAGE",
      `others cannot reach a host at ${http}; pass a public URL: --external http://host.example:8080`,
    );
  if (isWildcardAddress(splitEndpoint(address).host))
    throw new ConfigError(
      "USAGE",
      `others cannot reach a host at ${address}; pass a public address: --net-external host.example:26656`,
    );
  return { address, http: http.replace(/\/+$/, "") };
}

/** Creates the home of a host that is to become a writer, and prints its request for the administrators. */
async function initJoining(options: InitFlags, url: string): Promise<void> {
  const { moniker, listen, net, label = [] } = options;
  const advertised = advertisedAddresses(options);
  const from = url.replace(/\/+$/, "");
  const home = homeOf(homeDirectory(options));
  const genesisText =
    options.genesis === undefined
      ? await call(from, genesisEndpoint, {})
      : await readUserText(options.genesis);
  const source = options.genesis ?? from;
  const network = parseHostGenesis(genesisText, source);
  refuseUnreadableGenesis(network, { source, isFounding: false });
  const { group } = network;
  const external = options.external === undefined ? {} : { external: advertised.http };
  const identity = await createHome(home.directory, {
    version: 1,
    moniker,
    role: "writer",
    net: { listen: net },
    http: { listen, ...external },
    ...adminSection(options),
    sync: { from: [from] },
  });
  await writeFile(home.genesisFile, genesisText);
  const member = {
    ...genesisWriter(moniker, identity, advertised),
    labels: Object.fromEntries(label),
  };
  const key = async (role: "node" | "block" | "cosign") =>
    (await loadKeyFile(join(home.keysDirectory, `${role}.json`), role)).signer;
  const keys = { node: await key("node"), block: await key("block"), cosign: await key("cosign") };
  const request = formatJoinRequest(group, signJoinRequest(group, member, keys));
  await replaceFile(home.joinFile, request, { mode: 0o644 });
  // Standard output is the request alone, so that it can be saved with `>`.
  printLine(request.trimEnd());
  if (options.output === "json") return;
  printStderr(
    `created ${home.directory}\nsend the request above to the administrators (smalti member add REQUEST, or smalti member replace WRITER REQUEST)`,
  );
  if (options.genesis === undefined)
    printStderr(
      `the genesis came from ${from} and is not verified: confirm the network's identity ${group} with someone you trust`,
    );
  printStderr(
    `next: smalti start --home ${shellQuote(home.directory)}; the host follows the network until the administrators admit it as a writer`,
  );
}

const adminSection = ({ admin }: InitFlags): Pick<ConfigInput, "admin"> =>
  admin === undefined ? {} : { admin: { listen: admin } };

async function init(options: InitFlags): Promise<void> {
  refuseSecretAsGenesis(options.genesis);
  if (options.join !== undefined) return initJoining(options, options.join);
  const { role, moniker, listen, net } = options;
  if (role !== "writer" && role !== "reader")
    throw new ConfigError("USAGE", `--role takes writer or reader, not ${role}`);
  const advertised = advertisedAddresses(options);
  const home = homeOf(homeDirectory(options));
  if (options.genesis !== undefined) {
    const network = await loadGenesis(options.genesis);
    refuseUnreadableGenesis(network, { source: options.genesis, isFounding: true });
    warnIfWeak(network.faults);
  }
  const links = role === "writer" ? { net: { listen: net } } : {};
  const external = options.external === undefined ? {} : { external: advertised.http };
  const http = { listen, ...external };
  const config: ConfigInput = {
    version: 1,
    moniker,
    role,
    ...links,
    http,
    ...adminSection(options),
  };
  const identity = await createHome(home.directory, config);
  if (options.genesis !== undefined) await copyFile(options.genesis, home.genesisFile);
  const entry = role === "writer" ? genesisWriter(moniker, identity, advertised) : identity;
  if (options.output === "json") return printJson({ home: home.directory, ...entry });
  printLine(`created ${home.directory}`);
  if (role === "writer")
    printLine(`entry of this writer for smalti genesis make:\n${JSON.stringify(entry)}`);
  const start = `smalti start --home ${shellQuote(home.directory)}`;
  printLine(
    options.genesis === undefined
      ? `next: copy the network's genesis to ${home.genesisFile}, then run: ${start}`
      : `next: ${start}`,
  );
}
