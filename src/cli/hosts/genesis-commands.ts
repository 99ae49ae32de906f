import type { Command } from "commander";
import { agreeCommand } from "./agree-command.ts";
import { entryIn, type GenesisFlags, withGenesis, writeGenesis } from "./write-genesis.ts";

/** `smalti genesis`: the file from which a network starts, made by one operator, or by all together. */
export function genesisCommand(program: Command): void {
  const genesis = program
    .command("genesis")
    .description("create a genesis, from which a network starts");
  withGenesis(
    genesis
      .command("make")
      .description("combine writers' entries (from smalti init) into a genesis")
      .requiredOption(
        "--writer <json-file...>",
        "files with the writers' entries, as smalti init -o json prints them",
      ),
  ).action(makeGenesis);
  agreeCommand(genesis);
}

async function makeGenesis(
  options: GenesisFlags & { readonly writer: readonly string[] },
): Promise<void> {
  const writers = await Promise.all(options.writer.map(entryIn));
  await writeGenesis(writers, Date.now(), options);
}
