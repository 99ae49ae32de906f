import { isDeepStrictEqual } from "node:util";
import type { Command } from "commander";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import type { EpochReport } from "../../app/shared/api/index.ts";
import { ConfigError, consensusOf } from "../../app/shared/genesis/index.ts";
import { fromBase64, hasRule } from "../../core/base/index.ts";
import { type CommitteeChange, missingSignatures } from "../../core/committee/index.ts";
import { signChange, signProposed } from "../../core/mirror/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { printJson, printLine } from "../lib/output.ts";
import {
  fetchEpochReport,
  fetchEpochReports,
  loadAdministratorKeys,
  loadNewestTrust,
  newRecord,
  type SignerOptions,
  submitChange,
  withSigners,
} from "./change.ts";
import { confirmedVersions, upgrade } from "./upgrade-command.ts";

interface SwitchFlags extends SignerOptions {
  readonly proposal?: string;
}

/** `smalti epoch switch`: moves a running network to the default algorithm. */
export function switchCommand(epoch: Command): void {
  withSigners(epoch.command("switch"))
    .description(
      "move the network to pbft: upgrade the protocol version if needed, change the algorithm, and end the epoch; each administrator who must sign runs it",
    )
    .option(
      "--proposal <file>",
      "the file with the upgrade, if another administrator's run has written one",
    )
    .action(switchToPbft);
}

async function switchToPbft(options: SwitchFlags): Promise<void> {
  const trust = await loadNewestTrust(options);
  const reports = await fetchEpochReports(options, trust);
  const { configuration } = trust.network;
  const isCurrent = hasRule("sequentialPbft", {
    protocol: confirmedVersions(reports, trust).current,
  });
  if (isCurrent && configuration.consensus.algorithm === "pbft")
    return printOutcome("running", options);
  const rule = pbftRule(trust);
  // The steps print only in the form of a table, so that JSON output stays one document.
  const stepOptions = { ...options, isSilent: options.output === "json" };
  const steps = { trust, options: stepOptions, keys: await loadAdministratorKeys(options) };
  let isDecided = isCurrent || (await upgrade({ ...stepOptions, isQuiet: true }));
  if (!reports.every((report) => plansPbft(report)))
    isDecided = await sign(rule, { ...steps, mayDecide: isDecided });
  isDecided = await sign({ kind: "end-epoch" }, { ...steps, mayDecide: isDecided });
  printOutcome(isDecided ? "switched" : "waits", options);
}

/** Returns the change to PBFT. Throws USAGE if no key can make it, or if the committee would tolerate fewer crashes. */
function pbftRule({ network: { configuration, faults } }: EpochTrust): CommitteeChange {
  if (configuration.administrators.length === 0)
    throw new ConfigError(
      "USAGE",
      "only administrators can change the algorithm, and this network has none",
    );
  const chosen = consensusOf(faults.n, { consensus: "pbft" });
  if (chosen.faults.f >= faults.f + faults.c) return { kind: "rule", ...chosen };
  const next =
    faults.n === 3
      ? "add a fourth writer, with which the network switches by itself"
      : `to accept that, see: smalti epoch rule --consensus pbft --writers ${faults.n} --faults ${chosen.faults.f}`;
  throw new ConfigError(
    "USAGE",
    `these ${faults.n} writers now continue while ${faults.f + faults.c} are down, and with pbft only while ${chosen.faults.f} are; ${next}`,
  );
}

function plansPbft({ next }: EpochReport): boolean {
  return "configuration" in next && next.configuration.consensus.algorithm === "pbft";
}

interface Step {
  readonly trust: EpochTrust;
  readonly options: SignerOptions;
  readonly keys: readonly LoadedKey[];
  /** False while an earlier step waits for signatures. This one must not take effect before it. */
  readonly mayDecide: boolean;
}

/** Signs another administrator's proposal of a change, or proposes it. Returns whether it is decided. */
async function sign(
  change: CommitteeChange,
  { trust, options, keys, mayDecide }: Step,
): Promise<boolean> {
  const { group, configuration } = trust.network;
  const signers = keys.map(({ signer }) => signer);
  const { proposals } = await fetchEpochReport(options, trust);
  const [proposed] = proposals.flatMap(({ record, signers: earlier }) => {
    const signed = signProposed(fromBase64(record) ?? new Uint8Array(0), { group, signers });
    const isSame = signed.ok && isDeepStrictEqual(signed.value.record.change, change);
    return isSame ? { signed: signed.value, earlier } : [];
  });
  const { signed, earlier } = proposed ?? {
    signed: signChange(newRecord(change, trust), signers),
    earlier: [],
  };
  const own = keys.map(({ publicKey }) => publicKey);
  const isLast = missingSignatures(configuration, change, new Set([...earlier, ...own])) === 0;
  if (own.every((key) => earlier.includes(key)) || (isLast && !mayDecide)) return false;
  return submitChange(signed, { trust, options });
}

const outcomeTexts = {
  running: "the network already runs pbft",
  switched: "the network runs pbft from the new epoch on",
  waits:
    "the switch waits for signatures; each further administrator runs: smalti epoch switch, with --proposal FILE if this run has written a file",
} as const;

function printOutcome(state: keyof typeof outcomeTexts, { output }: SignerOptions): void {
  if (output === "json") printJson({ state, text: outcomeTexts[state] });
  else printLine(outcomeTexts[state]);
}
