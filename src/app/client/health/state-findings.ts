import { setTimeout as sleep } from "node:timers/promises";
import { codeOf } from "../../../core/base/index.ts";
import { firstEpochOf } from "../../../core/committee/index.ts";
import { signingRules } from "../../../core/mirror/index.ts";
import type { EmbargoHealth } from "../../shared/api/index.ts";
import type { ConclusionCode, HealthFinding } from "../../shared/health/index.ts";
import { conclusion } from "../../shared/health/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import { isDone } from "./causality.ts";
import { offenceFindings } from "./offence-findings.ts";
import type { SecretFinding } from "./secret-findings.ts";
import {
  clashingKeys,
  embargoText,
  isNote,
  lostInSplit,
  secretFindings,
} from "./secret-findings.ts";
import type { ReportSources } from "./secret-reports.ts";
import { fetchEmbargoReports, isConfirmed } from "./secret-reports.ts";
import { skipFindings } from "./skip-findings.ts";
import { unsignedFiles } from "./unsigned-files.ts";
import type { PendingReports } from "./waiting.ts";
import {
  fetchStableReports,
  findObstacles,
  findWaitResolver,
  isStuck,
  type Reason,
} from "./waiting.ts";

/** Gives reasons the code of a finding. */
export function coded(code: ConclusionCode, reasons: readonly Reason[]): readonly HealthFinding[] {
  return reasons.map(({ why, next = "see: smalti status" }) => conclusion(code, why, next));
}

/** The gate for all probes: one that fails is unknown, and never passes for a good result. */
export function probed(
  subject: string,
  probe: () => Promise<readonly HealthFinding[]>,
): Promise<readonly HealthFinding[]> {
  return probe().catch((error: unknown) => {
    const code = /^\w{1,40}$/.exec(codeOf(error))?.[0] ?? "no valid response";
    // The writers have responded before, so they run.
    const isLate = code === "NO_QUORUM" || code === "NO_SERVER";
    return [
      conclusion(
        "not-probed",
        `${subject} could not be checked (${isLate ? "too few writers responded in time" : code})`,
        `cure the other findings${isLate ? ", or reduce the load on the machines" : ""}, and check again`,
      ),
    ];
  });
}

/** The finding about a writer that is up, but has failed one request. */
export const unreported = (name: string, subject: string): HealthFinding =>
  conclusion(
    "not-probed",
    `${name} did not report ${subject}`,
    "see the log of that host, and check again",
    name,
  );

/** Finds what is wrong in the replicated state. `servers` are the writers that respond. */
export async function stateFindings(
  trust: EpochTrust,
  servers: readonly string[],
  { isPatient }: { readonly isPatient: boolean },
): Promise<readonly HealthFinding[]> {
  const { network } = trust;
  const enough = network.faults.f + 1;
  if (servers.length < enough)
    return [
      conclusion(
        "not-probed",
        "too few writers respond to check keys, embargoes and pending updates",
        "cure the findings about the writers, and check again",
      ),
    ];
  const sources = {
    network,
    servers,
    enough,
    responsesMin: Math.min(network.quorum, servers.length),
  };
  const secrets = isPatient ? persistentFindings(sources) : secretFindings(sources);
  const ofSecret = (one: SecretFinding): readonly HealthFinding[] =>
    coded(isNote(one) ? "secret-doubtful" : "secret-unusable", [one]);
  const ofUpdates = async (waiting: PendingReports): Promise<readonly HealthFinding[]> => [
    ...coded(
      "update-stuck",
      servers.length < network.quorum ? [] : await deadlockedUpdates(waiting, trust),
    ),
    ...coded("update-stuck", await blockedUpdates(waiting, trust, await secrets.catch(() => []))),
    ...coded("update-slow", slowUpdates(waiting)),
    ...[...waiting.writers].flatMap(([name, report], i) =>
      report === undefined && servers.includes(network.writers[i]?.http.replace(/\/+$/, "") ?? "")
        ? unreported(name, "its pending updates")
        : [],
    ),
    ...coded("signatures-missing", unsignedFiles(waiting, enough)),
  ];
  const all = await Promise.all([
    probed("keys and embargoes", () => secrets.then((found) => found.flatMap(ofSecret))),
    probed("convictions", () =>
      offenceFindings(trust, servers).then((found) => coded("writer-offence", found)),
    ),
    probed("signing rules", () =>
      clashingKeys(trust, servers).then((found) => coded("key-formats-clash", found)),
    ),
    probed("execution", () =>
      skipFindings(trust, servers).then(({ problems, notes }) => [
        ...coded("execution-skipped", problems),
        ...coded("execution-skipped-earlier", notes),
      ]),
    ),
    probed("keys from before a split", () =>
      keysLostInSplit(trust, sources).then((found) => found.flatMap(ofSecret)),
    ),
    probed("ended embargoes", () => overdueEmbargoes(sources)),
    probed("pending updates", () => fetchStableReports(trust).then(ofUpdates)),
  ]);
  return all.flat();
}

