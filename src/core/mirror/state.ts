import {
  type Author,
  assert,
  type Digest,
  fromHex,
  Height,
  hasRule,
  limits,
  type PublicKey,
  protocolVersions,
  Author as toAuthor,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  publicKey,
  read,
  require,
  type Shape,
  type Value,
} from "../codec/index.ts";
import {
  emptyMembership,
  type Membership,
  membershipShape,
  membershipValue,
  releaseShape,
} from "../committee/index.ts";
import { emptyFrontier, type Frontier } from "../crypto/index.ts";
import { matrixOf, type OpinionMatrix, statementShape, statementValue } from "../opinion/index.ts";
import { type Embargo, embargoShape, embargoValue } from "./embargo/embargo-state.ts";
import { type Stages, stageShape, stageValue } from "./staging/stage.ts";
import {
  type OpenSigning,
  openSigningShape,
  openSigningValue,
  type ThresholdKey,
  thresholdKeyShape,
  thresholdKeyValue,
} from "./threshold/key-state.ts";
import { type ShareKeys, shareKeysShape, shareKeysValue } from "./threshold/share-keys-codec.ts";
import { type Policy, policyStateShape, policyValue } from "./update/policy.ts";

/** An accepted update that has no outcome yet. */
export interface PendingUpdate {
  readonly id: Digest;
  readonly publisher: PublicKey;
  readonly wire: Uint8Array;
  /** Order time of its acceptance or, from protocol version 4 on, of the approval that completed it. */
  readonly acceptedMs: number;
  /** The writers that have voted that they store its content. */
  readonly heldBy: ReadonlySet<Author>;
  /** The publishers that signed it, starting with its own publisher. */
  readonly approvedBy: ReadonlySet<PublicKey>;
  /** Absent unless a signing rule has held the update back. */
  readonly signatureWait?: SignatureWait | undefined;
  /** What availability votes must name instead of `id`, once earlier votes were voided. */
  readonly voteId?: Digest;
  /** The height of the first notice since the writers began to vote, about any content. */
  readonly noticedSince?: number;
  /** Set on acceptance from protocol version 5 on, until execution reads the change list. */
  readonly isListUnread?: true;
}

/** What an availability vote for an update must name. */
export function voteIdOf({ id, voteId }: Pick<PendingUpdate, "id" | "voteId">): Digest {
  return voteId ?? id;
}

/** How long a pending update waits for a threshold key to sign its files. */
export type SignatureWait =
  | { readonly kind: "indefinite" }
  /** After this order time, in milliseconds, the update is published unsigned. */
  | { readonly kind: "deadline"; readonly untilMs: number }
  /** The deadline has passed, or no rule applies any more. The update never waits again. */
  | { readonly kind: "ended" };

/** A wait is encoded as its deadline, or as one of these numbers, which are below every deadline. */
const signatureWaitCodes = { indefinite: 0, ended: 1 } as const;

function signatureWaitValue(wait: SignatureWait): number {
  return wait.kind === "deadline" ? wait.untilMs : signatureWaitCodes[wait.kind];
}

const signatureWaitShape: Shape<SignatureWait> = (value, what) => {
  const number = natural()(value, what);
  if (number === signatureWaitCodes.indefinite) return { kind: "indefinite" };
  if (number === signatureWaitCodes.ended) return { kind: "ended" };
  return { kind: "deadline", untilMs: number };
};

