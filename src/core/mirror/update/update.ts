import {
  assert,
  type Digest,
  fail,
  fromHex,
  isDigest,
  limits,
  ok,
  type PublicKey,
  type Result,
  toHex,
} from "../../base/index.ts";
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
  type Shape,
  text,
} from "../../codec/index.ts";
import { type Signer, signingBytes, type Verifier } from "../../crypto/index.ts";
import { readSigned, readUnverified, type Signed, signBody } from "./signed.ts";

/** Kinds of ordered messages, as segments name them. */
export const messageKinds = {
  /** Opaque bytes of the totally ordered broadcast. */
  application: 0,
  /** A publisher's {@link UpdateRecord}. */
  update: 1,
  /** An availability vote: the block's author stores every byte of some updates. */
  held: 2,
  /** An administrator's {@link PolicyRecord}. */
  policy: 3,
  /** A signed opinion of the block's author on another writer. */
  opinion: 4,
  /** Proof of misbehaviour, of a writer or of a reader. */
  evidence: 5,
  /** An administrator's {@link PardonRecord}. */
  pardon: 6,
  /** Admits a group with the same history. Records that publishers signed for it are accepted from now on. */
  origin: 7,
  /** A client's {@link AppendRecord}: messages of the broadcast that are ordered exactly once. */
  append: 8,
  /** A change that only administrators may make, with some of their signatures: see {@link SignedChange}. */
  change: 9,
  /** Keys of the block's author for the next epoch. */
  freshKeys: 10,
  /** A host that will join the writers has all data that it needs. */
  ready: 11,
  /** The block's author has erased its keys of the last epoch. */
  erased: 12,
  /** Only advances order time, so that an epoch whose time is up can end. */
  timeUp: 13,
  /** The block's author has all data of earlier epochs. Names the snapshot of the state with which this one began. */
  transferred: 14,
  /** A second publisher's signature on an update that needs several: see {@link Approval}. */
  approval: 15,
  /** A writer reveals or reshares its share of an embargo key: see {@link ShareMessage}. */
  share: 16,
  /** A DKG, resharing or signing message for a threshold key: see {@link ThresholdMessage}. */
  joint: 17,
  /** The keys to which shares for a writer are encrypted: see {@link ShareKeys}. From protocol version 2 on. */
  shareKeys: 18,
  /** A {@link TakedownRecord} with its approvals. From protocol version 4 on. */
  takedown: 19,
} as const;

const kindNumbers = Object.values(messageKinds);
assert(new Set(kindNumbers).size === kindNumbers.length, "no two kinds share a number");
assert(Math.max(...kindNumbers) <= 255, "a segment has one byte for its kind");

/** Names a change list by digest and length. */
export interface ChangesRef {
  readonly digest: Digest;
  readonly bytes: number;
}

/** A publisher's signed announcement of one change list. The list itself never travels in blocks. */
export interface UpdateRecord {
  readonly group: Digest;
  readonly publisher: PublicKey;
  readonly tree: string;
  readonly changes: ChangesRef;
  /** 16 random bytes, hexadecimal. They make updates with equal change lists distinct. */
  readonly nonce: string;
  /** Where the content comes from, if writers must check it there before they vote `held`. */
  readonly source?: UpdateSource;
  /** Encoded `EmbargoTerms`, if the update creates or reschedules an embargo. */
  readonly embargo?: Uint8Array;
}

/** An external archive that a tree follows. Execution only counts `held` messages; hosts know the kinds of sources. */
export interface UpdateSource {
  readonly kind: string;
  readonly url: string;
  /** Number of writers that must have seen the same content. Fewer than a quorum are never enough. */
  readonly observers: number;
}

const sourceShape: Shape<UpdateSource> = (value, what) => {
  const [kind, url, observers] = fields(3)(value, what);
  return {
    kind: text(limits.sourceKindBytesMax)(kind, `${what}.kind`),
    url: text(limits.sourceUrlBytesMax)(url, `${what}.url`),
    observers: natural(limits.committeeWritersMax)(observers, `${what}.observers`),
  };
};

/** An update with its publisher's signature. */
export type SignedUpdate = Signed<UpdateRecord>;

