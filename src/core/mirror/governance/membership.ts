import {
  type Author,
  assert,
  type Digest,
  type Fault,
  fail,
  fromHex,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  publicKey,
  read,
  type Shape,
} from "../../codec/index.ts";
import {
  approve,
  areKeysUnused,
  type ChangeContext,
  type ChangeRecord,
  type CommitteeChange,
  changeApprovers,
  changeRecordShape,
  changeRecordValue,
  type EpochConfiguration,
  endsEpoch,
  type FreshKeys,
  isImmediate,
  isJoinRequestSigned,
  joinerOf,
  type Membership,
  nextEpoch,
  plan,
  type SnapshotRef,
  supportersOf,
} from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../../crypto/index.ts";

/**
 * Reconfiguration by ordered messages: changes that administrators sign, and the writers' messages about the next
 * epoch.
 */

/** A change with the signatures collected so far. */
export interface SignedChange {
  readonly id: Digest;
  readonly record: ChangeRecord;
  readonly signatures: readonly (readonly [PublicKey, Uint8Array])[];
  readonly wire: Uint8Array;
}

/** Signs a change with some administrators' keys. */
export function signChange(record: ChangeRecord, signers: readonly Signer[]): SignedChange {
  const body = encode(changeRecordValue(record));
  const id = taggedDigest("change", body);
  const message = signingBytes("change", id);
  const signatures = signers.map((signer) => [signer.publicKey, signer.sign(message)] as const);
  return { id, record, signatures, wire: changeWire(body, signatures) };
}

/** Signs a change that others proposed, given its encoded record. Error codes: MALFORMED_*, NOT_CANONICAL, WRONG_GROUP. */
export function signProposed(
  body: Uint8Array,
  { group, signers }: { readonly group: Digest; readonly signers: readonly Signer[] },
): Result<SignedChange> {
  const record = read(body, changeRecordShape, "change");
  if (!record.ok) return record;
  if (record.value.group !== group) return fail("WRONG_GROUP", "the change is for another network");
  return ok(signChange(record.value, signers));
}

/** Adds signatures to a change. Drops those that do not count: invalid or repeated ones, and those of other keys. */
export function withSignatures(
  signed: SignedChange,
  signers: readonly Signer[],
  view: Pick<EpochView, "configuration" | "verifier">,
): SignedChange {
  const all = [...signChange(signed.record, signers).signatures, ...signed.signatures];
  const byKey = new Map(
    all.filter(
      (signature) => validSigners({ ...signed, signatures: [signature] }, view).length > 0,
    ),
  );
  const signatures = [...byKey];
  const wire = changeWire(encode(changeRecordValue(signed.record)), signatures);
  return { ...signed, signatures, wire };
}

function changeWire(body: Uint8Array, signatures: SignedChange["signatures"]): Uint8Array {
  return encode([body, signatures.map(([key, signature]) => [fromHex(key), signature])]);
}

const signatureShape: Shape<readonly [PublicKey, Uint8Array]> = (value, what) => {
  const [key, signature] = fields(2)(value, what);
  return [publicKey(key, `${what}.key`), exactBytes(64)(signature, `${what}.signature`)];
};

/** Reads a change without verifying its signatures. Error codes: MALFORMED_*, NOT_CANONICAL, WRONG_GROUP. */
export function readChange(wire: Uint8Array, group: Digest): Result<SignedChange> {
  const envelope = read(
    wire,
    (value, what) => {
      const [body, signatures] = fields(2)(value, what);
      return {
        body: bytes(limits.messageBytesMax)(body, `${what}.body`),
        signatures: list(signatureShape, 2 * limits.administratorsMax)(signatures, what),
      };
    },
    "change",
  );
  if (!envelope.ok) return envelope;
  const { body, signatures } = envelope.value;
  const record = read(body, changeRecordShape, "change");
  if (!record.ok) return record;
  if (record.value.group !== group) return fail("WRONG_GROUP", "the change is for another network");
  return ok({ id: taggedDigest("change", body), record: record.value, signatures, wire });
}

/** What execution knows of the current epoch. */
export interface EpochView extends ChangeContext {
  readonly group: Digest;
  readonly verifier: Verifier;
  /** Order time at which the epoch began, milliseconds. */
  readonly startMs: number;
}