/** The replicated state between two commits: small, immutable, the same at every correct host. */
export interface MirrorState {
  /**
   * Protocol version of the epoch. It is not in the configuration, because released clients cannot read a new field
   * there.
   */
  readonly protocol: number;
  /** The first release that supports that version, as the upgrade named it; "" if there was no upgrade. */
  readonly protocolRelease: string;
  /** The changes that one publisher can make in a commit, and thus in one change list. */
  readonly commitChanges: number;
  /** The largest such budget that the network has had. No list in its history has more changes. */
  readonly largestBudget: number;
  readonly height: Height;
  readonly trees: Digest | undefined;
  readonly policy: Policy;
  /** The last executed commit. */
  readonly commit: { readonly index: number; readonly digest: Digest };
  readonly tsMs: number;
  /** Application messages ordered so far. */
  readonly messages: number;
  /** The number of client records accepted so far. */
  readonly appends: number;
  /** Clients that were last served before this order time may have been evicted, POSIX milliseconds. */
  readonly forgottenMs: number;
  readonly log: Frontier;
  /**
   * The newest ordered opinion of each writer on each other one. Bound: one statement per pair of writers; a newer one
   * replaces it.
   */
  readonly opinions: OpinionMatrix;
  /** Convicted writers that were not pardoned. Bound: the writers; a pardon removes one. */
  readonly convicted: ReadonlySet<Author>;
  /**
   * How many proofs against readers each writer has reported. The count selects the slot of its next proof. Bound: one
   * entry per writer.
   */
  readonly readerProofs: ReadonlyMap<Author, number>;
  /**
   * Other groups with the same history. Records that publishers signed for them are accepted too. Bound: `originsMax`
   * (64) groups; further ones are ignored.
   */
  readonly origins: ReadonlySet<Digest>;
  /**
   * In the order of acceptance. Bound: `pendingUpdatesMax`, `pendingPerPublisherMax` per publisher; removed when
   * finished, or after `pendingUpdateMs` or `pendingApprovalMs`.
   */
  readonly pending: ReadonlyMap<Digest, PendingUpdate>;
  /** Order time of the last checkpoint that was due. */
  readonly checkpointMs: number;
  /** Quota usage: the updates accepted from each publisher in one hour of order time. `hour` counts from 1970. */
  readonly quotaUsage: { readonly hour: number; readonly updates: ReadonlyMap<PublicKey, number> };
  /** The preparations for the next epoch. */
  readonly membership: Membership;
  /** Keyed by the id of the update that created each, in order of creation. */
  readonly embargoes: ReadonlyMap<Digest, Embargo>;
  /** Keyed by name. */
  readonly thresholdKeys: ReadonlyMap<string, ThresholdKey>;
  /** Signing requests for threshold keys, in order of creation. */
  readonly signings: ReadonlyMap<Digest, OpenSigning>;
  /** The keys to which shares are encrypted, by the block key of their writer. */
  readonly shareKeys: ReadonlyMap<PublicKey, ShareKeys>;
  /** Bound: `stagesMax`, `stagesPerPublisherMax` per publisher; removed by their switch, or after `stageIdleMs`. */
  readonly stages: Stages;
}

/** The maximum number of other groups that can be admitted. A split adds at most one. */
export const originsMax = 64;

/** Length of the period of a publisher's quota, milliseconds. */
export const hourMs = 3_600_000;

/** The hour that a time belongs to, counted from 1970: the period of a publisher's quota. */
export function hourOf(tsMs: number): number {
  return Math.floor(tsMs / hourMs);
}

export interface MirrorGenesis {
  readonly policy: Policy;
  readonly commit: Digest;
  readonly timeMs: number;
  /** `undefined` means version 1. */
  readonly protocol?: number | undefined;
}

/** The replicated state before the first batch. */
export function genesisState({ policy, commit, timeMs, protocol }: MirrorGenesis): MirrorState {
  const rules = { protocol: protocol ?? protocolVersions.oldest };
  const budget = hasRule("commitBudget", rules) ? limits.commitChanges : limits.changesMax;
  return {
    ...rules,
    protocolRelease: "",
    commitChanges: budget,
    largestBudget: budget,
    height: Height(0),
    trees: undefined,
    policy,
    commit: { index: 0, digest: commit },
    tsMs: timeMs,
    messages: 0,
    appends: 0,
    forgottenMs: 0,
    log: emptyFrontier,
    opinions: new Map(),
    convicted: new Set(),
    readerProofs: new Map(),
    origins: new Set(),
    pending: new Map(),
    checkpointMs: 0,
    quotaUsage: { hour: 0, updates: new Map() },
    membership: emptyMembership,
    embargoes: new Map(),
    thresholdKeys: new Map(),
    signings: new Map(),
    shareKeys: new Map(),
    stages: new Map(),
  };
}

