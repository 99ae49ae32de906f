import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { auditFork } from "../../app/host/fsck/index.ts";
import { judge } from "../../core/accountability/index.ts";
import { assert, CodedError } from "../../core/base/index.ts";
import { type CommonOptions, withOutput, withTrust } from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine } from "../lib/output.ts";

/** `smalti evidence fork`: collects proofs from the logs of hosts that disagree. */
export function forkCommand(evidence: Command): void {
  withOutput(withTrust(evidence.command("fork <homes...>")))
    .description(
      "compare the logs in the home directories of hosts that disagree, and save proofs against the writers that caused it",
    )
    .action(collectProofs);
}

async function collectProofs(homes: readonly string[], options: CommonOptions): Promise<void> {
  const trust = await loadNewestTrust(options, { mayBeStale: true });
  const directories = await Promise.all(
    homes.map(async (home) => homeOf(home, await loadConfig(home)).dataDirectory),
  );
  const { network, batch, proofs } = await auditFork(directories, trust);
  const saved: { readonly file: string; readonly detail: string }[] = [];
  for (const wire of proofs) {
    const verdict = judge(wire, { ...trust, network });
    assert(verdict.ok, "the audit returns verified proofs");
    const file = `${verdict.value.id.slice(0, 16)}.evidence`;
    // The name is the digest of the content, so an earlier run has written the same.
    await writeFile(file, wire);
    saved.push({ file, detail: verdict.value.detail });
  }
  if (options.output === "json") printJson({ epoch: network.epoch, batch, proofs: saved });
  else {
    printLine(`the logs disagree on batch ${batch}, in epoch ${network.epoch}`);
    for (const { file, detail } of saved) printLine(`${file}: ${detail}`);
  }
  if (proofs.length > network.faults.f) return;
  throw new CodedError(
    "INCOMPLETE",
    `a fork takes ${network.faults.f + 1} faulty writers, and these logs convict ${proofs.length}; add the home directories of further writers`,
  );
}