/** No host reports such a key, so only the signing rules reveal it. */
async function keysLostInSplit(
  trust: EpochTrust,
  sources: ReportSources,
): Promise<readonly SecretFinding[]> {
  if (firstEpochOf(trust.network).parent === undefined) return [];
  const rules = signingRules((await certifiedPolicy(trust, sources.servers)) ?? { publishers: [] });
  const keys = new Map(rules.map(({ key, name }) => [key, { name, publicKey: key }]));
  return lostInSplit([...keys.values()], sources);
}

/** How long key generation and resharing may take to finish, and the poll interval, milliseconds. */
const settleMs = { longest: 10_000, pause: 500 };

/** Finds problems with threshold keys and embargoes. Waits briefly if a new key or a new epoch could explain them. */
async function persistentFindings(sources: ReportSources): Promise<readonly SecretFinding[]> {
  for (const endMs = performance.now() + settleMs.longest; ; await sleep(settleMs.pause)) {
    const findings = await secretFindings(sources);
    const mayBeTransient = findings.some(
      ({ kind }) => kind === "not-received" || kind === "unfinished",
    );
    if (!mayBeTransient || performance.now() > endMs) return findings;
  }
}

/** An update may be pending for this long without a finding, milliseconds. */
const slowMs = 30_000;

/** Finds the updates that wait for the writers without a known obstacle. No writer's claim to have their content hides them. */
function slowUpdates(waiting: PendingReports): readonly Reason[] {
  return waiting.updates.flatMap((update) => {
    const { id, tree, acceptedMs, heldBy, missingApprovals } = update;
    // The clock of this machine may be wrong in either direction.
    const isNew = Math.abs(Date.now() - acceptedMs) < slowMs;
    if (
      isNew ||
      missingApprovals > 0 ||
      isStuck(update, waiting) ||
      findWaitResolver(update, waiting) !== "some"
    )
      return [];
    return {
      why: `an update of ${tree} is still pending; ${waiting.needed} writers must vote for it, and these have: ${heldBy.join(", ") || "none"}`,
      next: `wait if it is large; otherwise publish it again through another writer, or see: smalti why ${id.slice(0, 16)}`,
    };
  });
}

async function overdueEmbargoes(sources: ReportSources): Promise<readonly HealthFinding[]> {
  const isOverdue = ({ phase, untilMs = 0 }: EmbargoHealth): boolean =>
    phase === "due" && untilMs + slowMs < Date.now();
  return (await fetchEmbargoReports(sources))
    .filter((reports) => isConfirmed(reports, isOverdue))
    .map(({ rows: [row] }) =>
      conclusion(
        "update-slow",
        `${embargoText(row)} has ended, and is still encrypted`,
        `see: smalti why ${row.id.slice(0, 16)}`,
      ),
    );
}

/** Finds the pending updates that cannot complete, according to the writers' reports. */
async function deadlockedUpdates(
  waiting: PendingReports,
  { network }: EpochTrust,
): Promise<readonly Reason[]> {
  const problems: Reason[] = [];
  for (const update of waiting.updates)
    if (findWaitResolver(update, waiting) !== "some" && !(await isDone(update.id, network)))
      problems.push({
        why: `an update of ${update.tree} needs content that no reachable writer has`,
        next: `smalti why ${update.id.slice(0, 16)}`,
      });
  return problems;
}

/** Finds the updates that a quorum stores, but that cannot be published. */
async function blockedUpdates(
  reported: PendingReports,
  { network }: EpochTrust,
  findings: readonly SecretFinding[],
): Promise<readonly Reason[]> {
  // Resharing may have ended since the writers reported.
  const unusableKeys = (reported.unusableKeys ?? []).filter((key) =>
    findings.some(({ subject, kind }) => subject === key.subject && kind === key.kind),
  );
  const waiting = { ...reported, unusableKeys };
  const problems: Reason[] = [];
  for (const update of waiting.updates) {
    if (!isStuck(update, waiting) || (await isDone(update.id, network))) continue;
    const { id, tree, embargo } = update;
    const subjectText =
      embargo === undefined
        ? `update ${id.slice(0, 16)} of ${tree}`
        : `the release of ${embargoText({ id: embargo, tree })}`;
    for (const reason of findObstacles(update, waiting))
      problems.push({ ...reason, why: `${subjectText} is stuck: ${reason.why}` });
  }
  return problems;
}
