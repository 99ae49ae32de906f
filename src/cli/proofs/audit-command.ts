import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { type AuditReport, auditMirror } from "../../app/client/audit/index.ts";
import { extractCredentials } from "../../app/shared/http/index.ts";
import { CodedError, toHex, utf8 } from "../../core/base/index.ts";
import { signingBytes, taggedDigest } from "../../core/crypto/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  loadRoleKey,
  openClient,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { natural } from "../lib/value-flags.ts";

interface AuditFlags extends CommonOptions {
  readonly sample: number;
  readonly full?: boolean;
  readonly sign?: boolean;
  readonly evidence?: string;
}

/** `smalti audit`: checks a mirror from outside, as any client could. */
export function auditCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("audit <url>")
        .description(
          "audit a mirror: compare its height with other servers, and verify random files",
        ),
    ),
  )
    .option("--sample <n>", "number of files to verify", natural, 100)
    .option("--full", "verify all files")
    .option("--sign", "print the report as JSON, signed with the publisher's key (--key)")
    .option("--key <file>", "key file to sign with")
    .option("--evidence <file>", "file for the proof, if the mirror signed a wrong response")
    .action(audit);
}

async function audit(argument: string, options: AuditFlags): Promise<void> {
  const url = extractCredentials(argument);
  const { trust, client } = await openClient(options);
  const bar = progressBar("verifying", "files");
  const report = await auditMirror({
    trust,
    client,
    mirror: url.replace(/\/+$/, ""),
    sample: options.full === true ? Number.MAX_SAFE_INTEGER : options.sample,
    mayEstimate: options.full !== true,
    onSample: (done, total) => bar.update(done, total),
  }).finally(() => bar.stop());
  const proof = report.samples.find(({ evidence }) => evidence !== undefined)?.evidence;
  if (proof !== undefined && options.evidence !== undefined)
    await writeFile(options.evidence, proof);
  const json = {
    ...report,
    samples: report.samples.map(({ evidence, ...rest }) => ({
      ...rest,
      isProven: evidence !== undefined,
    })),
  };
  if (options.sign === true) printJson(await signReport(json, options));
  else if (options.output === "json") printJson(json);
  else printReport(report);
  const bad = report.samples.filter(({ outcome }) => outcome !== "right");
  if (proof !== undefined)
    throw new CodedError(
      "MISBEHAVIOUR",
      `${report.mirror} signed a wrong response, which proves misbehaviour`,
    );
  if (bad.some(({ outcome }) => outcome === "wrong"))
    throw new CodedError("VERIFICATION_FAILED", `${report.mirror} served wrong bytes`);
  if (bad.length > 0 || report.height === undefined)
    throw new CodedError("INCOMPLETE", `${report.mirror} is incomplete, or did not respond`);
}

/** Returns the report as text, with a signature over its tagged digest. */
async function signReport(report: object, options: AuditFlags): Promise<object> {
  const { signer } = await loadRoleKey(options, "publisher");
  const text = JSON.stringify(report);
  const signature = signer.sign(signingBytes("audit", taggedDigest("audit", utf8(text))));
  return { report: text, key: signer.publicKey, signature: toHex(signature) };
}

function printReport(report: AuditReport): void {
  const { mirror, height, newest, files, isEstimate, samples, problem } = report;
  const count = (outcome: string): number =>
    samples.filter((sample) => sample.outcome === outcome).length;
  printTable(
    ["mirror", "height", "newest", "sampled", "right", "wrong", "missing", "no answer"],
    [
      [
        mirror,
        height === undefined ? "none proven" : String(height),
        String(newest),
        `${samples.length} of ${isEstimate === true ? "about " : ""}${files}`,
        ...["right", "wrong", "missing", "no answer"].map((outcome) => String(count(outcome))),
      ],
    ],
  );
  if (report.trees !== undefined) printLine(`static mirror of: ${report.trees.join(", ")}`);
  if (problem !== undefined) printLine(`${pc.yellow("height")}: ${problem}`);
  for (const { path, outcome, detail, evidence } of samples)
    if (outcome !== "right")
      printLine(
        `${pc.red(outcome)} ${path}: ${detail}${evidence === undefined ? "" : " (signed by the mirror, which proves it)"}`,
      );
}