const updateShape: Shape<UpdateRecord> = (value, what) => {
  const [group, publisher, tree, changes, length, nonce, from, embargo] = fields(7, 1)(value, what);
  const source = optional(sourceShape)(from, `${what}.source`);
  return {
    group: digest(group, `${what}.group`),
    publisher: publicKey(publisher, `${what}.publisher`),
    tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
    changes: {
      digest: digest(changes, `${what}.changes`),
      bytes: natural(limits.changeListBytesMax)(length, `${what}.bytes`),
    },
    nonce: toHex(exactBytes(16)(nonce, `${what}.nonce`)),
    ...(source ? { source } : {}),
    ...(embargo === undefined
      ? {}
      : { embargo: bytes(limits.messageBytesMax / 2)(embargo, `${what}.embargo`) }),
  };
};

/** The bytes of a record, without its signature. */
export function updateBody(record: UpdateRecord): Uint8Array {
  const { source, embargo } = record;
  assert(record.nonce.length === 32, "the nonce of an update has 16 bytes");
  return encode([
    fromHex(record.group),
    fromHex(record.publisher),
    record.tree,
    fromHex(record.changes.digest),
    record.changes.bytes,
    fromHex(record.nonce),
    source === undefined ? null : [source.kind, source.url, source.observers],
    ...(embargo === undefined ? [] : [embargo]),
  ]);
}

/** Signs an update with a publisher's key. */
export function signUpdate(record: UpdateRecord, signer: Signer): SignedUpdate {
  return signBody("update", { record, body: updateBody(record), signer });
}

/**
 * Reads and verifies an update. `groups` are the groups whose records count; `undefined` if execution has accepted the
 * record before. Error codes: MALFORMED_*, NOT_CANONICAL, WRONG_GROUP, BAD_SIGNATURE.
 */
export function readUpdate(
  wire: Uint8Array,
  groups: ReadonlySet<Digest> | undefined,
  verifier: Verifier,
): Result<SignedUpdate> {
  return readSigned(wire, {
    kind: "update",
    shape: updateShape,
    groups,
    verifier,
    signerKey: (record) => record.publisher,
  });
}

/**
 * The source kind of a signature update, which a threshold key publishes. Its URL is the id of the update that it
 * signs.
 */
export const signedSource = "signs";

/** For a signature update, returns the id of the update whose files it signs. */
export function signedUpdateId({ source }: Pick<UpdateRecord, "source">): Digest | undefined {
  return source?.kind === signedSource && isDigest(source.url) ? source.url : undefined;
}

/** Decodes an accepted update. Its signature was verified on acceptance. */
export function updateOf(wire: Uint8Array): UpdateRecord | undefined {
  const record = readUnverified(wire, "update", updateShape);
  return record.ok ? record.value : undefined;
}

/** Grants or revokes a publisher's right to write trees. */
export interface PolicyRecord {
  readonly group: Digest;
  readonly administrator: PublicKey;
  /** The policy version that this record replaces. A stale one is refused, so records cannot be replayed. */
  readonly version: number;
  readonly publisher: PublicKey;
  readonly name: string;
  /** Names of trees, or prefixes that end in `*`. An empty list revokes all rights. */
  readonly trees: readonly string[];
  /** Updates of the publisher that are accepted in an hour; `undefined` for `limits.updatesPerHour`. */
  readonly perHour?: number | undefined;
  /** 16 random bytes, so that no earlier record has the same id and receipt. Needs protocol version 5. */
  readonly nonce?: Uint8Array | undefined;
}

export type SignedPolicy = Signed<PolicyRecord>;

const policyShape: Shape<PolicyRecord> = (value, what) => {
  const [group, administrator, version, publisher, name, trees, limit, nonce] = fields(6, 2)(
    value,
    what,
  );
  const perHour = nonce !== undefined && limit === null ? undefined : limit;
  return {
    group: digest(group, `${what}.group`),
    administrator: publicKey(administrator, `${what}.administrator`),
    version: natural()(version, `${what}.version`),
    publisher: publicKey(publisher, `${what}.publisher`),
    name: text(limits.treeNameBytesMax)(name, `${what}.name`),
    trees: list(text(limits.grantBytesMax), limits.grantsMax)(trees, `${what}.trees`),
    ...(perHour === undefined ? {} : { perHour: natural()(perHour, `${what}.perHour`) }),
    ...(nonce === undefined ? {} : { nonce: exactBytes(16)(nonce, `${what}.nonce`) }),
  };
};

/** Signs a policy change with an administrator's key. */
export function signPolicy(record: PolicyRecord, signer: Signer): SignedPolicy {
  const { perHour, nonce } = record;
  const limit = perHour === undefined ? [] : [perHour];
  const body = encode([
    fromHex(record.group),
    fromHex(record.administrator),
    record.version,
    fromHex(record.publisher),
    record.name,
    record.trees,
    ...(nonce === undefined ? limit : [perHour ?? null, nonce]),
  ]);
  return signBody("policy-change", { record, body, signer });
}

