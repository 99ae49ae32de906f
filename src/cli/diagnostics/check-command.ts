import type { Command } from "commander";
import type { NetworkReport } from "../../app/client/health/index.ts";
import { checkNetwork } from "../../app/client/health/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, openClient, withOutput, withTrust } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import { natural } from "../trees/reading.ts";

/** `smalti check`: checks the current health of the whole network. */
export function checkCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("check")
        .description(
          "check the network's health: a quorum serves the newest height, and no update is stuck",
        ),
    ),
  )
    .option("--sample <n>", "number of random files to check for a quorum of copies", natural, 20)
    .action(check);
}

async function check(options: CommonOptions & { readonly sample: number }): Promise<void> {
  const { trust, client } = await openClient(options);
  const report = await checkNetwork({ trust, client, sample: options.sample });
  const ok = report.problems.length === 0;
  if (options.output === "json") printJson({ ok, ...report });
  else printResult(report);
  if (!ok) throw new CodedError("INCOMPLETE", "the check found problems in the network");
}

function printResult({ height, silent: unreachable, problems, notes }: NetworkReport): void {
  if (problems.length === 0)
    printLine(`${pc.green("healthy")}: a quorum serves height ${height}, and no update is stuck`);
  for (const { why, next } of problems) {
    printLine(`${pc.red("problem")}: ${why}`);
    if (next !== undefined) printLine(`  ${next}`);
  }
  for (const { why, next } of notes) printLine(`${pc.yellow("note")}: ${why}\n  ${next}`);
  if (unreachable.length > 0)
    printLine(`no response from ${unreachable.join(", ")}: their content was not checked`);
}