/** The distinct authorised keys that have validly signed a change. */
function validSigners(
  { id, record: { change }, signatures }: SignedChange,
  { configuration, verifier }: Pick<EpochView, "configuration" | "verifier">,
): readonly PublicKey[] {
  const authorised = new Set(changeApprovers(configuration, change).administrators);
  if (change.kind === "administrators")
    for (const key of change.administrators) authorised.add(key);
  const message = signingBytes("change", id);
  // Keys that may not sign cost no verification.
  const signers = signatures.flatMap(([key, signature]) => {
    const isSigned = authorised.delete(key) && verifier.verify(key, message, signature);
    return isSigned ? [key] : [];
  });
  assert(new Set(signers).size === signers.length, "no key signs twice");
  return signers;
}

/** The result of an ordered change. */
export type Decision =
  | { readonly kind: "waits" | "planned"; readonly membership: Membership }
  /** Enough administrators signed it, but it is impossible. */
  | { readonly kind: "refused"; readonly membership: Membership; readonly fault: Fault }
  /** It takes effect at once. */
  | { readonly kind: "done"; readonly membership: Membership; readonly change: CommitteeChange };

/**
 * Executes an ordered change. Error codes: those of `approve`; NOT_POSSESSED if a joining host lacks one of its keys;
 * NOT_SUPPORTED if too few writers support a protocol version. A fault leaves no trace in the state. So older releases,
 * which ignore every upgrade, stay in step until a quorum can continue without them.
 */
export function decide(
  membership: Membership,
  signed: SignedChange,
  view: EpochView & { readonly tsMs: number },
): Result<Decision> {
  const { id, record } = signed;
  const { change, nonce, untilMs } = record;
  const signers = validSigners(signed, view);
  const fault = signers.length > 0 ? preconditionFault(change, view) : undefined;
  if (fault !== undefined) return fault;
  const approved = approve(membership, { id, change, nonce, untilMs, signers }, view);
  if (!approved.ok) return approved;
  assert(signers.length > 0, "nothing is decided without a new signature");
  if (approved.value.kind !== "decided") return ok(approved.value);
  const { membership: after } = approved.value;
  assert(!after.proposals.has(id), "a decided change waits for no signatures");
  if (isImmediate(change)) return ok({ kind: "done", membership: after, change });
  const planned = change.kind === "end-epoch" ? after : plan(after, { id, change });
  // Without administrators, no other change could end the epoch.
  if (!endsEpoch(change) && view.configuration.administrators.length > 0)
    return ok({ kind: "planned", membership: planned });
  const next = nextEpoch(planned, view);
  if (!next.ok) return ok({ kind: "refused", membership: after, fault: next.error });
  const endingMs = after.endingMs ?? view.tsMs;
  return ok({ kind: "planned", membership: { ...planned, endingMs } });
}

const version6Changes: Partial<Record<CommitteeChange["kind"], Parameters<typeof hasRule>[0]>> = {
  budget: "commitBudget",
  "reset-time": "timeResets",
};

function preconditionFault(change: CommitteeChange, view: EpochView): Result<never> | undefined {
  if (!hasProofOfPossession(change, view))
    return fail("NOT_POSSESSED", "the joining host has not signed with all its keys");
  if (change.kind === "joint-key" && change.allowsAbsent && !hasRule("shareKeys", view))
    return fail("NOT_SUPPORTED", "this needs protocol version 2; run: smalti epoch upgrade");
  if (change.kind === "grant" && change.replaces && !hasRule("conditionalGrants", view))
    return fail("NOT_SUPPORTED", "this needs protocol version 5; run: smalti epoch upgrade");
  const rule = version6Changes[change.kind];
  if (rule !== undefined && !hasRule(rule, view))
    return fail("NOT_SUPPORTED", "this needs protocol version 6; run: smalti epoch upgrade");
  const quorum = quorumOf(view.configuration.faults);
  if (change.kind === "upgrade" && supportersOf(change, view).length < quorum)
    return fail(
      "NOT_SUPPORTED",
      "fewer than a quorum of the writers support this protocol version",
    );
  return undefined;
}

function hasProofOfPossession(change: CommitteeChange, { group, verifier }: EpochView): boolean {
  if (change.kind !== "add" && change.kind !== "replace") return true;
  return isJoinRequestSigned(group, change.join, verifier);
}

// ── the writers' messages about the next epoch ──

/** Encodes a writer's keys for an epoch. Both keys sign the message, which proves that the writer has them. */
export function encodeFreshKeys(
  owner: KeyOwner,
  keys: Readonly<Record<"block" | "cosign", Signer>>,
): Uint8Array {
  assert(owner.epoch > 0, "the genesis has the keys of the first epoch");
  const fresh = { blockKey: keys.block.publicKey, cosignKey: keys.cosign.publicKey };
  const message = signingBytes("epoch-keys", keysDigest(owner, fresh));
  return encode([
    owner.epoch,
    fromHex(fresh.blockKey),
    fromHex(fresh.cosignKey),
    keys.block.sign(message),
    keys.cosign.sign(message),
  ]);
}

