import {
  assert,
  type Digest,
  fail,
  fromHex,
  hasDatedRule,
  limits,
  ok,
  type PublicKey,
  protocolVersions,
  type Result,
  type RuleContext,
  Author as toAuthor,
} from "../base/index.ts";
import { encode } from "../codec/index.ts";
import {
  type Algorithm,
  type Configured,
  type FaultBudget,
  type Protocol,
  quorumOf,
} from "../consensus/index.ts";
import { type Cosigner, isSoundKey, taggedDigest } from "../crypto/index.ts";
import {
  checkedConfiguration,
  configurationDigest,
  type EpochConfiguration,
  type NamedConsensus,
} from "./configuration.ts";
import type { Member } from "./member.ts";
import { withoutProtocolEntry, withProtocolEntry } from "./protocol-entry.ts";
import type { Writer } from "./writer.ts";

/** What a network starts from. It is all that a client must be given. */
export interface Genesis {
  /** A label for users; part of the identity. */
  readonly name: string;
  /** Order time at which the network starts, POSIX milliseconds. */
  readonly timeMs: number;
  readonly faults: FaultBudget;
  /** The consensus algorithm and its parameters. */
  readonly consensus: NamedConsensus;
  readonly writers: readonly Member[];
  readonly administrators: readonly PublicKey[];
  /** Number of administrators that must sign a change together; `undefined`, as before epochs, means one. */
  readonly threshold?: number | undefined;
  /** Milliseconds of order time after which an epoch ends by itself; `undefined` if only administrators end it. */
  readonly epochMs?: number | undefined;
  /** Protocol version of the first epoch; `undefined` means 1. */
  readonly protocol?: number | undefined;
  /**
   * Whether a network at protocol version 1 accepts embargoes from its start. Release 72dbc73 cannot read such a
   * genesis.
   */
  readonly embargoes?: true | undefined;
  /** Whether it supports threshold keys from its start. */
  readonly jointKeys?: true | undefined;
  readonly publishers: readonly {
    readonly key: PublicKey;
    readonly name: string;
    readonly trees: readonly string[];
    /** Updates accepted from this publisher per hour; `undefined` means `limits.updatesPerHour`. */
    readonly perHour?: number | undefined;
  }[];
}

/** A validated network in one epoch: everything that other modules need to know about it. */
export interface Network {
  readonly genesis: Genesis;
  /** Identity of the network in all its epochs: hash of the genesis without hints, or of the split that founded it. */
  readonly group: Digest;
  readonly epoch: number;
  readonly configuration: EpochConfiguration;
  /** Names the configuration in states; `undefined` in epoch 0, where states name none. */
  readonly configurationDigest: Digest | undefined;
  /** All algorithms that this program knows: a later epoch may select another one. */
  readonly algorithms: readonly Algorithm[];
  /** Order time at which this epoch begins, POSIX milliseconds. */
  readonly startMs: number;
  readonly faults: FaultBudget;
  /** The consensus algorithm, configured for this committee. */
  readonly consensus: Protocol;
  readonly writers: readonly (Writer & { readonly address: string; readonly http: string })[];
  /** n − f − c writers. Any two such sets share a correct one, and certificates need as many signatures. */
  readonly quorum: number;
  /** Origin line of its checkpoints. */
  readonly origin: string;
  readonly cosigners: readonly Cosigner[];
  /** The previous epoch, or the network that this one split from; `undefined` if it begins with its genesis. */
  readonly parent?: NetworkParent;
  /** Digest of the hop that opened this epoch, without its signatures; `undefined` in the first epoch of a group. */
  readonly opening?: Digest | undefined;
  /** Local settings that take precedence in {@link writers}, also in later epochs. They never enter a configuration. */
  readonly addresses?: readonly AddressOverride[] | undefined;
}

/** Where a writer can be reached now, until the committee has agreed on that. */
export interface AddressOverride {
  readonly name: string;
  readonly address?: string;
  readonly http?: string;
}

/** Returns a network in its first epoch, in which the writers have these addresses. */
export function withAddresses<N extends Network>(
  network: N,
  addresses: readonly AddressOverride[],
): N {
  return { ...network, addresses, writers: writersOf(network.configuration, addresses) };
}

function writersOf(
  { members }: EpochConfiguration,
  addresses: Network["addresses"],
): Network["writers"] {
  return members.map((member, i) => ({
    ...member,
    ...addresses?.find(({ name }) => name === member.name),
    index: toAuthor(i),
  }));
}

/** The network that an epoch or a group continues, and the checkpoint up to which they share one log. */
export interface NetworkParent {
  readonly network: Network;
  readonly at: {
    /** Number of leaves and root of the log, and the note that certifies them. */
    readonly size: number;
    readonly root: Uint8Array;
    readonly note: string;
    readonly commit: { readonly index: number; readonly digest: Digest };
    /** Set if administrators refounded the network because the previous committee was lost. */
    readonly refounded?: Refounded;
  };
}

