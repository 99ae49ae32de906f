import { isKeyLost } from "../../app/host/committee/index.ts";
import type { PublicKey } from "../../core/base/index.ts";
import { epochOf, lineageOf, type Network } from "../../core/committee/index.ts";
import { signersOf, unsealedTreeName } from "../../core/mirror/index.ts";
import {
  confirmedRow,
  type EmbargoRow,
  embargoReports,
  isConfirmed,
  type KeyRow,
  keyReports,
  type Reports,
  type Sources,
} from "./secret-reports.ts";

/** Something that is wrong with a threshold key or an embargo, and its cure. */
export interface Finding {
  /** The name of the key, or the id of the embargo. */
  readonly subject: string;
  /**
   * `not-received` and `unfinished` also describe the first seconds of an epoch or a key. `uncertain` is no problem: an
   * exposure can be neither confirmed nor ruled out. Nor is `unconfirmed`: the key signs, but some writers are silent.
   */
  readonly kind: "lost" | "not-received" | "unfinished" | "exposed" | "uncertain" | "unconfirmed";
  readonly why: string;
  readonly next: string;
}

/** Whether a finding deserves a note, but breaks no promise. */
export const isNote = ({ kind }: Finding): boolean =>
  kind === "uncertain" || kind === "unconfirmed";

/** Time after which key generation should have ended, milliseconds. */
const generationMs = 900_000;

/** How to replace a key. */
export function keyCure(name: string, publicKey: PublicKey | undefined): string {
  const key = publicKey ?? "KEY";
  return `replace it: smalti publisher revoke ${key} --key FILE (updates that wait for it then appear unsigned), smalti key create ${name} --sign-with FILE, smalti key sign ${name} PATTERN --sign-with FILE; then give its users the new public key`;
}

/** How to replace an embargo. */
export function embargoCure(id: string): string {
  return `smalti embargo withdraw ${id.slice(0, 16)} --key FILE, then publish the release again`;
}

/** Whether the key that the writers of an epoch hold was lost in a refounding. */
function isLostSince(network: Network, epoch: number): boolean {
  const configuration = epochOf(network, epoch)?.configuration;
  return (
    configuration !== undefined && isKeyLost(network, { epoch, holders: signersOf(configuration) })
  );
}

/** The last committee that held a secret. */
function holdersText(network: Network, epoch: number): string {
  const names = epochOf(network, epoch)?.writers.map(({ name }) => name) ?? [];
  return `the writers of epoch ${epoch} (${names.join(", ")})`;
}

type Unnamed = Omit<Finding, "subject">;