/**
 * Caches encoded policies. With thousands of publishers the policy is most of the state, and it rarely changes. Bound:
 * weak, so an entry is collected with its policy.
 */
const policies = new WeakMap<Policy, Uint8Array>();

function encodedPolicy(policy: Policy): Uint8Array {
  const cached = policies.get(policy);
  if (cached !== undefined) return cached;
  assert(
    policy.publishers.length <= limits.publishersMax,
    "the decoder accepts this many publishers",
  );
  const encoded = encode(policyValue(policy));
  policies.set(policy, encoded);
  return encoded;
}

/** Reads a policy, which the state holds as the bytes of its own encoding. */
const policyShape: Shape<Policy> = (value, what) => {
  const encoded = bytes(policyBytesMax)(value, what);
  const policy = read(encoded, policyStateShape, what, policyItemsMax);
  require(policy.ok, policy.ok ? what : policy.error.detail);
  policies.set(policy.value, encoded);
  return policy.value;
};

/** Texts are bounded in UTF-16 units, each of which takes up to three bytes. */
const bytesPerUnit = 3;
const policyBytesMax =
  limits.publishersMax * (bytesPerUnit * limits.treeNameBytesMax + 64) +
  limits.grantsTotalMax * (bytesPerUnit * limits.grantBytesMax + 8) +
  limits.approversTotalMax * 40 +
  1_000_000;
const policyItemsMax =
  limits.publishersMax * 12 + limits.grantsTotalMax + limits.approversTotalMax + 10_000;

/** Checks the decoder's bounds before encoding: a state that it refuses would stop every host at its next start. */
function assertReadable(state: MirrorState): void {
  const { convicted, readerProofs, pending, quotaUsage, origins, opinions } = state;
  assert(convicted.size <= limits.committeeWritersMax, "only writers are in `convicted`");
  assert(readerProofs.size <= limits.committeeWritersMax, "only writers report readers");
  assert(
    pending.size <= limits.pendingUpdatesMax + limits.embargoesMax,
    "pending updates keep within their bound",
  );
  assert(quotaUsage.updates.size <= limits.publishersMax, "quotas count known publishers");
  assert(origins.size <= originsMax, "a split admits one other group");
  assert(opinions.size <= limits.committeeWritersMax ** 2, "a pair of writers has one opinion");
}

/** The bytes of the replicated state. */
export function encodeState(state: MirrorState): Uint8Array {
  assertReadable(state);
  const pending: Value[] = [];
  for (const update of state.pending.values()) {
    const { id, publisher, wire, acceptedMs, heldBy, approvedBy, signatureWait } = update;
    assert(wire.length <= limits.messageBytesMax, "the decoder accepts an update of this length");
    assert(heldBy.size <= limits.committeeWritersMax, "each writer holds an update once");
    assert(approvedBy.values().next().value === publisher, "an update's publisher signs it first");
    assert(approvedBy.size <= limits.approversMax + 1, "signatures keep within their bound");
    const holders = [...heldBy].sort((a, b) => a - b);
    const others = [...approvedBy].slice(1).map(fromHex);
    const more = withoutEmptyEnd([
      others,
      signatureWait === undefined ? null : signatureWaitValue(signatureWait),
      update.voteId === undefined ? null : fromHex(update.voteId),
      update.noticedSince ?? null,
      update.isListUnread ? 1 : null,
    ]);
    pending.push([fromHex(id), fromHex(publisher), wire, acceptedMs, holders, ...more]);
  }
  return encode([
    state.height,
    state.trees === undefined ? null : fromHex(state.trees),
    encodedPolicy(state.policy),
    [state.commit.index, fromHex(state.commit.digest)],
    state.tsMs,
    [state.messages, state.appends, ...(state.forgottenMs > 0 ? [state.forgottenMs] : [])],
    [state.log.size, state.log.hashes],
    [...state.opinions.values()].map(statementValue),
    [...state.convicted].sort((a, b) => a - b),
    [...state.readerProofs].sort(([a], [b]) => a - b),
    [...state.origins].map(fromHex),
    pending,
    state.checkpointMs,
    [
      state.quotaUsage.hour,
      [...state.quotaUsage.updates].map(([key, count]) => [fromHex(key), count]),
    ],
    ...optionalFields(state),
  ]);
}

