import {
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../base/index.ts";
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
  require,
  type Shape,
  text,
} from "../codec/index.ts";
import {
  addressFault,
  decodeConfiguration,
  type EpochConfiguration,
  encodeConfiguration,
  isJoinRequestSigned,
  type JoinRequest,
  joinRequestShape,
  joinRequestValue,
  type Network,
  type NetworkParent,
  successorOf,
} from "../committee/index.ts";
import {
  type CertifiedCheckpoint,
  type Signer,
  signingBytes,
  taggedDigest,
  type Verifier,
  verifyNote,
} from "../crypto/index.ts";
import type { Trust } from "./certified.ts";
import { type RefoundingBase, type VerifiedBase, verifyBase } from "./refounding-base.ts";

/**
 * Disaster recovery for an epoch whose committee is lost, so that no quorum can close the epoch. A threshold of that
 * epoch's administrators names the last certified checkpoint and the committee that continues from there. Whatever was
 * acknowledged later is lost if no survivor has it.
 */
export interface Refounding extends RefoundingBase {
  readonly group: Digest;
  /** The epoch whose committee is lost. */
  readonly epoch: number;
  readonly configuration: EpochConfiguration;
  /** Requests of the new writers, which prove that each has its keys. */
  readonly joining: readonly JoinRequest[];
  /** Time of the refounding, POSIX milliseconds. Order time continues from here. */
  readonly timeMs: number;
}

/** Version of the encoding. An ordinary hop has 1 in the same field. */
const version = 2;

function encodeBody(refounding: Refounding): Uint8Array {
  const { group, epoch, note, leafIndex, leaf, hashes, configuration, joining, timeMs } =
    refounding;
  assert(hashes.length <= 64 && leaf.length <= 256, "decoders accept the refounding");
  assert(configuration.epoch === epoch + 1, "a refounding leads to the next epoch");
  return encode([
    fromHex(group),
    epoch,
    note,
    leafIndex,
    leaf,
    hashes,
    encodeConfiguration(configuration),
    joining.map(joinRequestValue),
    timeMs,
  ]);
}

const documentDigest = (body: Uint8Array): Digest => taggedDigest("refounding", body);
const signedBytes = (body: Uint8Array): Uint8Array =>
  signingBytes("refounding", documentDigest(body));

/** Encodes a refounding with the signatures of some administrators. It is stored and served like any hop. */
export function signRefounding(refounding: Refounding, signers: readonly Signer[]): Uint8Array {
  return encodeSigned(encodeBody(refounding), signers, []);
}

/** Adds signatures to a signed refounding. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function addRefoundingSignatures(
  wire: Uint8Array,
  signers: readonly Signer[],
): Result<Uint8Array> {
  const envelope = read(wire, envelopeShape, "refounding");
  if (!envelope.ok) return envelope;
  return ok(encodeSigned(envelope.value.body, signers, envelope.value.signatures));
}

/** Returns one administrator's signature on a refounding, to be combined with those of others. */
export function refoundingSignature(wire: Uint8Array, signer: Signer): Uint8Array {
  const envelope = read(wire, envelopeShape, "refounding");
  assert(envelope.ok, "the caller made the document");
  return signer.sign(signedBytes(envelope.value.body));
}

/** Adds signatures that others made. {@link readRefounding} ignores wrong ones. */
export function withRefoundingSignatures(
  wire: Uint8Array,
  signatures: readonly Signature[],
): Uint8Array {
  const envelope = read(wire, envelopeShape, "refounding");
  assert(envelope.ok, "the caller made the document");
  return encodeSigned(envelope.value.body, [], signatures);
}

function encodeSigned(
  body: Uint8Array,
  signers: readonly Signer[],
  existing: readonly Signature[],
): Uint8Array {
  const message = signedBytes(body);
  const signatures = new Map(existing);
  for (const signer of signers) signatures.set(signer.publicKey, signer.sign(message));
  return encode([
    version,
    body,
    [...signatures].map(([key, signature]) => [fromHex(key), signature]),
  ]);
}

type Signature = readonly [PublicKey, Uint8Array];

const signatureShape: Shape<Signature> = (value, what) => {
  const [key, signature] = fields(2)(value, what);
  return [publicKey(key, `${what}.key`), exactBytes(64)(signature, `${what}.signature`)];
};

const envelopeShape: Shape<{
  readonly body: Uint8Array;
  readonly signatures: readonly Signature[];
}> = (value, what) => {
  const [encodedVersion, body, signatures] = fields(3)(value, what);
  require(encodedVersion === version, `${what} is of version ${version}`);
  return {
    body: bytes(limits.hopBytesMax)(body, `${what}.body`),
    signatures: list(signatureShape, limits.administratorsMax)(signatures, `${what}.signatures`),
  };
};