/** Reads and verifies a policy change. Error codes: MALFORMED_*, NOT_CANONICAL, WRONG_GROUP, BAD_SIGNATURE. */
export function readPolicy(
  wire: Uint8Array,
  group: Digest,
  verifier: Verifier,
): Result<SignedPolicy> {
  return readSigned(wire, {
    kind: "policy-change",
    shape: policyShape,
    groups: new Set([group]),
    verifier,
    signerKey: (record) => record.administrator,
  });
}

/** Lets a convicted host take part again. The proofs against it remain, but no longer count. */
export interface PardonRecord {
  readonly group: Digest;
  readonly administrator: PublicKey;
  readonly culprit: PublicKey;
  /** The last proof against the host, so that a pardon cannot be saved for later offences. */
  readonly evidence: Digest;
  readonly reason: string;
}

export type SignedPardon = Signed<PardonRecord>;

const pardonShape: Shape<PardonRecord> = (value, what) => {
  const [group, administrator, culprit, evidence, reason] = fields(5)(value, what);
  return {
    group: digest(group, `${what}.group`),
    administrator: publicKey(administrator, `${what}.administrator`),
    culprit: publicKey(culprit, `${what}.culprit`),
    evidence: digest(evidence, `${what}.evidence`),
    reason: text(limits.reasonBytesMax)(reason, `${what}.reason`),
  };
};

/** Signs a pardon with an administrator's key. */
export function signPardon(record: PardonRecord, signer: Signer): SignedPardon {
  const { group, administrator, culprit, evidence, reason } = record;
  const body = encode([...[group, administrator, culprit, evidence].map(fromHex), reason]);
  return signBody("pardon", { record, body, signer });
}

/** Reads and verifies a pardon. Error codes: MALFORMED_*, NOT_CANONICAL, WRONG_GROUP, BAD_SIGNATURE. */
export function readPardon(
  wire: Uint8Array,
  group: Digest,
  verifier: Verifier,
): Result<SignedPardon> {
  return readSigned(wire, {
    kind: "pardon",
    shape: pardonShape,
    groups: new Set([group]),
    verifier,
    signerKey: (record) => record.administrator,
  });
}

/** The maximum number of updates in one availability vote. */
const heldMax = 1024;
assert(heldMax * 34 + 8 <= limits.messageBytesMax, "the longest vote fits into a message");

const heldShape: Shape<readonly Digest[]> = list(digest, heldMax);

/** Encodes a writer's availability vote: it stores every byte of these updates. */
export function encodeHeld(ids: readonly Digest[]): Uint8Array {
  assert(ids.length > 0 && ids.length <= heldMax, "a message names 1 to 1024 updates");
  return encode(ids.map(fromHex));
}

/** Reads {@link encodeHeld}. Error codes: MALFORMED_*. */
export function readHeld(wire: Uint8Array): Result<readonly Digest[]> {
  return read(wire, heldShape, "held");
}

/** A publisher's signature on another publisher's update. */
export interface Approval {
  readonly update: Digest;
  readonly approver: PublicKey;
}

/** Signs the update of another publisher. */
export function signApproval(update: Digest, signer: Signer): Uint8Array {
  const signature = signer.sign(signingBytes("approval", update));
  assert(signature.length === 64, "an Ed25519 signature has 64 bytes");
  return encode([fromHex(update), fromHex(signer.publicKey), signature]);
}

/**
 * Reads and verifies an approval by any key. The caller checks the key against the policy. Error codes: MALFORMED_*,
 * BAD_SIGNATURE.
 */
export function readApproval(wire: Uint8Array, verifier: Verifier): Result<Approval> {
  const decoded = read(
    wire,
    (value, what) => {
      const [update, approver, signature] = fields(3)(value, what);
      return {
        update: digest(update, `${what}.update`),
        by: publicKey(approver, `${what}.by`),
        signature: exactBytes(64)(signature, `${what}.signature`),
      };
    },
    "approval",
  );
  if (!decoded.ok) return decoded;
  const { update, by: approver, signature } = decoded.value;
  return verifier.verify(approver, signingBytes("approval", update), signature)
    ? ok({ update, approver })
    : fail("BAD_SIGNATURE", "the approval is not signed by its key");
}
