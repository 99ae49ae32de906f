import type { Network } from "../../../core/committee/index.ts";
import type { HealthFinding, Symptom } from "./catalogue.ts";
import {
  bySeverity,
  conclusion,
  isSymptomCode,
  kindOfSymptom,
  symptomFinding,
} from "./catalogue.ts";
import {
  algorithmFindings,
  clockFindings,
  convictionFindings,
  linkFindings,
  versionFindings,
} from "./comparisons.ts";
import type { HostObservation, SeenHost, SelfReport } from "./host-report.ts";
import { unreachableCure } from "./unreachable.ts";

// Any finding about a writer prevents "healthy". So that verdict needs the word of all honest writers, which are a quorum,
// and f liars cannot bring it about. A problem needs more writers than the network can spare, so they cannot cause one.

/** What an observer has collected. */
export interface Observations {
  /** In the order of the committee. */
  readonly writers: readonly HostObservation[];
  readonly others: readonly HostObservation[];
  /** The height that all hosts should have reached. */
  readonly height: number;
}

/** Derives the findings about a network's hosts. */
export function assessHosts(network: Network, observed: Observations): readonly HealthFinding[] {
  const members = observed.writers.map((one, i) => identify(one, network, network.writers[i]));
  const writers = members.filter((one) => "report" in one);
  const all = [
    ...members,
    ...observed.others.map((one) => withoutRepeats(identify(one, network), writers)),
  ];
  const hosts = all.filter((one) => "report" in one);
  return bySeverity([
    ...quorumFindings(network, writers),
    ...dataFindings(network, writers, observed.height),
    ...all.flatMap((one) => ("report" in one ? ownFindings(one, observed.height) : one)),
    ...linkFindings(network, writers),
    ...convictionFindings(network, writers),
    ...clockFindings(writers, hosts),
    ...versionFindings(network, writers, hosts),
    ...algorithmFindings(network),
  ]);
}

/** Another URL may lead to a writer. That is only its claim, so it is assessed all the same. */
function withoutRepeats(
  host: SeenHost | HealthFinding,
  writers: readonly SeenHost[],
): SeenHost | HealthFinding {
  if (!("report" in host)) return host;
  const known =
    writers.find(({ report }) => report.nodeKey === host.report.nodeKey)?.symptoms ?? [];
  return {
    ...host,
    symptoms: host.symptoms.filter(({ code }) => known.every((one) => one.code !== code)),
  };
}

function identify(
  seen: HostObservation,
  network: Network,
  member?: Network["writers"][number],
): SeenHost | HealthFinding {
  const { url, report, failure = "no response" } = seen;
  const host = member?.name ?? url;
  if (report === undefined) {
    const replace = member ? `; if it is lost: smalti member replace ${host} REQUEST` : "";
    return conclusion(
      "host-unreachable",
      `${host} does not respond (${failure}), so nothing on it was checked`,
      unreachableCure(failure, replace),
      host,
    );
  }
  if (report.group !== network.group || (member && member.nodeKey !== report.nodeKey))
    return conclusion(
      "host-mismatch",
      `${url} is ${member ? `not ${host}, but another host` : "a host of another network"}`,
      "stop the host that listens there, and run the right one: smalti start",
      host,
    );
  if (isInRivalEpoch(report, network))
    return conclusion(
      "host-mismatch",
      `${host} is in another epoch ${network.epoch}: it has accepted another refounding`,
      "keep the hosts of one refounding, and replace the others by hosts with new homes",
      host,
    );
  // A reader chooses its name, and could pose as a writer.
  const name = member?.name ?? `${report.moniker} (${url})`;
  return { ...seen, name, report, symptoms: symptomsIn(report, member && network) };
}

const isInRivalEpoch = ({ epoch, opening }: SelfReport, network: Network): boolean =>
  epoch === network.epoch && opening !== undefined && opening !== network.opening;