interface KeyOwner {
  readonly group: Digest;
  /** The epoch in which the keys will sign. */
  readonly epoch: number;
  readonly nodeKey: PublicKey;
}

function keysDigest(
  { group, epoch, nodeKey }: KeyOwner,
  { blockKey, cosignKey }: FreshKeys,
): Digest {
  const keys = [nodeKey, blockKey, cosignKey].map(fromHex);
  return taggedDigest("epoch-keys", encode([fromHex(group), epoch, ...keys]));
}

/** Records a writer's newest keys for the next epoch. Error codes: MALFORMED_*, OTHER_EPOCH, NOT_FRESH. */
export function onFreshKeys(
  membership: Membership,
  { wire, author }: { readonly wire: Uint8Array; readonly author: Author },
  { group, configuration, verifier }: EpochView,
): Result<Membership> {
  const decoded = read(
    wire,
    (value, what) => {
      const [epoch, blockKey, cosignKey, byBlock, byCosign] = fields(5)(value, what);
      return {
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        blockKey: publicKey(blockKey, `${what}.blockKey`),
        cosignKey: publicKey(cosignKey, `${what}.cosignKey`),
        byBlock: exactBytes(64)(byBlock, `${what}.byBlock`),
        byCosign: exactBytes(64)(byCosign, `${what}.byCosign`),
      };
    },
    "keys",
  );
  if (!decoded.ok) return decoded;
  const { epoch, blockKey, cosignKey, byBlock, byCosign } = decoded.value;
  const nodeKey = configuration.members[author]?.nodeKey;
  if (nodeKey === undefined || epoch !== configuration.epoch + 1)
    return fail("OTHER_EPOCH", `keys for epoch ${epoch}`);
  const others = new Map(membership.keys);
  others.delete(nodeKey);
  const { planned } = membership;
  const isFresh = areKeysUnused(configuration, { keys: others, planned }, { blockKey, cosignKey });
  const message = signingBytes(
    "epoch-keys",
    keysDigest({ group, epoch, nodeKey }, { blockKey, cosignKey }),
  );
  const isOwn =
    verifier.verify(blockKey, message, byBlock) && verifier.verify(cosignKey, message, byCosign);
  if (!isFresh || !isOwn)
    return fail("NOT_FRESH", "the keys are in use, or have not signed the message");
  assert(others.size < configuration.members.length, "each writer announces one pair of keys");
  return ok({ ...membership, keys: others.set(nodeKey, { blockKey, cosignKey }) });
}

function readyDigest(group: Digest, epoch: number, nodeKey: PublicKey): Digest {
  return taggedDigest("ready", encode([fromHex(group), epoch, fromHex(nodeKey)]));
}

/** Encodes a joining host's statement that it has all the data of this epoch's writers. Any writer may order it. */
export function encodeReady(
  { group, epoch }: Pick<KeyOwner, "group" | "epoch">,
  node: Signer,
): Uint8Array {
  const message = signingBytes("ready", readyDigest(group, epoch, node.publicKey));
  return encode([epoch, fromHex(node.publicKey), node.sign(message)]);
}

/** Records that a host is ready. Error codes: MALFORMED_*, OTHER_EPOCH, NOT_JOINING, KNOWN_READY, BAD_SIGNATURE. */
export function onReady(
  membership: Membership,
  wire: Uint8Array,
  { group, configuration, verifier }: EpochView,
): Result<Membership> {
  const decoded = read(
    wire,
    (value, what) => {
      const [epoch, nodeKey, signature] = fields(3)(value, what);
      return {
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        nodeKey: publicKey(nodeKey, `${what}.nodeKey`),
        signature: exactBytes(64)(signature, `${what}.signature`),
      };
    },
    "ready",
  );
  if (!decoded.ok) return decoded;
  const { epoch, nodeKey, signature } = decoded.value;
  if (epoch !== configuration.epoch) return fail("OTHER_EPOCH", `ready in epoch ${epoch}`);
  if (!membership.planned.some(({ change }) => joinerOf(change)?.nodeKey === nodeKey))
    return fail("NOT_JOINING", "no planned change lets this host join");
  if (membership.ready.has(nodeKey))
    return fail("KNOWN_READY", "the host has already reported that it is ready");
  const message = signingBytes("ready", readyDigest(group, epoch, nodeKey));
  if (!verifier.verify(nodeKey, message, signature))
    return fail("BAD_SIGNATURE", "the joining host has not signed the message");
  assert(membership.ready.size < membership.planned.length, "a planned change lets one host join");
  return ok({ ...membership, ready: new Set([...membership.ready, nodeKey]) });
}

