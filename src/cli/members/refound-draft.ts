/** The parts of a refounding document: the committee that the arguments name, and the state that the servers prove. */

import {
  type EpochTrust,
  fetchKeptWriters,
  fetchNewestBase,
  type ProvenBase,
} from "../../app/client/verify/index.ts";
import { call, type StatusSummary, statusEndpoint } from "../../app/shared/api/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, protocolVersions } from "../../core/base/index.ts";
import {
  type JoinRequest,
  type Member,
  type Network,
  resizeCommittee,
} from "../../core/committee/index.ts";
import { quorumOf } from "../../core/consensus/index.ts";
import {
  isLaterThan,
  type Refounding,
  type RefoundingBase,
  type VerifiedBase,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { CeremonyFlags } from "../hosts/ceremony-flags.ts";
import { selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import type { SignerOptions } from "../lib/signers.ts";
import { findMember } from "./find-member.ts";
import { readJoinRequestFile } from "./join-request.ts";

export interface RefoundOptions extends SignerOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
  readonly yes?: boolean;
}

type Configuration = Refounding["configuration"];
export type Committee = Omit<Refounding, keyof RefoundingBase | "timeMs">;

export interface SigningContext {
  readonly trust: EpochTrust;
  readonly keys: readonly LoadedKey[];
  readonly options: RefoundOptions;
}

/** The configuration of a refounded epoch: only the writers change. */
function configurationFor(
  members: Configuration["members"],
  { configuration, epoch }: Network,
): Configuration {
  const size = resizeCommittee(configuration, members.length, {
    algorithms,
    protocol: protocolVersions.newest,
  });
  if (!size.ok) throw new CodedError(size.error.code, size.error.detail);
  const { administrators, threshold, lengthMs } = configuration;
  return { epoch: epoch + 1, members, administrators, threshold, lengthMs, ...size.value };
}

/** The writers of a refounded committee: entries of the lost one, and requests of new hosts. */
export interface NamedWriters {
  readonly kept: readonly Member[];
  readonly requests: readonly JoinRequest[];
}

/** Returns the writers that the arguments name. */
export async function namedWriters(
  files: readonly string[],
  { trust: { network }, options: { keep = [] } }: SigningContext,
): Promise<NamedWriters> {
  const requests: JoinRequest[] = [];
  for (const file of files) requests.push(await readJoinRequestFile(file));
  if (keep.length + requests.length === 0)
    throw new ConfigError(
      "USAGE",
      "the new committee is empty: pass the requests of new writers (smalti init --join URL), or --keep remaining ones",
    );
  return { kept: keep.map((name) => findMember(network.configuration.members, name)), requests };
}

/** Builds a committee. Each kept writer has the keys and addresses of its verified offer, if there is one. */
export function committeeOf(
  { kept, requests }: NamedWriters,
  offers: readonly JoinRequest[],
  network: Network,
): Committee {
  const offerOf = ({ nodeKey }: Member): JoinRequest | undefined =>
    offers.find(({ member }) => member.nodeKey === nodeKey);
  const members = [
    ...kept.map((old) => offerOf(old)?.member ?? old),
    ...requests.map(({ member }) => member),
  ];
  const joining = [...requests, ...kept.flatMap((old) => offerOf(old) ?? [])];
  const { group, epoch } = network;
  return { group, epoch, configuration: configurationFor(members, network), joining };
}

/**
 * Returns the committee of these writers, with fresh keys from the kept ones. Throws NO_QUORUM if too many of
 * those could not sign in it.
 */
export async function freshCommittee(
  writers: NamedWriters,
  context: SigningContext,
): Promise<Committee> {
  const kept = await askKeptWriters(writers.kept, context);
  const offers = kept.flatMap(({ offer }) => offer ?? []);
  const committee = committeeOf(writers, offers, context.trust.network);
  const obstacles = kept.flatMap(({ obstacle }) => obstacle ?? []);
  if (!hasQuorumWithout(committee, obstacles.length))
    throw new CodedError(
      "NO_QUORUM",
      `the new committee would have no quorum: ${obstacles.join(". ")}`,
    );
  for (const obstacle of obstacles) printStderr(`warning: ${obstacle}`);
  for (const { member } of kept.filter(({ offer }) => offer === undefined))
    printStderr(
      `warning: ${member.name} offers no fresh keys, and keeps its old ones for this epoch`,
    );
  return committee;
}

/** Requests the fresh keys of writers. Throws NOT_ADMINISTRATOR. */
export function askKeptWriters(
  kept: readonly Member[],
  { trust, keys, options }: SigningContext,
): ReturnType<typeof fetchKeptWriters> {
  const { administrators } = trust.network.configuration;
  const key = keys.find(({ publicKey }) => administrators.includes(publicKey));
  if (key === undefined)
    throw new CodedError("NOT_ADMINISTRATOR", "none of these keys is that of an administrator");
  return fetchKeptWriters(trust, kept, {
    servers: allServers(options, trust),
    administrator: key.signer,
  });
}

/** Whether a committee can order while this many of its writers cannot sign. */
export function hasQuorumWithout(
  { configuration: { faults } }: Committee,
  absent: number,
): boolean {
  return faults.n - absent >= quorumOf(faults);
}

/** A slow clock must not date the document before its checkpoint, which would then show that the committee is alive. */
export function draftOf(
  committee: Committee,
  { base, certified, commit }: VerifiedBase,
  nowMs: number,
): Refounding {
  return { ...committee, ...base, timeMs: Math.max(nowMs, 1000 * certified.leaseS, commit.tsMs) };
}

/** Throws NOT_LOST if a quorum of the committee responds and signs. */
export async function refuseAlive({ trust, options }: Omit<SigningContext, "keys">): Promise<void> {
  const { network } = trust;
  const { signing } = await pollWriters(network, options.from);
  if (signing.length < network.quorum) return;
  throw new CodedError(
    "NOT_LOST",
    `${signing.join(", ")} respond and sign: that is a quorum, so the committee is not lost; replace the others with smalti member replace WRITER REQUEST, then smalti epoch end; if they cannot reach one another, give them their addresses with [[peer]], or add --although-alive; add that also if too few of them have registers`,
  );
}

/** Whether two lists name the same hosts, whatever their signing keys and addresses. */
export function hasSameHosts(...lists: readonly [readonly Member[], readonly Member[]]): boolean {
  const [one, other] = lists.map((members) => String(members.map(({ nodeKey }) => nodeKey).sort()));
  return one === other;
}

/** The servers named by the user, and the lost committee: remaining members may have newer states. */
export function allServers(options: RefoundOptions, trust: EpochTrust): readonly string[] {
  const writers = trust.network.writers.map(({ http }) => http);
  return [...new Set([...selectServers(options, trust), ...writers])];
}

interface WriterPoll {
  readonly responding: number;
  /** Names of those that sign in this epoch. */
  readonly signing: readonly string[];
  /** Names of those that lack content of their newest state. */
  readonly behind: readonly string[];
}

/** Queries the status of an epoch's writers. One that has moved may respond at one of the `others`. */
export async function pollWriters(
  { writers, epoch }: Network,
  others: readonly string[] = [],
): Promise<WriterPoll> {
  const all = await statusesOf([...writers, ...others.map((http) => ({ http }))]);
  const elsewhere = all.slice(writers.length);
  const responses = writers.map(
    ({ nodeKey }, i) => all[i] ?? elsewhere.find((status) => status?.nodeKey === nodeKey),
  );
  const namesOf = (holds: (status: StatusSummary) => boolean | undefined): readonly string[] =>
    writers.flatMap(({ name }, i) => {
      const status = responses[i];
      return status?.epoch === epoch && holds(status) === true ? [name] : [];
    });
  return {
    responding: responses.filter((response) => response !== undefined).length,
    signing: namesOf(({ isSigning }) => isSigning),
    behind: namesOf(({ isBehind }) => isBehind),
  };
}

/** Queries the status of each host; `undefined` for one that does not respond. */
export function statusesOf(
  hosts: readonly { readonly http: string }[],
): Promise<readonly (StatusSummary | undefined)[]> {
  const options = { timeoutMs: 3000 };
  return Promise.all(
    hosts.map(({ http }) => call(http, statusEndpoint, {}, options).catch(() => undefined)),
  );
}

/** Returns the newest state that a server proves. Warns of the servers whose state it could not consider. */
export async function newestBase(
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<ProvenBase | undefined> {
  const { newest, unused } = await fetchNewestBase(trust, allServers(options, trust));
  if (unused.length > 0)
    printStderr(
      `no state of epoch ${trust.network.epoch} from ${unused.join(", ")}: what only these hosts have is lost`,
    );
  return newest;
}

/** Whether a host with the base `newest` would refuse a document. */
export function isOutdated(
  { refounding, from }: { readonly refounding: Refounding; readonly from: VerifiedBase },
  newest: VerifiedBase,
): boolean {
  const end = { size: from.certified.checkpoint.size, timeMs: refounding.timeMs };
  return isLaterThan(newest.certified, end) || newest.base.leafIndex > refounding.leafIndex;
}
