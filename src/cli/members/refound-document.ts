/** Drafts, checks and signs the document that refounds a network. */

import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { resolve } from "node:path";
import type { EpochTrust } from "../../app/client/trees/index.ts";
import { call, refoundingBaseEndpoint, statusEndpoint } from "../../app/shared/api/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import { bytes, exactBytes, fields, list, natural, read, text } from "../../core/codec/index.ts";
import {
  configurationDigest,
  type JoinRequest,
  type Network,
  resizeCommittee,
} from "../../core/committee/index.ts";
import {
  addRefoundingSignatures,
  type Refounding,
  readRefounding,
  signRefounding,
  verifyLastCheckpoint,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { CeremonyFlags } from "../hosts/ceremony-flags.ts";
import { selectServers } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { findMember, type SignerOptions } from "./change.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { type ReportedBase, refoundInCeremony } from "./refound-ceremony.ts";

export interface RefoundOptions extends SignerOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
}

type BaseState = ReportedBase["base"];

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
    const make = await prepareDraft(files, trust, options);
    const { base } = await fetchNewestBase(trust, options);
    const draft = make(base, Date.now());
    const earlier = await earlierDocument(draft, context);
    return earlier === undefined
      ? signRefounding(draft, signers)
      : withSignatures(earlier, signers);
  }
  const wire = new Uint8Array(await readFile(options.sign));
  await reviewDraft(wire, context);
  return withSignatures(wire, signers);
}

/** Refuses another administrator's draft that this command would not have made, and prints the new writers. */
async function reviewDraft(wire: Uint8Array, { trust, options }: SigningContext): Promise<void> {
  const draft = readRefounding(trust, wire);
  if (!draft.ok) throw new CodedError(draft.error.code, draft.error.detail);
  const { configuration, timeMs, leafIndex } = draft.value.refounding;
  if (draft.value.network !== undefined) return;
  const expected = configurationFor(configuration.members, trust.network);
  if (configurationDigest(configuration) !== configurationDigest(expected))
    throw new CodedError(
      "BAD_CHANGE",
      "this document changes more than the writers, such as the administrators or their threshold; do not sign it",
    );
  const changed = configuration.members.find((member) => hasOtherKeys(member, trust.network));
  if (changed !== undefined)
    throw new CodedError(
      "BAD_CHANGE",
      `this document changes the keys of the kept writer ${changed.name}; do not sign it`,
    );
  if (timeMs > Date.now() + limits.clockAheadMs)
    throw new CodedError(
      "BAD_CHANGE",
      "this document is dated in the future, which would end embargoes early; check the clocks, and have it made again",
    );
  if (options.althoughAlive !== true) {
    await refuseAlive(trust.network);
    const newest = await fetchNewestBase(trust, options).catch(() => undefined);
    if (newest === undefined)
      printStderr("no server responds, so the document's checkpoint may not be the newest");
    else if (newest.base.leafIndex > leafIndex)
      throw new CodedError(
        "REFOUNDED_EARLIER",
        "a server has a newer checkpoint than this document; have it made again from that server",
      );
  }
  for (const { name, http, address, nodeKey } of configuration.members)
    printStderr(
      `signing for the writer ${name} at ${http} and ${address}, with the key ${nodeKey}`,
    );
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
  members: Refounding["configuration"]["members"],
  { configuration, epoch }: Network,
): Refounding["configuration"] {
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

/** Returns the document of an earlier run, if it does what the draft would. Hosts that get two documents diverge. */
async function earlierDocument(
  draft: Refounding,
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
  const { configuration, leafIndex } = earlier.value.refounding;
  const isSame = configurationDigest(configuration) === configurationDigest(draft.configuration);
  if (isSame && leafIndex >= draft.leafIndex) return wire;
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
  const make = await prepareDraft(files, trust, options);
  const { configuration } = make(noBase, at);
  const newest = await fetchNewestBase(trust, options);
  const earlier = await earlierDocument(make(newest.base, at), context);
  if (earlier !== undefined) return earlier;
  return refoundInCeremony({ trust, key, flags: { with: others, at, listen, round } }, newest, {
    plan: { committee: configurationDigest(configuration) },
    read: (response) => readBase(response, trust.network),
    make,
  });
}

const empty = new Uint8Array(0);
const noBase: BaseState = { note: "", leafIndex: 0, leaf: empty, hashes: [] };

/** Returns the newest certified checkpoint that any server has. Throws NO_HONEST_SERVER. */
async function fetchNewestBase(trust: EpochTrust, options: RefoundOptions): Promise<ReportedBase> {
  const { network, verifier } = trust;
  const results = await Promise.allSettled(
    allServers(options, trust).map((server) =>
      call(server, refoundingBaseEndpoint, {}, { timeoutMs: 5000 }),
    ),
  );
  let best: ({ readonly size: number } & ReportedBase) | undefined;
  // Shortest first: a server may pad its response with needless lines, and the ceremony limits the size of a value.
  const responses = results
    .flatMap((result) => (result.status === "fulfilled" ? [result.value] : []))
    .sort((a, b) => a.length - b.length);
  for (const response of responses) {
    const base = readBase(response, network);
    const certified = base && verifyLastCheckpoint({ network, verifier }, base.note);
    if (base === undefined || certified?.ok !== true) continue;
    const { size } = certified.value.checkpoint;
    if (size > (best?.size ?? -1)) best = { size, base, response };
  }
  if (best !== undefined) return best;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server has a checkpoint that a quorum of epoch ${network.epoch} cosigned; list the remaining readers and writers with --from URL...`,
  );
}

function readBase(response: Uint8Array, network: Network): BaseState | undefined {
  const base = read(
    response,
    (value, what) => {
      const [epoch, checkpoint, leafIndex, leaf, hashes] = fields(5)(value, what);
      return {
        epoch: natural()(epoch, what),
        note: text(limits.noteBytesMax)(checkpoint, what),
        leafIndex: natural()(leafIndex, what),
        leaf: bytes(256)(leaf, what),
        hashes: list(exactBytes(32), 64)(hashes, what),
      };
    },
    "response",
  );
  return base.ok && base.value.epoch === network.epoch ? base.value : undefined;
}

/**
 * Validates the arguments. Returns a function that builds the document from the state at which the network continues.
 */
async function prepareDraft(
  files: readonly string[],
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<(base: BaseState, timeMs: number) => Refounding> {
  const { network } = trust;
  if (options.althoughAlive !== true) await refuseAlive(network);
  const joining: JoinRequest[] = [];
  for (const file of files) joining.push(await readJoinRequestFile(file));
  const kept = (options.keep ?? []).map((name) => findMember(network.configuration.members, name));
  const members = [...kept, ...joining.map(({ member }) => member)];
  if (members.length === 0)
    throw new ConfigError(
      "USAGE",
      "the new committee is empty: pass the requests of new writers (smalti init --join URL), or --keep remaining ones",
    );
  const configuration = configurationFor(members, network);
  const { group, epoch } = network;
  return (base, timeMs) => ({ ...base, group, epoch, configuration, joining, timeMs });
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
  const responses = await Promise.all(
    writers.map(({ http }) =>
      call(http, statusEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined),
    ),
  );
  const signs = (i: number): boolean =>
    responses[i]?.epoch === epoch && responses[i].isSigning === true;
  return {
    responding: responses.filter((response) => response !== undefined).length,
    signing: writers.flatMap(({ name }, i) => (signs(i) ? [name] : [])),
  };
}