/** Encodes a message whose only purpose is to cause a batch. An epoch whose time is up needs one in order to end. */
export function encodeTimeUp(epoch: number): Uint8Array {
  return encode([epoch]);
}

/** Encodes a writer's statement that it has erased its keys of earlier epochs. */
export function encodeErased(epoch: number): Uint8Array {
  return encode([epoch]);
}

/** Records that a writer erased its old keys. Error codes: MALFORMED_*, OTHER_EPOCH, KNOWN_ERASED. */
export function onErased(
  membership: Membership,
  { wire, author }: { readonly wire: Uint8Array; readonly author: Author },
  { configuration }: Pick<EpochView, "configuration">,
): Result<Membership> {
  const epoch = read(wire, (value, what) => natural()(fields(1)(value, what)[0], what), "erased");
  if (!epoch.ok) return epoch;
  if (epoch.value !== configuration.epoch) return fail("OTHER_EPOCH", `erased in ${epoch.value}`);
  if (membership.erased.has(author))
    return fail("KNOWN_ERASED", "the writer has already reported that it erased its keys");
  assert(membership.erased.size < limits.committeeWritersMax, "each writer reports once");
  return ok({ ...membership, erased: new Set([...membership.erased, author]) });
}

/** Encodes a writer's statement that it has all data of earlier epochs, with its snapshot of the state at their end. */
export function encodeTransferred(
  epoch: number,
  { digest: name, bytes: length }: SnapshotRef,
): Uint8Array {
  return encode([epoch, fromHex(name), length]);
}

/** Records that a writer has all data of earlier epochs. Error codes: MALFORMED_*, OTHER_EPOCH, KNOWN_TRANSFERRED. */
export function onTransferred(
  membership: Membership,
  { wire, author }: { readonly wire: Uint8Array; readonly author: Author },
  { configuration }: Pick<EpochView, "configuration">,
): Result<Membership> {
  const decoded = read(
    wire,
    (value, what) => {
      const [epoch, name, length] = fields(3)(value, what);
      return {
        epoch: natural()(epoch, `${what}.epoch`),
        digest: digest(name, `${what}.digest`),
        bytes: natural(limits.snapshotListBytesMax)(length, `${what}.bytes`),
      };
    },
    "transferred",
  );
  if (!decoded.ok) return decoded;
  const { epoch, ...ref } = decoded.value;
  if (epoch !== configuration.epoch || epoch === 0)
    return fail("OTHER_EPOCH", `transferred into epoch ${epoch}`);
  if (membership.transferred.has(author))
    return fail("KNOWN_TRANSFERRED", "the writer has already reported its snapshot");
  assert(membership.transferred.size < limits.committeeWritersMax, "each writer reports once");
  return ok({ ...membership, transferred: new Map([...membership.transferred, [author, ref]]) });
}

/** Counts the writers that named the same snapshot as this writer, including itself. */
export function countSameSnapshot({ transferred }: Membership, author: Author): number {
  const own = transferred.get(author);
  assert(own !== undefined, "the writer has named its snapshot");
  return [...transferred.values()].filter(
    ({ digest: name, bytes: length }) => name === own.digest && length === own.bytes,
  ).length;
}

/** The leaf at the end of an epoch: the next epoch with its configuration, and the last commit of this one. */
export interface EpochLeaf {
  readonly kind: "epoch";
  readonly epoch: number;
  readonly configuration: Digest;
  /** The last commit of the epoch that ends. */
  readonly commit: { readonly index: number; readonly digest: Digest };
  /** Order time at which the next epoch begins, milliseconds: that of the commit, unless it is reset. */
  readonly tsMs: number;
}

export const epochLeafShape: Shape<EpochLeaf> = (value, what) => {
  const [, epoch, configuration, commit, tsMs] = fields(5)(value, what);
  const [index, hash] = fields(2)(commit, `${what}.commit`);
  return {
    kind: "epoch",
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    configuration: digest(configuration, `${what}.configuration`),
    commit: { index: natural()(index, `${what}.index`), digest: digest(hash, `${what}.digest`) },
    tsMs: natural(2 ** 48 - 1)(tsMs, `${what}.tsMs`),
  };
};

/** The node keys of some writers. */
export function nodeKeysOf(
  authors: ReadonlySet<Author>,
  { members }: Pick<EpochConfiguration, "members">,
): ReadonlySet<PublicKey> {
  return new Set([...authors].flatMap((author) => members[author]?.nodeKey ?? []));
}
