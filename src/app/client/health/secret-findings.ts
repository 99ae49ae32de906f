import type { PublicKey } from "../../../core/base/index.ts";
import {
  epochOf,
  firstEpochOf,
  isKeyLost,
  lineageOf,
  type Network,
} from "../../../core/committee/index.ts";
import { formatClash, releasedTreeName, thresholdKeyHolders } from "../../../core/mirror/index.ts";
import type { EmbargoHealth, KeyHealth } from "../../shared/api/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import {
  confirmedRow,
  fetchEmbargoReports,
  fetchKeyReports,
  isConfirmed,
  type ReportSources,
  type ServerReports,
} from "./secret-reports.ts";

/** A problem with a threshold key or an embargo, and its remedy. */
export interface SecretFinding {
  /** The name of the key, or the id of the embargo. */
  readonly subject: string;
  /**
   * `not-received` and `unfinished` also occur in the first seconds of an epoch or a key. Two kinds are only notes.
   * With `uncertain`, an exposure can be neither confirmed nor ruled out. With `unconfirmed`, the key signs, but some
   * writers have not confirmed their shares.
   */
  readonly kind:
    | "lost"
    | "blocked"
    | "not-received"
    | "unfinished"
    | "exposed"
    | "uncertain"
    | "unconfirmed";
  readonly why: string;
  readonly next: string;
}

/** Whether a finding is only a note, and does not fail the check. */
export const isNote = ({ kind }: SecretFinding): boolean =>
  kind === "uncertain" || kind === "unconfirmed";

/** Time after which key generation should have ended, milliseconds. */
const generationMs = 900_000;

/** Instructions for replacing a key. */
export function keyRemedy(name: string, publicKey: PublicKey | undefined): string {
  const key = publicKey ?? "KEY";
  return `replace it: smalti publisher revoke ${key} --key FILE (updates that wait for its signature are then published unsigned), smalti key create ${name} --sign-with FILE, smalti key sign ${name} PATTERN --sign-with FILE; then give its users the new public key`;
}

/** Instructions for replacing an embargo. */
export function embargoRemedy(id: string): string {
  return `smalti embargo withdraw ${id.slice(0, 16)} --key FILE, then publish the release again`;
}

/** Whether the key that the writers of an epoch hold was lost in a refounding. */
function isLostSince(network: Network, epoch: number): boolean {
  const configuration = epochOf(network, epoch)?.configuration;
  return (
    configuration !== undefined &&
    isKeyLost(network, { epoch, holders: thresholdKeyHolders(configuration) })
  );
}

/** Names the last committee that held shares of a secret. */
function holdersText(network: Network, epoch: number): string {
  const names = epochOf(network, epoch)?.writers.map(({ name }) => name) ?? [];
  return `the writers of epoch ${epoch} (${names.join(", ")})`;
}

type FindingText = Pick<SecretFinding, "why" | "next">;
type FindingBody = Omit<SecretFinding, "subject">;

function exposureFindings<Row extends Pick<KeyHealth, "exposure">>(
  reports: ServerReports<Row>,
  { what, next }: { readonly what: string; readonly next: string },
): readonly FindingBody[] {
  const count = (exposure: string | undefined): number =>
    reports.rows.filter((row) => row.exposure === exposure).length;
  if (count("exposed") >= reports.enough) {
    const why = `${what} may be exposed: a complaint about a share was committed, and it can reveal shares to a faulty writer`;
    return [{ kind: "exposed", why, next }];
  }
  // One honest host with the whole history has seen every complaint.
  if (count("none") >= reports.enough) return [];
  const causes = [
    [count("exposed"), "report a complaint, which is too few to trust"],
    [count("history-dropped"), "have pruned history from that period"],
    [count("scanning"), "are still scanning their history"],
    [count(undefined), "run a release that does not look for complaints"],
  ] as const;
  const doubts = causes.flatMap(([hosts, cause]) =>
    hosts === 0 ? [] : [`${hosts} of ${reports.rows.length} hosts ${cause}`],
  );
  const why = `cannot rule out that a complaint exposed ${what}: ${doubts.join("; ") || "too few hosts respond"}`;
  // Replacing a secret cannot be undone, so it is not advised if an upgrade or a finished scan can settle the doubt.
  const hasLastingDoubt = count("exposed") + count("history-dropped") > 0;
  const steps = [
    ...(count(undefined) > 0
      ? ["upgrade the hosts that run an earlier release, and check again"]
      : []),
    ...(count("scanning") > 0 ? ["check again later"] : []),
  ];
  const advice = [steps.join("; "), hasLastingDoubt ? `to be safe, ${next}` : ""];
  return [
    { kind: "uncertain", why, next: advice.filter(Boolean).join("; or, ") || "check again later" },
  ];
}

