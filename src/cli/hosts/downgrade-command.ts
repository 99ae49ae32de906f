import { join } from "node:path";
import type { Command } from "commander";
import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { downgradeData } from "../../app/host/store/index.ts";
import { loadKeyFile, lockStore } from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory, withHome, withOutput } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";

/** `smalti downgrade`: converts the data of a stopped host to the previous data format. */
export function downgradeCommand(program: Command): void {
  const command = program
    .command("downgrade")
    .description("convert a stopped host's data, so that release 0.2.0 can open it");
  withOutput(withHome(command)).action(run);
}

async function run(options: CommonOptions): Promise<void> {
  const directory = homeDirectory(options);
  const { keysDirectory, dataDirectory } = homeOf(directory, await loadConfig(directory));
  const { publicKey } = await loadKeyFile(join(keysDirectory, "node.json"), "node");
  const lock = await lockStore(dataDirectory, publicKey);
  const format = await downgradeData(dataDirectory).finally(() => lock.release());
  if (options.output === "json") printJson({ format });
  else
    printLine(
      `${dataDirectory} has format ${format}; install the earlier release before you start the host`,
    );
}
