import type { Command } from "commander";
import { checkMirror, checkNetwork, type NetworkReport } from "../../app/client/check/index.ts";
import { type LinkedMirror, parseLink } from "../../app/client/links/index.ts";
import type { EpochTrust, MirrorClient } from "../../app/client/verify/index.ts";
import {
  findLocalHosts,
  homeFindings,
  importFindings,
  keyFindings,
  serveFindings,
} from "../../app/host/inspection/index.ts";
import type { HealthVerdict } from "../../app/shared/health/index.ts";
import { bySeverity, curesOfAddress, healthVerdict } from "../../app/shared/health/index.ts";
import { CodedError, hasCode, messageOf } from "../../core/base/index.ts";
import {
  advanceTrust,
  type CommonOptions,
  homeDirectory,
  openClient,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { hostsToShow, runsSoleWriter, withPrivateFindings } from "../lib/known-hosts.ts";
import { printJson } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";
import { trustLink } from "../trees/link-trust.ts";
import { printReport } from "./check-report.ts";

/** `smalti check`: checks the current health of the whole network. */
export function checkCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("check")
        .description("probe the network's health: what is wrong, and what to do")
        .argument(
          "[link]",
          "download link of a host, or of a static mirror, which is then checked alone",
        ),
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

const unknownWriters = (): CodedError =>
  new CodedError(
    "USAGE",
    "this link does not tell the addresses of the network's writers; add --genesis FILE",
  );

async function checkAll(
  options: CheckFlags & { readonly linked?: LinkedMirror },
  { trust, client }: { readonly trust: EpochTrust; readonly client: MirrorClient },
): Promise<NetworkReport> {
  const home = homeDirectory(options);
  const subject = options.linked?.mirror;
  const isHomeOfNetwork = subject === undefined && options.genesis === undefined;
  const locals = subject === undefined ? await findLocalHosts(home) : [];
  const published = (options.from ? [] : locals).flatMap(({ publicUrl = [], config }) =>
    [publicUrl, config.http.static_mirrors.map((url) => url.replace(/\/+$/, ""))].flat(),
  );
  const shown = subject === undefined ? await hostsToShow(options, trust) : [subject];
  const { writers } = trust.network;
  const isSole = writers.length === 1;
  // In the genesis of such a link, its own server stands for every writer.
  const isGuessed =
    subject !== undefined &&
    options.genesis === undefined &&
    writers.every(({ http }) => http === subject);
  if (isGuessed && !isSole) throw unknownWriters();
  const report = await checkNetwork({
    trust,
    client,
    others: [...shown, ...published],
    subject,
    names: options.linked?.names ?? [],
    locals,
    keyFindings: async (policy) => (isHomeOfNetwork ? keyFindings(home, { policy, isSole }) : []),
    sample: options.sample,
  });
  const isOtherHost = report.findings.some(({ code }) => code === "host-mismatch");
  if (isGuessed && isOtherHost) throw unknownWriters();
  if (subject !== undefined) return report;
  const own = await Promise.all([
    homeFindings(home),
    importFindings(home),
    ...locals.map(serveFindings),
  ]);
  const findings = bySeverity([...report.findings, ...own.flat()]);
  return { ...report, findings: await withPrivateFindings(findings, options, trust) };
}

/** The servers of `--from` may be mirrors that lag, which is a finding. Only the writers show a rollback. */
async function checkAllOrWriters(
  ...[options, session]: Parameters<typeof checkAll>
): Promise<NetworkReport> {
  try {
    return await checkAll(options, session);
  } catch (error) {
    if (options.from === undefined || !hasCode(error, "ROLLED_BACK")) throw error;
    const from = [...session.trust.network.writers.map(({ http }) => http), ...options.from];
    return checkAll(options, await openClient({ ...options, from: [...new Set(from)] }));
  }
}

async function check(
  link: string | undefined,
  flags: Omit<CheckFlags, "linked">,
  command: Command,
): Promise<void> {
  // Users' programs verify certificates, whatever the operator's shell says.
  delete process.env["NODE_TLS_REJECT_UNAUTHORIZED"];
  const linked =
    link === undefined ? undefined : await trustLink(parseLink(link), flags).catch(addCure);
  const options = { ...flags, ...(linked && { linked }) };
  const session = await openClient(options, (known) => advanceTrust(known, options));
  const { trust } = session;
  const ofMirror = linked && (await checkMirror(linked, session));
  if (ofMirror && command.getOptionValueSource("sample") === "cli")
    throw new CodedError(
      "USAGE",
      "--sample concerns the writers; for a static mirror, run: smalti audit URL --sample COUNT",
    );
  const report = ofMirror ?? (await checkAllOrWriters(options, session));
  const { height, silent, mirrors, findings, coverage } = report;
  const verdict = healthVerdict(findings);
  const ok = options.strict === true ? verdict === "healthy" : verdict !== "failing";
  if (options.output === "json") {
    const problems = findings.filter(({ severity }) => severity === "problem");
    printJson({
      ok,
      verdict,
      height,
      silent,
      mirrors,
      checked: coverage,
      problems,
      notes: findings.filter((one) => !problems.includes(one)),
    });
  } else
    printReport(verdict, report, {
      isMirror: ofMirror !== undefined,
      isAlone: !linked && (await runsSoleWriter(options, trust)),
    });
  if (!ok) throw failureOf(verdict, silent, trust);
}

/** Whoever checks a link probably runs its server. */
function addCure(error: unknown): never {
  const [, cure] = curesOfAddress.find(([pattern]) => pattern.test(messageOf(error))) ?? [];
  throw cure !== undefined && hasCode(error, "NO_SERVER")
    ? new CodedError("NO_SERVER", `${messageOf(error)}\n${cure}`)
    : error;
}

function failureOf(
  verdict: HealthVerdict,
  silent: readonly string[],
  { network }: EpochTrust,
): CodedError {
  const { writers, faults } = network;
  if (silent.length === writers.length)
    return new CodedError("NO_SERVER", "no writer responds at its URL");
  if (writers.length - silent.length <= faults.f)
    return new CodedError("NO_QUORUM", "too few writers respond");
  return new CodedError(
    "INCOMPLETE",
    `the check found ${verdict === "failing" ? "problems in the network" : "warnings or unknowns"}`,
  );
}