function awaitedWriters(
  reports: ServerReports<KeyHealth>,
  { writers }: Network,
): readonly string[] {
  return writers
    .map(({ name }) => name)
    .filter((name) => isConfirmed(reports, ({ waitsFor }) => waitsFor?.includes(name) === true));
}

function unfinishedFindings(
  reports: ServerReports<KeyHealth>,
  network: Network,
): readonly FindingBody[] {
  const { writers, quorum } = network;
  const missing = awaitedWriters(reports, network);
  const isOverdue = isConfirmed(
    reports,
    ({ requestedMs }) => requestedMs !== undefined && requestedMs + generationMs < Date.now(),
  );
  if (!isOverdue && writers.length - missing.length >= quorum) return [];
  const waitText = missing.length === 0 ? "" : `: waiting for ${missing.join(", ")}`;
  return [
    {
      kind: "unfinished",
      why: `the generation of key ${reports.rows[0].name} has not finished${waitText}`,
      next: `start or replace the writers that are down (smalti status); if a quorum is up, finish without the others: smalti key create ${reports.rows[0].name} --allow-absent --sign-with FILE`,
    },
  ];
}

/** Names of the hosts that have left the committee, and hold a key's fallback shares from earlier epochs. */
function formerHolders(reports: ServerReports<KeyHealth>, network: Network): readonly string[] {
  const currentKeys = new Set(network.writers.map(({ nodeKey }) => nodeKey));
  const holders = lineageOf(network)
    .filter(({ group }) => group === network.group)
    .filter(({ epoch }) =>
      isConfirmed(reports, (row) => row.fallbackEpochs?.includes(epoch) === true),
    )
    .flatMap(({ writers }) => writers.filter(({ nodeKey }) => !currentKeys.has(nodeKey)));
  return [...new Set(holders.map(({ name }) => name))];
}

function unconfirmedFindings(
  reports: ServerReports<KeyHealth>,
  network: Network,
): readonly FindingBody[] {
  const unconfirmedBy = network.writers
    .map(({ name }) => name)
    .filter((name) => isConfirmed(reports, (row) => row.unconfirmed?.includes(name) === true));
  if (unconfirmedBy.length === 0) return [];
  const former = formerHolders(reports, network).join(", ");
  const keepText =
    former === "" ? "" : `; until then, keep ${former} running to repair a wrong share`;
  return [
    {
      kind: "unconfirmed",
      why: `key ${reports.rows[0].name} signs, but its shares are not confirmed by ${unconfirmedBy.join(", ")}`,
      next: `start or replace these writers${keepText}`,
    },
  ];
}

function keyShareFindings(
  reports: ServerReports<KeyHealth>,
  network: Network,
): readonly FindingBody[] {
  const { name, publicKey } = reports.rows[0];
  if (publicKey === undefined) return unfinishedFindings(reports, network);
  const awaited = awaitedWriters(reports, network).join(", ");
  const waitText =
    awaited === "" ? "" : `; if it keeps waiting for ${awaited}, start or replace these writers`;
  if (isConfirmed(reports, ({ isBlamed }) => isBlamed === true)) {
    const holders = ["the writers", ...formerHolders(reports, network)].join(", ");
    const why = `a writer got a wrong share of key ${name}, which may not sign until it is reshared`;
    const next = `keep ${holders} running until then${waitText}; if nothing helps, ${keyRemedy(name, publicKey)}`;
    return [{ kind: "not-received", why, next }];
  }
  // Lagging hosts still report the previous shareholders.
  if (isConfirmed(reports, ({ epoch }) => epoch >= network.epoch))
    return unconfirmedFindings(reports, network);
  const epoch = confirmedRow(reports, (row) => row.epoch)?.epoch;
  if (epoch === undefined) return [];
  const holders = holdersText(network, epoch);
  const remedy = keyRemedy(name, publicKey);
  if (isLostSince(network, epoch)) {
    const why = `key ${name} is lost: the refounding kept too few of ${holders}`;
    return [{ kind: "lost", why, next: remedy }];
  }
  const why = `the current writers have not received their shares of key ${name}, and cannot sign with it`;
  const former = formerHolders(reports, network).join(", ");
  const keepText =
    former === "" ? "" : `; also keep ${former} running, whose earlier shares may be needed`;
  const next = `start ${holders} until they have reshared it${keepText}${waitText}; if their logs report a false blame, run smalti epoch upgrade and smalti epoch end; if they are gone, ${remedy}`;
  return [{ kind: "not-received", why, next }];
}

/** Finds the problems with threshold keys. */
export async function keyFindings(sources: ReportSources): Promise<readonly SecretFinding[]> {
  return (await fetchKeyReports(sources)).flatMap((reports) => {
    const { name, publicKey } = reports.rows[0];
    const remedy = keyRemedy(name, publicKey);
    const next = publicKey === undefined ? `wait until it is generated, then ${remedy}` : remedy;
    return [
      ...keyShareFindings(reports, sources.network),
      ...exposureFindings(reports, { what: `key ${name}`, next }),
    ].map((finding) => ({ subject: name, ...finding }));
  });
}

