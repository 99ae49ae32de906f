import { isDeepStrictEqual } from "node:util";
import type { Command } from "commander";
import {
  fetchEpochReport,
  fetchEpochReports,
  newRecord,
} from "../../app/client/administration/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import type { EpochReport } from "../../app/shared/api/index.ts";
import { ConfigError, consensusOf } from "../../app/shared/genesis/index.ts";
import { CodedError, fromBase64, hasRule } from "../../core/base/index.ts";
import { type CommitteeChange, missingSignatures } from "../../core/committee/index.ts";
import { signChange, signProposed } from "../../core/mirror/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine } from "../lib/output.ts";
import { submitSigned } from "../lib/propose-change.ts";
import { loadAdministratorKeys, type SignerOptions, withSigners } from "../lib/signers.ts";
import { confirmedVersions, upgrade, type Versions } from "./upgrade-command.ts";
import { readProposal } from "./upgrade-proposal.ts";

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

async function switchToPbft(flags: SwitchFlags): Promise<void> {
  const { trust, reports, current, planned, runsPbft } = await fetchState(flags);
  if (runsPbft) return printOutcome("running", flags);
  const rule = pbftRule(trust);
  // The steps print only in the form of a table, so that JSON output stays one document.
  const options = { ...flags, from: writersOf(trust), isSilent: flags.output === "json" };
  const steps = { trust, options, keys: await loadAdministratorKeys(flags) };
  let isDecided = isSequential(Math.max(current, planned)) || (await upgradeStep(options, trust));
  if (!reports.every(plansPbft)) isDecided = await sign(rule, { ...steps, mayDecide: isDecided });
  if (!(await sign({ kind: "end-epoch" }, { ...steps, mayDecide: isDecided })))
    return printOutcome("waits", flags);
  if ((await fetchState(flags)).runsPbft) return printOutcome("switched", flags);
  throw new CodedError(
    "INCOMPLETE",
    "the changes are decided, but the writers do not run the new pbft yet; see: smalti epoch show, and then run this command again",
  );
}

const isSequential = (protocol: number): boolean => hasRule("sequentialPbft", { protocol });

const writersOf = ({ network }: EpochTrust): string[] => network.writers.map(({ http }) => http);

interface NetworkState extends Versions {
  readonly trust: EpochTrust;
  readonly reports: readonly EpochReport[];
  readonly runsPbft: boolean;
}

/** Returns the newest epoch. No proof covers its protocol version, so only the writers are asked. Throws NO_QUORUM. */
async function fetchState(flags: SwitchFlags): Promise<NetworkState> {
  const trust = await loadNewestTrust(flags);
  const { configuration, faults } = trust.network;
  const reports = await fetchEpochReports(sourcesOf({ ...flags, from: writersOf(trust) }, trust));
  if (reports.length <= faults.f)
    throw new CodedError(
      "NO_QUORUM",
      `only ${reports.length} writers respond at their own addresses, and ${faults.f + 1} must confirm the protocol version; see: smalti status`,
    );
  const versions = confirmedVersions(reports, trust);
  const runsPbft = isSequential(versions.current) && configuration.consensus.algorithm === "pbft";
  return { ...versions, trust, reports, runsPbft };
}

/** Proposes or signs the upgrade. Returns whether it is decided. Throws USAGE for a proposal of an earlier version. */
async function upgradeStep(options: SwitchFlags, trust: EpochTrust): Promise<boolean> {
  const { proposal: file } = options;
  const version =
    file === undefined ? undefined : (await readProposal(file, trust)).upgrade.version;
  if (version !== undefined && !isSequential(version))
    throw new ConfigError(
      "USAGE",
      `${file} proposes protocol version ${version}, which lacks the new pbft; omit --proposal to make a new one`,
    );
  return upgrade({ ...options, isQuiet: true });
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
      ? "from protocol version 6 on (smalti epoch upgrade), the network switches by itself when you add a fourth writer"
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
  const { proposals } = await fetchEpochReport(sourcesOf(options, trust));
  const [proposed] = proposals.flatMap(({ record, signers: earlier }) => {
    const signed = signProposed(fromBase64(record) ?? new Uint8Array(0), { group, signers });
    const isSame =
      signed.ok &&
      signed.value.record.untilMs > Date.now() &&
      isDeepStrictEqual(signed.value.record.change, change);
    return isSame ? { signed: signed.value, earlier } : [];
  });
  const { signed, earlier } = proposed ?? {
    signed: signChange(await newRecord(change, sourcesOf(options, trust)), signers),
    earlier: [],
  };
  const own = keys.map(({ publicKey }) => publicKey);
  const isLast = missingSignatures(configuration, change, new Set([...earlier, ...own])) === 0;
  if (own.every((key) => earlier.includes(key)) || (isLast && !mayDecide)) return false;
  return submitSigned(signed, { trust, options });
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