const bodyShape: Shape<Omit<Refounding, "configuration"> & { readonly next: Uint8Array }> = (
  value,
  what,
) => {
  const [group, epoch, note, leafIndex, leaf, ...more] = fields(9)(value, what);
  const [hashes, next, joining, timeMs] = more;
  return {
    group: digest(group, `${what}.group`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    note: text(limits.noteBytesMax)(note, `${what}.note`),
    leafIndex: natural()(leafIndex, `${what}.leafIndex`),
    leaf: bytes(256)(leaf, `${what}.leaf`),
    hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
    next: bytes(limits.configurationBytesMax)(next, `${what}.next`),
    joining: list(joinRequestShape, limits.committeeWritersMax)(joining, `${what}.joining`),
    timeMs: natural(2 ** 48 - 1)(timeMs, `${what}.timeMs`),
  };
};

/** A verified refounding, and the administrators that signed it. */
interface VerifiedRefounding {
  readonly refounding: Refounding;
  readonly from: VerifiedBase;
  readonly signers: readonly PublicKey[];
  /** The refounded network; `undefined` while signatures are missing. */
  readonly network: Network | undefined;
}

/** Whether a hop is a refounding, signed by administrators instead of a quorum of writers. */
export function isRefounding(wire: Uint8Array): boolean {
  return read(wire, envelopeShape, "refounding").ok;
}

/**
 * Reads and verifies a refounding against the network in the lost epoch. Error codes: MALFORMED_*, WRONG_GROUP, OTHER_EPOCH,
 * NOT_ADMINISTRATOR, those of the checkpoint, WRONG_PROOF, NOT_POSSESSED, BAD_CHANGE, GENESIS_*, and the algorithm's.
 */
export function readRefounding(
  { network, verifier }: Trust,
  wire: Uint8Array,
): Result<VerifiedRefounding> {
  const envelope = read(wire, envelopeShape, "refounding");
  if (!envelope.ok) return envelope;
  const { body, signatures } = envelope.value;
  const decoded = read(body, bodyShape, "refounding");
  if (!decoded.ok) return decoded;
  const { next, ...content } = decoded.value;
  const configuration = decodeConfiguration(next);
  if (!configuration.ok) return configuration;
  const refounding: Refounding = { ...content, configuration: configuration.value };
  if (content.group !== network.group)
    return fail("WRONG_GROUP", "the hop is from another network");
  if (content.epoch !== network.epoch)
    return fail(
      "OTHER_EPOCH",
      `the hop leads from epoch ${content.epoch}, not from ${network.epoch}`,
    );
  const administrators = new Set(network.configuration.administrators);
  const message = signedBytes(body);
  // Signatures by other keys are ignored without verification.
  const signers = signatures.flatMap(([key, signature]) =>
    administrators.delete(key) && verifier.verify(key, message, signature) ? [key] : [],
  );
  assert(
    administrators.size + signers.length <= network.configuration.administrators.length,
    "no administrator counts twice",
  );
  if (signers.length === 0) return fail("NOT_ADMINISTRATOR", "no administrator has signed it");
  const refounded = { timeMs: content.timeMs, document: documentDigest(body), signers };
  const base = verifyBase({ network, verifier }, refounding);
  if (!base.ok) return base;
  const founded = buildRefounded(
    { ...refounding, ...base.value },
    { network, verifier },
    refounded,
  );
  if (!founded.ok) return founded;
  const isDecided = signers.length >= network.configuration.threshold;
  return ok({
    refounding,
    from: base.value,
    signers,
    network: isDecided ? founded.value : undefined,
  });
}

function buildRefounded(
  { configuration, joining, timeMs, certified, commit }: Refounding & VerifiedBase,
  { network, verifier }: Trust,
  refounded: NonNullable<NetworkParent["at"]["refounded"]>,
): Result<Network> {
  assert(refounded.signers.length > 0, "an administrator signed the refounding");
  if (configuration.epoch !== network.epoch + 1 || timeMs < commit.tsMs)
    return fail("WRONG_PROOF", "the hop skips an epoch, or leads into the past");
  const old = new Set(network.writers.map(({ nodeKey }) => nodeKey));
  const haveAllSigned = configuration.members.every((member) => {
    if (old.has(member.nodeKey)) return true;
    // Only the first request counts, so that the signature checks grow with the committee and not with its square.
    const join = joining.find((one) => one.member.nodeKey === member.nodeKey);
    return join !== undefined && isJoinRequestSigned(network.group, { ...join, member }, verifier);
  });
  if (!haveAllSigned) return fail("NOT_POSSESSED", "a new writer has not signed with all its keys");
  const fault = configuration.members.map(addressFault).find((problem) => problem !== undefined);
  if (fault !== undefined) return fail("BAD_CHANGE", fault);
  const { size, root } = certified.checkpoint;
  const at = {
    size,
    root,
    note: certified.note,
    commit: { index: commit.index, digest: commit.digest },
  };
  return successorOf(network, {
    configuration,
    at: { ...at, refounded },
    tsMs: timeMs,
  });
}

/** Tolerated skew between the clocks of a lost committee and those of the administrators, seconds. */
const clockSkewS = 60;

/**
 * Whether a note proves that the committee declared lost is alive: it certified a longer log than the network was
 * refounded from, or signed after the refounding. Two networks then share one identity.
 */
export function isAliveAfter(
  { parent, group }: Network,
  note: string,
  verifier: Verifier,
): boolean {
  const refounded = parent?.at.refounded;
  if (parent === undefined || refounded === undefined) return false;
  assert(parent.network.group === group, "a refounded network keeps its identity");
  const certified = verifyNote(note, { ...parent.network, verifier });
  return certified.ok && isLaterThan(certified.value, { ...parent.at, timeMs: refounded.timeMs });
}

/** Whether a checkpoint is longer than the log from which a refounding continues, or was confirmed after it. */
export function isLaterThan(
  { checkpoint, leaseS }: CertifiedCheckpoint,
  { size, timeMs }: { readonly size: number; readonly timeMs: number },
): boolean {
  return checkpoint.size > size || leaseS > timeMs / 1000 + clockSkewS;
}

/** Verifies a refounding and returns the refounded network. Error codes: of {@link readRefounding}, TOO_FEW_SIGNATURES. */
export function refoundedNetwork(trust: Trust, wire: Uint8Array): Result<Network> {
  const verified = readRefounding(trust, wire);
  if (!verified.ok) return verified;
  const { network, signers } = verified.value;
  assert(
    network === undefined || signers.length >= trust.network.configuration.threshold,
    "enough administrators refounded the network",
  );
  return network === undefined
    ? fail("TOO_FEW_SIGNATURES", `${signers.length} administrators have signed it`)
    : ok(network);
}