function exposureOf<Row extends Pick<KeyRow, "exposure">>(
  reports: Reports<Row>,
  { what, next }: { readonly what: string; readonly next: string },
): readonly Unnamed[] {
  const count = (exposure: string | undefined): number =>
    reports.rows.filter((row) => row.exposure === exposure).length;
  if (count("exposed") >= reports.enough) {
    const why = `${what} may be exposed: a complaint was ordered that can reveal its shares to a faulty writer`;
    return [{ kind: "exposed", why, next }];
  }
  // One honest host with the whole history has seen every complaint.
  if (count("none") >= reports.enough) return [];
  const causes = [
    [count("exposed"), "report a complaint, too few to rule out a lie"],
    [count("history-dropped"), "have dropped history from its lifetime"],
    [count("scanning"), "are still scanning their history"],
    [count(undefined), "run a release that does not look for complaints"],
  ] as const;
  const limits = causes.flatMap(([hosts, cause]) =>
    hosts === 0 ? [] : [`${hosts} of ${reports.rows.length} hosts ${cause}`],
  );
  const why = `cannot rule out that a complaint exposed ${what}: ${limits.join("; ") || "too few hosts respond"}`;
  // The cure cannot be undone, so it is no advice for a doubt that an upgrade or a finished scan ends.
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

function unfinished(reports: Reports<KeyRow>, network: Network): readonly Unnamed[] {
  const { writers, quorum } = network;
  const missing = writers
    .map(({ name }) => name)
    .filter((name) => isConfirmed(reports, ({ waitsFor }) => waitsFor?.includes(name) === true));
  const isOverdue = isConfirmed(
    reports,
    ({ requestedMs }) => requestedMs !== undefined && requestedMs + generationMs < Date.now(),
  );
  if (!isOverdue && writers.length - missing.length >= quorum) return [];
  const waits = missing.length === 0 ? "" : `: it waits for ${missing.join(", ")}`;
  return [
    {
      kind: "unfinished",
      why: `the generation of key ${reports.rows[0].name} does not finish${waits}`,
      next: `start or replace the writers that are down (smalti status); if a quorum is up, finish without the others: smalti key create ${reports.rows[0].name} --allow-absent --sign-with FILE`,
    },
  ];
}

/** Names of the hosts that have left the committee, and hold shares of a key's fallbacks. */
function formerHolders(reports: Reports<KeyRow>, network: Network): readonly string[] {
  const present = new Set(network.writers.map(({ nodeKey }) => nodeKey));
  const holders = lineageOf(network)
    .filter(({ group }) => group === network.group)
    .filter(({ epoch }) =>
      isConfirmed(reports, (row) => row.fallbackEpochs?.includes(epoch) === true),
    )
    .flatMap(({ writers }) => writers.filter(({ nodeKey }) => !present.has(nodeKey)));
  return [...new Set(holders.map(({ name }) => name))];
}

function unconfirmed(reports: Reports<KeyRow>, network: Network): readonly Unnamed[] {
  const silent = network.writers
    .map(({ name }) => name)
    .filter((name) => isConfirmed(reports, (row) => row.unconfirmed?.includes(name) === true));
  if (silent.length === 0) return [];
  const former = formerHolders(reports, network).join(", ");
  const keep = former === "" ? "" : `; until then, keep ${former} running to repair a wrong share`;
  return [
    {
      kind: "unconfirmed",
      why: `key ${reports.rows[0].name} signs, but its shares are not confirmed by ${silent.join(", ")}`,
      next: `start or replace these writers${keep}`,
    },
  ];
}

function keyCustody(reports: Reports<KeyRow>, network: Network): readonly Unnamed[] {
  const { name, publicKey } = reports.rows[0];
  if (publicKey === undefined) return unfinished(reports, network);
  // Hosts that lag still name the holders before.
  if (isConfirmed(reports, ({ epoch }) => epoch >= network.epoch))
    return unconfirmed(reports, network);
  const epoch = confirmedRow(reports, (row) => row.epoch)?.epoch;
  if (epoch === undefined) return [];
  const [holders, cure] = [holdersText(network, epoch), keyCure(name, publicKey)];
  if (isLostSince(network, epoch)) {
    const why = `key ${name} is lost: the refounding kept too few of ${holders}`;
    return [{ kind: "lost", why, next: cure }];
  }
  const why = `the present writers have not received key ${name}, and cannot sign with it`;
  const next = `start ${holders} until they have reshared it; if they are gone, ${cure}`;
  return [{ kind: "not-received", why, next }];
}

/** What is wrong with the threshold keys. */
export async function keyFindings(sources: Sources): Promise<readonly Finding[]> {
  return (await keyReports(sources)).flatMap((reports) => {
    const { name, publicKey } = reports.rows[0];
    const cure = keyCure(name, publicKey);
    const next = publicKey === undefined ? `wait until it is made, and ${cure}` : cure;
    return [
      ...keyCustody(reports, sources.network),
      ...exposureOf(reports, { what: `key ${name}`, next }),
    ].map((finding) => ({ subject: name, ...finding }));
  });
}

export const isClosed = ({ phase }: Pick<EmbargoRow, "phase">): boolean =>
  phase === "sealed" || phase === "due";

export const embargoText = ({ id, tree }: Pick<EmbargoRow, "id" | "tree">): string =>
  `embargo ${id.slice(0, 16)} of ${unsealedTreeName(tree)}`;

function embargoCustody(reports: Reports<EmbargoRow>, network: Network): readonly Unnamed[] {
  if (isConfirmed(reports, ({ epoch = network.epoch }) => epoch >= network.epoch)) return [];
  const row = confirmedRow(reports, ({ epoch, needs }) => `${epoch} ${needs}`);
  if (row?.epoch === undefined) return [];
  const { epoch, needs, id } = row;
  const holders = holdersText(network, epoch);
  if (isKeyLost(network, { epoch, holders: { needs } })) {
    const why = `${embargoText(row)} cannot open: the refounding kept too few of ${holders}`;
    return [{ kind: "lost", why, next: embargoCure(id) }];
  }
  const why = `the present writers have not received the key of ${embargoText(row)}, and cannot open it`;
  const next = `start ${holders} until they have reshared it; if they are gone: ${embargoCure(id)}`;
  return [{ kind: "not-received", why, next }];
}

/** What is wrong with the embargoes that are not open yet. */
export async function embargoFindings(sources: Sources): Promise<readonly Finding[]> {
  const closed = (await embargoReports(sources)).filter((one) => isConfirmed(one, isClosed));
  return closed.flatMap((reports) => {
    const [row] = reports.rows;
    const next = `treat the release as disclosed, and let it appear now (smalti embargo lift ${row.id.slice(0, 16)} --key FILE), or seal it anew: ${embargoCure(row.id)}`;
    return [
      ...embargoCustody(reports, sources.network),
      ...exposureOf(reports, { what: embargoText(row), next }),
    ].map((finding) => ({ subject: row.id, ...finding }));
  });
}

/** What is wrong with threshold keys and closed embargoes. */
export async function secretFindings(sources: Sources): Promise<readonly Finding[]> {
  return (await Promise.all([keyFindings(sources), embargoFindings(sources)])).flat();
}