/** When a network was refounded, and by which administrators. */
interface Refounded {
  /** POSIX milliseconds. */
  readonly timeMs: number;
  /** Digest of the document that they signed. */
  readonly document: Digest;
  readonly signers: readonly PublicKey[];
}

/** The network and all its predecessors, through epochs and splits, oldest first. */
export function lineageOf(network: Network): readonly Network[] {
  const lineage: Network[] = [];
  for (
    let ancestor: Network | undefined = network;
    ancestor !== undefined;
    ancestor = ancestor.parent?.network
  )
    lineage.unshift(ancestor);
  assert(lineage.at(-1) === network, "the newest network comes last");
  return lineage;
}

/** The same group in its first epoch. If it has a `parent` there, it split from that network. */
export function firstEpochOf(network: Network): Network {
  const { group } = network;
  const first = lineageOf(network).find((ancestor) => ancestor.group === group) ?? network;
  assert(first.epoch === 0, "every group begins with epoch 0");
  return first;
}

/** Whether all hosts of a network support embargoes by now: older releases would compute another state. */
export function supportsEmbargoes({ genesis }: Pick<Network, "genesis">, at: RuleContext): boolean {
  return genesis.embargoes === true || hasDatedRule("embargoesMs", at);
}

/** Whether all hosts of a network support threshold keys by now. */
export function supportsThresholdKeys(
  { genesis }: Pick<Network, "genesis">,
  at: RuleContext,
): boolean {
  return genesis.jointKeys === true || hasDatedRule("jointKeysMs", at);
}

/** An epoch that administrators began because the previous committee was lost. */
export interface RefoundingPoint {
  readonly epoch: number;
  /** Size of the log, and the last batch, from which the network continued. Whatever had followed them is void. */
  readonly size: number;
  readonly commit: NetworkParent["at"]["commit"];
}

/** All refoundings of a group, oldest first. */
export function refoundingsOf(network: Network): readonly RefoundingPoint[] {
  return lineageOf(network).flatMap(({ group, epoch, parent }) => {
    if (group !== network.group || parent?.at.refounded === undefined) return [];
    return [{ epoch, size: parent.at.size, commit: parent.at.commit }];
  });
}

/** The same group in the given epoch; `undefined` if it has not reached it. */
export function epochOf(network: Network, epoch: number): Network | undefined {
  const { group } = network;
  return lineageOf(network).find(
    (ancestor) => ancestor.group === group && ancestor.epoch === epoch,
  );
}

/** Checks a genesis. Error codes: GENESIS_*, and those of the algorithm that it names (for the dag: RULE_*). */
export function networkOf(genesis: Genesis, algorithms: readonly Algorithm[]): Result<Network> {
  const { writers: members, faults, consensus, administrators, timeMs: startMs } = genesis;
  const { threshold = 1, epochMs: lengthMs = 0 } = genesis;
  const governance = { administrators, threshold, lengthMs };
  const configuration = { epoch: 0, faults, consensus, members, ...governance };
  const configured = checkedConfiguration(configuration, algorithms);
  if (!configured.ok) return configured;
  const fault = genesisFault(genesis);
  if (fault !== undefined) return fail("GENESIS_KEYS", fault);
  assert(2 * quorumOf(faults) > faults.n + faults.f, "two quorums share a correct writer");
  const group = taggedDigest("genesis", genesisBytes(genesis, configured.value));
  const fields = { genesis, group, startMs, algorithms, configuration };
  return ok(buildNetwork(fields, configured.value));
}

/** The configuration of the next epoch, and where it begins. */
export interface Succession {
  readonly configuration: EpochConfiguration;
  /** The last commit of the previous epoch, and the checkpoint that certifies it. */
  readonly at: NetworkParent["at"];
  /** Order time at that commit, milliseconds. */
  readonly tsMs: number;
}

/** The network in its next epoch. Error codes: GENESIS_*, and the algorithm's. */
export function successorOf(
  network: Network,
  { configuration, at, tsMs }: Succession,
): Result<Network> {
  assert(configuration.epoch === network.epoch + 1, "epochs follow one another");
  const { genesis, group, algorithms } = network;
  const configured = checkedConfiguration(configuration, algorithms);
  if (!configured.ok) return configured;
  const { faults } = configuration;
  assert(2 * quorumOf(faults) > faults.n + faults.f, "two quorums share a correct writer");
  const parent = { network, at };
  const fields = { genesis, group, startMs: tsMs, algorithms, configuration, parent };
  return ok(buildNetwork(fields, configured.value));
}

