import { writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { isWildcardAddress, loadGenesis, splitEndpoint } from "../../app/host/config/index.ts";
import { formatValidGenesis, initialRules } from "../../app/host/setup/index.ts";
import { ConfigError, consensusOf, parseWriterEntry } from "../../app/shared/genesis/index.ts";
import { extractJsonObject } from "../../core/base/index.ts";
import type { Member } from "../../core/committee/index.ts";
import type { RuleName } from "../../core/dag/index.ts";
import { readUserText } from "../../io/files/index.ts";
import { lengthFlag } from "../lib/context.ts";
import { printLine, printStderr } from "../lib/output.ts";
import { withRules } from "../lib/protocol-flag.ts";
import { parsePastedKey } from "../lib/public-key.ts";
import { warnOfLoopback } from "./loopback.ts";
import { warnIfWeak } from "./weak-committee.ts";

/** Describes the option `--consensus` of a new network. */
export const consensusHelp =
  "consensus algorithm: pbft (default), or dag (default for three writers) or collector, both of which a faulty writer can stall or overload";

/** Adds the options that configure a new network. */
export function withGenesis(command: Command): Command {
  return withRules(command)
    .requiredOption("--name <name>", "name of the network")
    .option(
      "--administrator <key...>",
      "public keys of the administrators, who grant rights and change the committee; without any, neither is ever possible",
    )
    .option("--consensus <name>", consensusHelp)
    .option(
      "--rule <rule>",
      "commit rule of the dag algorithm: three (needs 3f+1 writers), two (faster; needs 5f+1) or dual (both paths; experimental); default: three",
    )
    .option(
      "--threshold <k>",
      "number of administrators who must sign a change (default: a majority)",
      Number,
    )
    .addOption(
      new Option("--epoch <time>", "length of an epoch; with never, only administrators end epochs")
        .argParser(lengthFlag)
        // Writers change their keys at the end of an epoch, and new hosts start from the state there.
        .default(lengthFlag("7d"), "7d"),
    )
    .option("--out <file>", "file to write", "genesis.json");
}

/** Options of {@link withGenesis}. */
export interface GenesisFlags {
  readonly name: string;
  readonly administrator?: string[];
  readonly consensus?: string;
  readonly rule?: string;
  readonly threshold?: number;
  readonly epoch: number;
  readonly protocol: number;
  readonly embargoes?: true;
  readonly jointKeys?: true;
  readonly out: string;
}

/** Reads a writer's entry from a file. Throws GENESIS_MALFORMED. */
export async function readWriterEntry(file: string): Promise<Member> {
  return parseWriterEntry(extractJsonObject(await readUserText(file)), file);
}

/** Checks and writes a genesis. The same arguments give the same bytes. Throws GENESIS_*, USAGE, NOT_EMPTY. */
export async function writeGenesis(
  writers: readonly Member[],
  timeMs: number,
  options: GenesisFlags,
): Promise<void> {
  const administrators = (options.administrator ?? []).map(parsePastedKey);
  for (const { name, http, address } of writers) refuseUnreachable(name, http, address);
  for (const [i, { name, nodeKey }] of writers.entries())
    if (writers.findIndex((other) => other.nodeKey === nodeKey) !== i)
      throw new ConfigError("USAGE", `the writer ${name} is listed twice in --writer`);
  const text = formatValidGenesis({
    name: options.name,
    timeMs,
    ...consensusOf(writers.length, {
      consensus: options.consensus,
      protocol: options.protocol,
      ...(options.rule === undefined ? {} : { rule: parseCommitRule(options.rule) }),
    }),
    writers,
    administrators,
    threshold: options.threshold ?? Math.floor(administrators.length / 2) + 1,
    ...(options.epoch === 0 ? {} : { epochMs: options.epoch }),
    ...initialRules(options),
    publishers: [],
  });
  await writeFile(options.out, text, { flag: "wx" }).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "EEXIST") throw error;
    throw new ConfigError(
      "NOT_EMPTY",
      `${resolve(options.out)} exists, and a genesis is never overwritten; choose another file with --out`,
    );
  });
  if (administrators.length === 0)
    printStderr(
      "this network has no administrators: nobody can ever grant rights to publishers or change the committee (--administrator)",
    );
  printLine(`wrote the genesis of ${writers.length} writers to ${resolve(options.out)}`);
  warnIfWeak((await loadGenesis(options.out)).faults);
  warnOfLoopback(writers);
}

/** Throws GENESIS_ADDRESS if other hosts could not reach a writer's addresses. */
export function refuseUnreachable(name: string, http: string, address: string): void {
  const isHttp =
    !/\s/.test(http) && URL.canParse(http) && !isWildcardAddress(new URL(http).hostname);
  if (isHttp && !isWildcardAddress(splitEndpoint(address).host)) return;
  throw new ConfigError(
    "GENESIS_ADDRESS",
    `others cannot reach the writer ${name} at ${JSON.stringify(http)} and ${address}; put public addresses into its entry (smalti init --external URL --net-external HOST:PORT)`,
  );
}

/** Parses the name of a commit rule. Throws USAGE. */
export function parseCommitRule(text: string): RuleName {
  if (text === "three" || text === "two" || text === "dual") return text;
  throw new ConfigError("USAGE", `--rule takes three, two or dual, not ${text}`);
}