/** Finds the threshold keys whose signatures in one format can pass for those in another. */
export async function clashingKeys(
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly FindingText[]> {
  const policy = servers.length === 0 ? undefined : await certifiedPolicy(trust, servers);
  return (policy?.publishers ?? []).flatMap(({ name, trees }) => {
    const clash = formatClash(trees);
    const next = `create a key for signify: smalti key create NEW, smalti key unsign ${name} PATTERN (then add its other formats again), smalti key sign NEW PATTERN --as signify; users of signify must then replace the public key of ${name} with the new one, since whatever ${name} signs stays valid for signify; if untrusted publishers wrote files under that rule, replace ${name} too`;
    return clash === undefined ? [] : [{ why: `${name} is ${clash}`, next }];
  });
}

/** Whether an embargo is still encrypted. */
export const isStillEncrypted = ({ phase }: Pick<EmbargoHealth, "phase">): boolean =>
  phase === "sealed" || phase === "due";

/** Names an embargo in a message. */
export const embargoText = ({ id, tree }: Pick<EmbargoHealth, "id" | "tree">): string =>
  `embargo ${id.slice(0, 16)} of ${releasedTreeName(tree)}`;

function embargoShareFindings(
  reports: ServerReports<EmbargoHealth>,
  network: Network,
): readonly FindingBody[] {
  if (isConfirmed(reports, ({ epoch = network.epoch }) => epoch >= network.epoch)) return [];
  const row = confirmedRow(reports, ({ epoch, needs }) => `${epoch} ${needs}`);
  if (row?.epoch === undefined) return [];
  const { epoch, needs: threshold, id } = row;
  const holders = holdersText(network, epoch);
  if (isKeyLost(network, { epoch, holders: { threshold } })) {
    const why = `${embargoText(row)} cannot be decrypted: the refounding kept too few of ${holders}`;
    return [{ kind: "lost", why, next: embargoRemedy(id) }];
  }
  const why = `the current writers have not received their key shares for ${embargoText(row)}, and cannot decrypt it`;
  const next = `start ${holders} until they have reshared it; if they are gone: ${embargoRemedy(id)}`;
  return [{ kind: "not-received", why, next }];
}

function blockedFindings(reports: ServerReports<EmbargoHealth>): readonly FindingBody[] {
  const isForbidden = isConfirmed(reports, ({ mayAppear }) => !mayAppear);
  if (!isForbidden && !isConfirmed(reports, ({ missingApprovals = 0 }) => missingApprovals > 0))
    return [];
  const [row] = reports.rows;
  const who = isForbidden ? "its publisher" : "a publisher who approved it";
  const why = `${embargoText(row)} cannot appear: ${who} may no longer write the tree`;
  const next = `${embargoRemedy(row.id)}; or grant the right again: smalti publisher grant KEY TREE... --key FILE`;
  return [{ kind: "blocked", why, next }];
}

/** Finds the problems with embargoes that are not decrypted yet. */
export async function embargoFindings(sources: ReportSources): Promise<readonly SecretFinding[]> {
  const encrypted = (await fetchEmbargoReports(sources)).filter((candidate) =>
    isConfirmed(candidate, isStillEncrypted),
  );
  return encrypted.flatMap((reports) => {
    const [row] = reports.rows;
    const next = `treat the release as disclosed, and publish it now (smalti embargo lift ${row.id.slice(0, 16)} --key FILE), or encrypt it again: ${embargoRemedy(row.id)}`;
    return [
      ...embargoShareFindings(reports, sources.network),
      ...blockedFindings(reports),
      ...exposureFindings(reports, { what: embargoText(row), next }),
    ].map((finding) => ({ subject: row.id, ...finding }));
  });
}

/** Finds the problems with threshold keys and with embargoes that are not decrypted yet. */
export async function secretFindings(sources: ReportSources): Promise<readonly SecretFinding[]> {
  return (await Promise.all([keyFindings(sources), embargoFindings(sources)])).flat();
}

/** Finds keys that the policy still lists, although the writers discarded their shares when the network split. */
export async function lostInSplit(
  keys: readonly { readonly name: string; readonly publicKey: PublicKey }[],
  sources: ReportSources,
): Promise<readonly SecretFinding[]> {
  if (keys.length === 0 || firstEpochOf(sources.network).parent === undefined) return [];
  const held = (await fetchKeyReports(sources)).map(({ rows }) => rows[0].publicKey);
  return keys
    .filter(({ publicKey }) => !held.includes(publicKey))
    .map(({ name, publicKey }) => ({
      subject: name,
      kind: "lost",
      why: `key ${name} was lost when the network split, and updates are published without its signatures`,
      next: keyRemedy(name, publicKey),
    }));
}
