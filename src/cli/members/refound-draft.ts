/** The parts of a refounding document: the committee that the arguments name, and the state that the servers prove. */

import {
  type EpochTrust,
  fetchNewestBase,
  type ProvenBase,
} from "../../app/client/verify/index.ts";
import { call, type StatusSummary, statusEndpoint } from "../../app/shared/api/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, protocolVersions } from "../../core/base/index.ts";
import { type JoinRequest, type Network, resizeCommittee } from "../../core/committee/index.ts";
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
import { findMember, type SignerOptions } from "./change.ts";
import { readJoinRequestFile } from "./join-request.ts";

export interface RefoundOptions extends SignerOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
}

type Configuration = Refounding["configuration"];
export type Committee = Omit<Refounding, keyof RefoundingBase | "timeMs">;

export interface SigningContext {
  readonly trust: EpochTrust;
  readonly keys: readonly LoadedKey[];
  readonly options: RefoundOptions;
}

/** The configuration of a refounded epoch: only the writers change. */
export function configurationFor(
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

/** Returns the committee that the arguments name. */
export async function namedCommittee(
  files: readonly string[],
  network: Network,
  { keep = [] }: RefoundOptions,
): Promise<Committee> {
  const joining: JoinRequest[] = [];
  for (const file of files) joining.push(await readJoinRequestFile(file));
  const kept = keep.map((name) => findMember(network.configuration.members, name));
  const members = [...kept, ...joining.map(({ member }) => member)];
  if (members.length === 0)
    throw new ConfigError(
      "USAGE",
      "the new committee is empty: pass the requests of new writers (smalti init --join URL), or --keep remaining ones",
    );
  const { group, epoch } = network;
  return { group, epoch, configuration: configurationFor(members, network), joining };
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
export async function refuseAlive(network: Network): Promise<void> {
  const { signing } = await pollWriters(network);
  if (signing.length < network.quorum) return;
  throw new CodedError(
    "NOT_LOST",
    `${signing.join(", ")} respond and sign: that is a quorum, so the committee is not lost; replace the others with smalti member replace WRITER REQUEST, then smalti epoch end`,
  );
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

/** Queries the status of an epoch's writers. */
export async function pollWriters({ writers, epoch }: Network): Promise<WriterPoll> {
  const responses = await statusesOf(writers);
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
