import type { Command } from "commander";
import { checkNetwork } from "../../app/client/health/index.ts";
import type { HealthFinding, HealthVerdict } from "../../app/shared/health/index.ts";
import { bySeverity, healthVerdict } from "../../app/shared/health/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import {
  advanceTrust,
  type CommonOptions,
  openClient,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { homeFindings, hostsToShow, withPrivateFindings } from "../lib/known-hosts.ts";
import { printJson, printLine } from "../lib/output.ts";
import { findingText } from "../lib/print-findings.ts";
import { natural } from "../trees/reading.ts";

/** `smalti check`: checks the current health of the whole network. */
export function checkCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("check")
        .description("probe the network's health: what is wrong, and what to do"),
    ),
  )
    .option("--sample <n>", "number of random files to check for a quorum of copies", natural, 20)
    .option("--strict", "fail on warnings too, and if something could not be probed")
    .action(check);
}

interface CheckFlags extends CommonOptions {
  readonly sample: number;
  readonly strict?: boolean;
}

async function check(options: CheckFlags): Promise<void> {
  const { trust, client } = await openClient(options, (known) => advanceTrust(known, options));
  const others = await hostsToShow(options, trust);
  const {
    height,
    silent,
    findings: found,
  } = await checkNetwork({ trust, client, others, sample: options.sample });
  const findings = await withPrivateFindings(
    bySeverity([...found, ...(await homeFindings(options))]),
    options,
    trust,
  );
  const verdict = healthVerdict(findings);
  const ok = options.strict === true ? verdict === "healthy" : verdict !== "failing";
  if (options.output === "json") {
    const problems = findings.filter(({ severity }) => severity === "problem");
    printJson({
      ok,
      verdict,
      height,
      silent,
      problems,
      notes: findings.filter((one) => !problems.includes(one)),
    });
  } else printReport(verdict, height, findings);
  if (ok) return;
  const { writers, faults } = trust.network;
  if (silent.length === writers.length)
    throw new CodedError(
      "NO_SERVER",
      "no writer responds; if the committee may have changed, name any running host with --from",
    );
  if (writers.length - silent.length <= faults.f)
    throw new CodedError("NO_QUORUM", "too few writers respond");
  throw new CodedError(
    "INCOMPLETE",
    `the check found ${verdict === "failing" ? "problems in the network" : "warnings or unknowns"}`,
  );
}

function printReport(
  verdict: HealthVerdict,
  height: number,
  findings: readonly HealthFinding[],
): void {
  const headlines = {
    healthy: `${pc.green("healthy")}: a quorum serves height ${height}, ordering works, and no update is stuck`,
    unknown: `${pc.yellow("not fully checked")}: no fault was found at height ${height}`,
    degraded: `${pc.yellow("degraded")}: a quorum serves height ${height}, but something needs attention`,
    failing: `${pc.red("failing")}: updates cannot be published, or data is at risk`,
  };
  printLine(headlines[verdict]);
  for (const finding of findings) printLine(findingText(finding));
  printLine(
    pc.dim(
      "not checked: uploads through a proxy, backups on other machines, unlisted readers, and the content of readers (see: smalti audit URL)",
    ),
  );
}
