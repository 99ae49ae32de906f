/** Drafts, checks and signs the document that refounds a network. */

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import { type EpochTrust, fetchNewestBase } from "../../app/client/trees/index.ts";
import { call, type StatusSummary, statusEndpoint } from "../../app/shared/api/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import {
  configurationDigest,
  type JoinRequest,
  type Network,
  resizeCommittee,
} from "../../core/committee/index.ts";
import {
  addRefoundingSignatures,
  isLaterThan,
  type Refounding,
  type RefoundingBase,
  readRefounding,
  signRefounding,
  type VerifiedBase,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { CeremonyFlags } from "../hosts/ceremony-flags.ts";
import { selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { findMember, type SignerOptions } from "./change.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { refoundInCeremony } from "./refound-ceremony.ts";

export interface RefoundOptions extends SignerOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
}

type Configuration = Refounding["configuration"];
type Committee = Omit<Refounding, keyof RefoundingBase | "timeMs">;
type Draft = Pick<VerifiedBase, "certified"> & { readonly refounding: Refounding };

interface SigningContext {
  readonly trust: EpochTrust;
  readonly keys: readonly LoadedKey[];
  readonly options: RefoundOptions;
}

/** Creates the refounding document, or reads that of another administrator, and signs it. */
export async function signDocument(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { trust, keys, options } = context;
  if (options.with !== undefined) return signInCeremony(files, context);
  if (options.at !== undefined || options.listen !== undefined)
    throw new ConfigError(
      "USAGE",
      "--at and --listen need --with, which lists the other administrators",
    );
  const signers = keys.map(({ signer }) => signer);
  if (options.sign === undefined) {
    const committee = await namedCommittee(files, trust.network, options);
    const newest = await requireNewestBase(context);
    const earlier = await earlierDocument(committee, newest, context);
    return earlier === undefined
      ? signRefounding(draftOf(committee, newest, Date.now()), signers)
      : withSignatures(earlier, signers);
  }
  const wire = new Uint8Array(await readFile(options.sign));
  await reviewDraft(wire, files, context);
  return withSignatures(wire, signers);
}

/** Refuses another administrator's draft that this command would not have made, and prints the new writers. */
async function reviewDraft(
  wire: Uint8Array,
  files: readonly string[],
  context: SigningContext,
): Promise<void> {
  const { trust, options } = context;
  const draft = readRefounding(trust, wire);
  if (!draft.ok) throw new CodedError(draft.error.code, draft.error.detail);
  const { configuration, timeMs } = draft.value.refounding;
  if (draft.value.network !== undefined) return;
  const isNamed = files.length > 0 || options.keep !== undefined;
  const named = isNamed ? await namedCommittee(files, trust.network, options) : undefined;
  if (named === undefined) await reviewUnnamedWriters(configuration, trust.network);
  else if (!isSameCommittee(configuration, named.configuration))
    throw doNotSign(
      "differs from your arguments in its writers, their order, their keys or the administrators",
    );
  if (timeMs > Date.now() + limits.clockAheadMs)
    throw new CodedError(
      "BAD_CHANGE",
      "this document is dated in the future, which would end embargoes early; check the clocks, and have it made again",
    );
  if (options.althoughAlive !== true) await refuseOutdated(draft.value, context);
  for (const { name, http, address, nodeKey } of configuration.members)
    printStderr(
      `signing for the writer ${name} at ${http} and ${address}, with the key ${nodeKey}`,
    );
}

const doNotSign = (reason: string): CodedError =>
  new CodedError("BAD_CHANGE", `this document ${reason}; do not sign it`);

/** Checks what it can of a draft's committee, for a signer who did not name the writers. */
async function reviewUnnamedWriters(configuration: Configuration, network: Network): Promise<void> {
  const { members } = configuration;
  if (!isSameCommittee(configuration, configurationFor(members, network)))
    throw doNotSign("changes more than the writers, such as the administrators or their threshold");
  const statuses = await statusesOf(members);
  const changed = members.find(
    (member, i) =>
      hasOtherKeys(member, network) || (statuses[i]?.nodeKey ?? member.nodeKey) !== member.nodeKey,
  );
  if (changed !== undefined) throw doNotSign(`changes the keys of the writer ${changed.name}`);
  printStderr(
    "warning: you trust the document's author to name the right writers; to check them, also pass their requests and --keep",
  );
}

const isSameCommittee = (one: Configuration, other: Configuration): boolean =>
  configurationDigest(one) === configurationDigest(other);

async function refuseOutdated(draft: Draft, { trust, options }: SigningContext): Promise<void> {
  await refuseAlive(trust.network);
  const newest = await fetchNewestBase(trust, allServers(options, trust));
  if (newest === undefined)
    printStderr("no server responds, so the document's checkpoint may not be the newest");
  else if (isOutdated(draft, newest))
    throw new CodedError(
      "REFOUNDED_EARLIER",
      "a server has a newer checkpoint than this document; have it made again from that server",
    );
}

/** Whether a host with the base `newest` would refuse a document. */
function isOutdated({ refounding, certified }: Draft, newest: VerifiedBase): boolean {
  const end = { size: certified.checkpoint.size, timeMs: refounding.timeMs };
  return isLaterThan(newest.certified, end) || newest.base.leafIndex > refounding.leafIndex;
}

/** Whether a member has the node key of a writer, which spares it a join request, but not that writer's other keys. */
function hasOtherKeys(member: JoinRequest["member"], { writers }: Network): boolean {
  const old = writers.find(({ nodeKey }) => nodeKey === member.nodeKey);
  return (
    old !== undefined && (old.blockKey !== member.blockKey || old.cosignKey !== member.cosignKey)
  );
}

/** The configuration of a refounded epoch: only the writers change. */
function configurationFor(
  members: Configuration["members"],
  { configuration, epoch }: Network,
): Configuration {
  const size = resizeCommittee(configuration, members.length, algorithms);
  if (!size.ok) throw new CodedError(size.error.code, size.error.detail);
  const { administrators, threshold, lengthMs } = configuration;
  return { epoch: epoch + 1, members, administrators, threshold, lengthMs, ...size.value };
}

/**
 * Returns the document with which the newest epoch began, if the arguments ask for that refounding again. It then only
 * has to reach more hosts.
 */
export async function appliedDocument(
  files: readonly string[],
  { trust, options }: Omit<SigningContext, "keys">,
): Promise<{ readonly wire: Uint8Array; readonly lost: Network } | undefined> {
  const { parent, configuration } = trust.network;
  if (parent?.at.refounded === undefined) return undefined;
  const file = options.sign ?? documentFile(parent, options);
  if (!existsSync(file)) return undefined;
  const wire = new Uint8Array(await readFile(file));
  const earlier = readRefounding({ network: parent.network, verifier: trust.verifier }, wire);
  const document = earlier.ok ? earlier.value.network?.parent?.at.refounded?.document : undefined;
  if (document !== parent.at.refounded.document) return undefined;
  const requests = await Promise.all(files.map((one) => readJoinRequestFile(one)));
  const isMember = ({ member }: JoinRequest): boolean =>
    configuration.members.some(({ nodeKey }) => nodeKey === member.nodeKey);
  const count = requests.length + (options.keep?.length ?? 0);
  const isRepeated = requests.every(isMember) && count === configuration.members.length;
  if (!isRepeated && options.sign === undefined) return undefined;
  printStderr(
    `the network was refounded by ${file}: sending it again; to refound anew, remove that file`,
  );
  return { wire, lost: parent.network };
}

function withSignatures(wire: Uint8Array, signers: readonly LoadedKey["signer"][]): Uint8Array {
  const signed = addRefoundingSignatures(new Uint8Array(wire), signers);
  if (signed.ok) return signed.value;
  throw new CodedError(signed.error.code, signed.error.detail);
}

export function documentFile(
  { network }: Pick<EpochTrust, "network">,
  { out, sign }: RefoundOptions,
): string {
  return resolve(out ?? sign ?? `epoch-${network.epoch + 1}.refounding`);
}

/** Returns the document of an earlier run, if it does what a new one would. Hosts that get two documents diverge. */
async function earlierDocument(
  { configuration }: Committee,
  newest: VerifiedBase,
  { trust, keys, options }: SigningContext,
): Promise<Uint8Array | undefined> {
  const file = documentFile(trust, options);
  if (!existsSync(file)) return undefined;
  const wire = new Uint8Array(await readFile(file));
  const earlier = readRefounding(trust, wire);
  if (!earlier.ok) return undefined;
  // The draft of another administrator is signed only with --sign, which checks it.
  const isOwn =
    options.with === undefined &&
    keys.some(({ publicKey }) => earlier.value.signers.includes(publicKey));
  if (earlier.value.network === undefined && !isOwn) return undefined;
  const isSame = isSameCommittee(earlier.value.refounding.configuration, configuration);
  if (isSame && !isOutdated(earlier.value, newest)) return wire;
  if (earlier.value.network !== undefined)
    printStderr(
      `this replaces another refounding in ${file}: remove the data directory of every host that accepted that one`,
    );
  return undefined;
}

/** Signs the document in a ceremony with the other administrators. */
async function signInCeremony(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { trust, options } = context;
  const [key, other] = context.keys;
  const { with: others, at, listen, round = 5 } = options;
  if (others === undefined || at === undefined || listen === undefined)
    throw new ConfigError("USAGE", "--with needs --at and --listen");
  if (key === undefined || other !== undefined || options.sign !== undefined)
    throw new ConfigError("USAGE", "--with takes one key after --sign-with, and no --sign");
  const committee = await namedCommittee(files, trust.network, options);
  const newest = await requireNewestBase(context);
  const earlier = await earlierDocument(committee, newest, context);
  if (earlier !== undefined) return earlier;
  return refoundInCeremony({ trust, key, flags: { with: others, at, listen, round } }, newest, {
    plan: { committee: configurationDigest(committee.configuration) },
    make: (base, timeMs) => draftOf(committee, base, timeMs),
  });
}

/** Returns the newest state that a server proves. Throws NOT_LOST, NO_HONEST_SERVER. */
async function requireNewestBase({ trust, options }: SigningContext): Promise<VerifiedBase> {
  if (options.althoughAlive !== true) await refuseAlive(trust.network);
  const newest = await fetchNewestBase(trust, allServers(options, trust));
  if (newest !== undefined) return newest;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server has a checkpoint that a quorum of epoch ${trust.network.epoch} cosigned; list the remaining readers and writers with --from URL...`,
  );
}

/** Returns the committee that the arguments name. */
async function namedCommittee(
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
function draftOf(
  committee: Committee,
  { base, certified, commit }: VerifiedBase,
  nowMs: number,
): Refounding {
  return { ...committee, ...base, timeMs: Math.max(nowMs, 1000 * certified.leaseS, commit.tsMs) };
}

/** Throws NOT_LOST if a quorum of the committee responds and signs. */
async function refuseAlive(network: Network): Promise<void> {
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

/**
 * Queries the status of an epoch's writers. Returns how many respond, and the names of those that sign in this epoch.
 */
export async function pollWriters({
  writers,
  epoch,
}: Network): Promise<{ readonly responding: number; readonly signing: readonly string[] }> {
  const responses = await statusesOf(writers);
  const signs = (i: number): boolean =>
    responses[i]?.epoch === epoch && responses[i].isSigning === true;
  return {
    responding: responses.filter((response) => response !== undefined).length,
    signing: writers.flatMap(({ name }, i) => (signs(i) ? [name] : [])),
  };
}

/** Queries the status of each host; `undefined` for one that does not respond. */
function statusesOf(
  hosts: readonly { readonly http: string }[],
): Promise<readonly (StatusSummary | undefined)[]> {
  const options = { timeoutMs: 3000 };
  return Promise.all(
    hosts.map(({ http }) => call(http, statusEndpoint, {}, options).catch(() => undefined)),
  );
}