/** Adds what the status of a writer implies, since an earlier release or epoch does not say so. */
function symptomsIn(
  { health, isSigning, peers, epoch }: SelfReport,
  committee: Network | undefined,
): readonly Symptom[] {
  const known = (health?.symptoms ?? []).flatMap(({ code, evidence }) =>
    isSymptomCode(code) ? { code, evidence } : [],
  );
  if (committee === undefined || stopsVotes(known)) return known;
  if (isSigning !== true || epoch !== committee.epoch)
    return [
      ...known,
      { code: "not-signing", evidence: `does not sign in epoch ${committee.epoch}` },
    ];
  const evidence = `links with ${peers.length} of the ${committee.quorum - 1} writers needed`;
  return peers.length < committee.quorum - 1
    ? [...known, { code: "too-few-links", evidence }]
    : known;
}

const stopsVotes = (symptoms: readonly Symptom[]): boolean =>
  symptoms.some((one) => kindOfSymptom(one).stopsVotes);

function* describeHost(
  { name, report, symptoms, isLate }: SeenHost,
  height: number,
): Generator<HealthFinding> {
  if (isLate === true)
    yield conclusion(
      "host-slow",
      `${name} runs, but took more than six seconds to respond`,
      "its machine, or this one, is busy: reduce the load, or give the host more CPU time and memory (see: top)",
      name,
    );
  for (const symptom of symptoms) yield symptomFinding(name, symptom);
  if (report.health === undefined)
    yield conclusion(
      "not-probed",
      `${name} runs release ${report.version}, which does not report on ordering, its disk, clock or content`,
      "install this release on that host",
      name,
    );
  for (const { code, evidence } of report.health?.symptoms ?? [])
    if (!isSymptomCode(code))
      yield conclusion(
        "not-probed",
        `${name} reports ${code}: ${evidence}`,
        "check with the release of that host",
        name,
      );
  if (report.height < height)
    yield conclusion(
      "host-behind",
      `${name} serves height ${report.height} of ${height}`,
      "cure its other findings, or raise its [replication] bwlimit_in; then wait for it: smalti status --wait",
      name,
    );
}

const ownFindings = (host: SeenHost, height: number): readonly HealthFinding[] => [
  ...describeHost(host, height),
];

function* quorumFindings(
  { writers: { length: n }, quorum, epoch }: Network,
  writers: readonly SeenHost[],
): Generator<HealthFinding> {
  const able = writers.filter(({ symptoms }) => !stopsVotes(symptoms)).length;
  const running =
    writers.length > able
      ? `${writers.length} of ${n} writers run, and ${able}`
      : `${able} of ${n} writers`;
  const count = `${running} can order and store updates; the quorum is ${quorum}`;
  const next = "cure the warnings about the writers";
  const recover = `${next}; if their addresses have changed, list the new ones as [[peer]] on each host; if they are lost for good: smalti epoch refound --help`;
  if (writers.length === 0)
    yield conclusion(
      "publishing-halted",
      `no writer of epoch ${epoch} responds, so nothing can be published from here; that epoch may have ended`,
      `if the committee may have changed, name any running host with --from; otherwise ${recover}`,
    );
  else if (able < quorum)
    yield conclusion(
      "publishing-halted",
      `downloads still work, but nothing new can be published: ${count}`,
      writers.length === n && n === 1 ? next : recover,
    );
  else if (able === quorum && able < n)
    yield conclusion("no-spare-writer", `one more failure stops publishing: ${count}`, next);
}

function* dataFindings(
  { writers: { length: n }, quorum }: Network,
  writers: readonly SeenHost[],
  height: number,
): Generator<HealthFinding> {
  const current = writers.filter(({ report }) => report.height >= height).length;
  if (current < Math.min(quorum, writers.length))
    yield conclusion(
      "height-unserved",
      `height ${height} is served by only ${current} of ${n} writers; ${quorum} are needed`,
      "cure the warnings about the writers",
    );
  for (const [symptom, code, text, lastResort] of [
    [
      "content-damaged",
      "content-at-risk",
      "has lost content, and too few other writers are intact",
      "",
    ],
    [
      "registers-missing",
      "registers-unavailable",
      "serves no registers, and too few other writers do",
      "; if those hosts or their data are lost: smalti epoch refound --although-alive",
    ],
  ] as const) {
    const affected = writers.filter(({ symptoms }) => symptoms.some((one) => one.code === symptom));
    const { cure } = kindOfSymptom({ code: symptom, evidence: "" });
    if (writers.length - affected.length < quorum)
      for (const { name } of affected)
        yield conclusion(code, `${name} ${text}`, cure + lastResort, name);
  }
}
