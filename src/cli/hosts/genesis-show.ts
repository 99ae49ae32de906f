import type { Command } from "commander";
import { loadGenesis } from "../../app/host/config/index.ts";
import { formatLink } from "../../app/shared/genesis/index.ts";
import { type CommonOptions, genesisPath, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";

/** `smalti genesis show`: prints the identity that download links carry. */
export function genesisShowCommand(genesis: Command): void {
  withOutput(
    withHome(
      genesis
        .command("show [file]")
        .description("print the name, identity and first writers of a network"),
    ),
  )
    .option(
      "--genesis <file>",
      "genesis file of the network (default: SMALTI_GENESIS, or the one in the home directory)",
    )
    .action(show);
}

async function show(argument: string | undefined, options: CommonOptions): Promise<void> {
  const file = genesisPath(argument === undefined ? options : { ...options, genesis: argument });
  const network = await loadGenesis(file);
  const { name } = network.genesis;
  const identity = network.group;
  const writers = network.writers.map(({ name, http }) => ({ name, http }));
  const mirror = writers.find(({ http }) => /^https?:/.test(http) && URL.canParse(http))?.http;
  const link = mirror && formatLink({ mirror, identity });
  if (options.output === "json") return printJson({ name, identity, file, writers, link });
  printLine(`name      ${JSON.stringify(name)}`);
  printLine(`identity  ${identity}`);
  for (const writer of writers) printLine(`writer    ${writer.name} ${writer.http}`);
  if (link !== undefined) printLine(`link      ${link}`);
}