/** Builds the network of a checked configuration: of a genesis, of a later epoch, or of a group after a split. */
export function buildNetwork(
  fields: Pick<
    Network,
    "genesis" | "group" | "startMs" | "parent" | "algorithms" | "configuration"
  >,
  configured: Configured,
): Network {
  const { group, startMs, parent, configuration } = fields;
  const { epoch, faults } = configuration;
  assert(configuration.members.length === faults.n, "the fault budget is for this committee");
  assert(
    configured.algorithm.name === configuration.consensus.algorithm,
    "the committee runs the algorithm that it names",
  );
  assert(epoch === 0 || parent !== undefined, "a later epoch continues another one");
  assert(
    parent === undefined || (epoch === 0) === (parent.network.group !== group),
    "a new group begins with epoch 0, and no other epoch does",
  );
  const addresses = parent?.network.addresses;
  const writers = writersOf(configuration, addresses);
  const digest = epoch === 0 ? undefined : configurationDigest(configuration);
  // The root covers the whole history, and the leaf of an ordinary hop.
  const opening =
    digest &&
    parent &&
    taggedDigest("opening", encode([parent.at.root, digest, parent.at.refounded?.document ?? ""]));
  const names = new Set(writers.map(({ name }) => name));
  assert(names.size === writers.length, "a name in a note stands for one cosigner");
  return {
    genesis: fields.genesis,
    group,
    epoch,
    configuration,
    configurationDigest: digest,
    opening,
    addresses,
    algorithms: fields.algorithms,
    startMs,
    faults,
    consensus: configured.protocolOf({
      group,
      epoch,
      startMs,
      opening,
      keys: writers.map(({ blockKey }) => blockKey),
      batchesBefore: parent?.at.commit.index ?? 0,
    }),
    writers,
    quorum: quorumOf(faults),
    // All epochs continue one log, so they share its origin.
    origin: `smalti/${group.slice(0, 16)}/0`,
    cosigners: writers.map((writer) => ({
      name: cosignerName(group, writer.name),
      key: writer.cosignKey,
    })),
    ...(parent === undefined ? {} : { parent }),
  };
}

function cosignerName(group: Digest, writer: string): string {
  return `smalti/${group.slice(0, 16)}/${writer}`;
}

function genesisFault(genesis: Genesis): string | undefined {
  const { name, protocol = protocolVersions.oldest } = genesis;
  if (!Number.isInteger(protocol) || protocol < 1 || protocol > protocolVersions.max)
    return `a protocol version is a number from 1 to ${protocolVersions.max}`;
  const publishers = withProtocolEntry(genesis);
  if ((withoutProtocolEntry(publishers).protocol ?? protocolVersions.oldest) !== protocol)
    return "an entry of the publishers names another protocol version";
  if (!publishers.every(({ key }) => isSoundKey(key)))
    return "a key is of small order and proves nothing";
  if (new Set(publishers.map((publisher) => publisher.key)).size !== publishers.length)
    return "publishers must have distinct keys";
  if (publishers.length > limits.publishersMax) return "too many publishers";
  const isTooLong = publishers.some(
    ({ name: publisherName, trees }) =>
      publisherName.length > limits.treeNameBytesMax ||
      trees.length > limits.grantsMax ||
      trees.some((pattern) => pattern.length > limits.grantBytesMax),
  );
  // The replicated state holds them: one that its decoder refuses would stop every host at its next start.
  if (isTooLong) return "a publisher's name, its list of trees or a tree pattern is too long";
  return name.length > 0 && name.length <= 64
    ? undefined
    : "the network's name must have 1 to 64 characters";
}

function genesisBytes(genesis: Genesis, { identity }: Configured): Uint8Array {
  const { writers, administrators, threshold, epochMs } = genesis;
  // In a genesis from before epochs, addresses are hints and not part of the identity.
  const hasEpochs = threshold !== undefined || epochMs !== undefined;
  return encode([
    genesis.name,
    genesis.timeMs,
    ...identity,
    writers.map((writer) => [
      writer.name,
      fromHex(writer.nodeKey),
      fromHex(writer.blockKey),
      fromHex(writer.cosignKey),
      // The next epoch's configuration contains them, so all hosts must agree on them.
      ...(hasEpochs ? [writer.address, writer.http] : []),
    ]),
    administrators.map(fromHex),
    withProtocolEntry(genesis).map(({ key, name, trees, perHour }) => [
      fromHex(key),
      name,
      trees,
      ...(perHour === undefined ? [] : [perHour]),
    ]),
    // An absent value has no field. This preserves the identity of older networks.
    ...(hasEpochs ? [threshold ?? 1] : []),
    ...(epochMs === undefined ? [] : [epochMs]),
    ...(genesis.embargoes === true ? ["embargoes"] : []),
    ...(genesis.jointKeys === true ? ["joint-keys"] : []),
  ]);
}