/** The fields that later releases added. */
function optionalFields(state: MirrorState): readonly Value[] {
  const { membership, embargoes, thresholdKeys, signings, protocol, protocolRelease } = state;
  const { commitChanges, largestBudget } = state;
  const budget = commitChanges === limits.changesMax ? [] : [commitChanges, largestBudget];
  return withoutEmptyEnd([
    membership === emptyMembership ? null : membershipValue(membership),
    [...embargoes].map(([id, embargo]) => embargoValue(id, embargo)),
    [...thresholdKeys].map(thresholdKeyValue),
    [...signings].map(openSigningValue),
    protocol === protocolVersions.oldest ? null : [protocol, protocolRelease, ...budget],
    [...state.shareKeys.values()].map(shareKeysValue),
    [...state.stages].map(stageValue),
  ]);
}

/** Omits trailing empty fields, so that a record without them keeps its encoding. */
function withoutEmptyEnd(values: Value[]): readonly Value[] {
  const isEmpty = (value: Value | undefined): boolean =>
    value === null || (Array.isArray(value) && value.length === 0);
  while (values.length > 0 && isEmpty(values.at(-1))) values.pop();
  return values;
}

const pendingShape: Shape<PendingUpdate> = (value, what) => {
  const [id, publisherBytes, wire, acceptedMs, heldBy, ...later] = fields(5, 5)(value, what);
  const [others = [], wait = null, voteId = null, noticedSince = null, unread] = later;
  const publisher = publicKey(publisherBytes, `${what}.publisher`);
  return {
    id: digest(id, `${what}.id`),
    publisher,
    wire: bytes(65536)(wire, `${what}.wire`),
    acceptedMs: natural()(acceptedMs, `${what}.acceptedMs`),
    heldBy: new Set(list(natural(65535), 64)(heldBy, `${what}.heldBy`).map(toAuthor)),
    approvedBy: new Set([
      publisher,
      ...list(publicKey, limits.approversMax)(others, `${what}.approvedBy`),
    ]),
    ...(wait !== null && { signatureWait: signatureWaitShape(wait, what) }),
    ...(voteId !== null && { voteId: digest(voteId, `${what}.voteId`) }),
    ...(unread === 1 && { isListUnread: true }),
    ...(noticedSince !== null && { noticedSince: natural()(noticedSince, `${what}.noticedSince`) }),
  };
};

const readerProofsShape: Shape<readonly [Author, number]> = (value, what) => {
  const [author, count] = fields(2)(value, what);
  return [toAuthor(natural(65535)(author, `${what}.author`)), natural()(count, `${what}.count`)];
};

const stateShape: Shape<MirrorState> = (value, what) => {
  const [height, trees, policy, commit, tsMs, messages, log, ...more] = fields(13, 8)(value, what);
  const [opinions, convicted, readerProofs, origins, pending, checkpointMs, quotaUsage, ...later] =
    more;
  const [
    membership = null,
    embargoes = [],
    thresholdKeys = [],
    signings = [],
    protocol,
    keys = [],
    stages = [],
  ] = later;
  const [messageCount, appends, forgottenMs = 0] = fields(2, 1)(messages, `${what}.messages`);
  const [index, hash] = fields(2)(commit, `${what}.commit`);
  const [size, hashes] = fields(2)(log, `${what}.log`);
  return {
    ...protocolShape(protocol, `${what}.protocol`),
    height: Height(natural()(height, `${what}.height`)),
    trees: optional(digest)(trees, `${what}.trees`) ?? undefined,
    policy: policyShape(policy, `${what}.policy`),
    commit: { index: natural()(index, `${what}.index`), digest: digest(hash, `${what}.digest`) },
    tsMs: natural()(tsMs, `${what}.tsMs`),
    messages: natural()(messageCount, `${what}.messages`),
    appends: natural()(appends, `${what}.appends`),
    forgottenMs: natural()(forgottenMs, `${what}.forgottenMs`),
    log: {
      size: natural()(size, `${what}.size`),
      hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
    },
    opinions: matrixOf(
      list(statementShape, limits.committeeWritersMax ** 2)(opinions, `${what}.opinions`),
    ),
    convicted: new Set(
      list(natural(65535), 64)(convicted, `${what}.convicted`).map((author) => toAuthor(author)),
    ),
    readerProofs: new Map(
      list(readerProofsShape, limits.committeeWritersMax)(readerProofs, `${what}.readerProofs`),
    ),
    origins: new Set(list(digest, originsMax)(origins, `${what}.origins`)),
    pending: new Map(
      list(pendingShape, 65536)(pending, `${what}.pending`).map((update) => [update.id, update]),
    ),
    checkpointMs: natural()(checkpointMs, `${what}.checkpointMs`),
    quotaUsage:
      quotaUsage === undefined
        ? { hour: 0, updates: new Map() }
        : quotaUsageShape(quotaUsage, `${what}.quotaUsage`),
    membership:
      membership === null ? emptyMembership : membershipShape(membership, `${what}.membership`),
    embargoes: new Map(list(embargoShape, limits.embargoesMax)(embargoes, `${what}.embargoes`)),
    thresholdKeys: new Map(
      list(thresholdKeyShape, limits.thresholdKeysMax)(thresholdKeys, `${what}.thresholdKeys`),
    ),
    signings: new Map(list(openSigningShape, limits.signingsMax)(signings, `${what}.signings`)),
    shareKeys: shareKeysByWriter(keys, `${what}.shareKeys`),
    stages: new Map(list(stageShape, limits.stagesMax)(stages, `${what}.stages`)),
  };
};

const protocolShape: Shape<
  Pick<MirrorState, "protocol" | "protocolRelease" | "commitChanges" | "largestBudget">
> = (value, what) => {
  const [version, release, budget = limits.changesMax, largest = budget] = fields(2, 2)(
    value ?? [protocolVersions.oldest, ""],
    what,
  );
  return {
    protocol: natural(protocolVersions.max)(version, `${what}.version`),
    protocolRelease: releaseShape(release, `${what}.release`),
    commitChanges: natural(limits.changesMax)(budget, `${what}.commitChanges`),
    largestBudget: natural(limits.changesMax)(largest, `${what}.largestBudget`),
  };
};

const shareKeysByWriter: Shape<MirrorState["shareKeys"]> = (value, what) => {
  const announced = list(shareKeysShape, limits.committeeWritersMax)(value, what);
  return new Map(announced.map((keys) => [keys.blockKey, keys]));
};

const quotaUsageShape: Shape<MirrorState["quotaUsage"]> = (value, what) => {
  const [hour, updates] = fields(2)(value, what);
  const countShape: Shape<readonly [PublicKey, number]> = (item, name) => {
    const [key, count] = fields(2)(item, name);
    return [publicKey(key, `${name}.key`), natural()(count, `${name}.count`)];
  };
  return {
    hour: natural()(hour, `${what}.hour`),
    updates: new Map(list(countShape, limits.publishersMax)(updates, `${what}.updates`)),
  };
};

/**
 * The number of items in the largest state that the limits allow, with a margin. It is never used for untrusted bytes.
 */
const stateItemsMax =
  limits.pendingUpdatesMax * (11 + limits.committeeWritersMax) +
  limits.committeeWritersMax ** 2 * 64 +
  limits.publishersMax * 4 +
  100_000;

/** Reads the replicated state. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeState(encoded: Uint8Array): ReturnType<typeof read<MirrorState>> {
  return read(encoded, stateShape, "mirror state", stateItemsMax);
}
