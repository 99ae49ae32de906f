import { assert, type Digest, fail, fromHex, limits, ok, type Result } from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  require,
  type Shape,
  text,
} from "../codec/index.ts";
import {
  configurationDigest,
  decodeConfiguration,
  type EpochConfiguration,
  encodeConfiguration,
  type Network,
  successorOf,
} from "../committee/index.ts";
import { leafHash, verifyInclusion, verifyNote } from "../crypto/index.ts";
import { decodeLeaf } from "../mirror/index.ts";
import type { Trust } from "./certified.ts";
import { isRefounding, refoundedNetwork } from "./refounding.ts";

/**
 * A hop is an epoch-change proof: the last checkpoint of the old committee, the log leaf that names the new
 * configuration, and that configuration. A client that trusts the old committee needs nothing else.
 */
export interface EpochHop {
  readonly group: Digest;
  /** The epoch that it leads from. */
  readonly epoch: number;
  /** The closing checkpoint, cosigned by a quorum of that epoch. */
  readonly note: string;
  /** Index of the leaf in the log, the leaf, and its inclusion proof. */
  readonly leafIndex: number;
  readonly leaf: Uint8Array;
  readonly hashes: readonly Uint8Array[];
  readonly configuration: EpochConfiguration;
}

assert(
  limits.noteBytesMax + limits.configurationBytesMax < 0.9 * limits.hopBytesMax,
  "a hop holds the longest note and configuration",
);

/** Encodes a hop for storage and transport. */
export function encodeHop(hop: EpochHop): Uint8Array {
  const { group, epoch, note, leafIndex, leaf, hashes, configuration } = hop;
  assert(hashes.length <= 64 && leaf.length <= 256, "decoders accept the hop");
  assert(configuration.epoch === epoch + 1, "a hop leads to the next epoch");
  const next = encodeConfiguration(configuration);
  return encode([1, fromHex(group), epoch, note, leafIndex, leaf, hashes, next]);
}

const hopShape: Shape<Omit<EpochHop, "configuration"> & { readonly next: Uint8Array }> = (
  value,
  what,
) => {
  const [version, group, epoch, note, leafIndex, leaf, hashes, next] = fields(8)(value, what);
  require(version === 1, `${what} is of version 1`);
  return {
    group: digest(group, `${what}.group`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    note: text(limits.noteBytesMax)(note, `${what}.note`),
    leafIndex: natural()(leafIndex, `${what}.leafIndex`),
    leaf: bytes(256)(leaf, `${what}.leaf`),
    hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
    next: bytes(limits.configurationBytesMax)(next, `${what}.next`),
  };
};

/** Reads a hop without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
function readHop(wire: Uint8Array): Result<EpochHop> {
  const decoded = read(wire, hopShape, "hop");
  if (!decoded.ok) return decoded;
  const { next, ...hop } = decoded.value;
  const configuration = decodeConfiguration(next);
  return configuration.ok ? ok({ ...hop, configuration: configuration.value }) : configuration;
}

/**
 * Verifies a hop and returns the network in the epoch that it leads to. Error codes: MALFORMED_*, WRONG_GROUP, OTHER_EPOCH,
 * those of {@link verifyNote}, WRONG_PROOF, GENESIS_*, the algorithm's, and those of {@link refoundedNetwork}.
 */
export function verifyHop(trust: Trust, wire: Uint8Array): Result<Network> {
  return isRefounding(wire) ? refoundedNetwork(trust, wire) : verifyOrdinaryHop(trust, wire);
}

/** Verifies an ordinary hop, in which the old committee closed its epoch and certified the next configuration. */
function verifyOrdinaryHop({ network, verifier }: Trust, wire: Uint8Array): Result<Network> {
  const decoded = readHop(wire);
  if (!decoded.ok) return decoded;
  const { group, epoch, note, leafIndex, leaf, hashes, configuration } = decoded.value;
  if (group !== network.group) return fail("WRONG_GROUP", "the hop is from another network");
  if (epoch !== network.epoch)
    return fail("OTHER_EPOCH", `the hop leads from epoch ${epoch}, not from ${network.epoch}`);
  const closing = verifyNote(note, { ...network, verifier });
  if (!closing.ok) return closing;
  const { size, root } = closing.value.checkpoint;
  // It must be the second to last leaf. Only the state leaf follows, because every checkpoint ends with one.
  const isAtEnd = leafIndex === size - 2;
  if (
    !isAtEnd ||
    !verifyInclusion({ hash: leafHash(leaf), index: leafIndex }, { size, root }, hashes)
  )
    return fail("WRONG_PROOF", "the leaf is not in the log that the old committee closed");
  const decodedLeaf = decodeLeaf(leaf);
  if (!decodedLeaf.ok) return decodedLeaf;
  const isNamed =
    decodedLeaf.value.kind === "epoch" &&
    decodedLeaf.value.epoch === epoch + 1 &&
    configuration.epoch === epoch + 1 &&
    decodedLeaf.value.configuration === configurationDigest(configuration);
  if (!isNamed || decodedLeaf.value.kind !== "epoch")
    return fail("WRONG_PROOF", "the log names another configuration");
  const { commit, tsMs } = decodedLeaf.value;
  const at = { size, root, note: closing.value.note, commit };
  return successorOf(network, { configuration, at, tsMs });
}

/** Extends trust along untrusted hops, as far as they verify. */
export function extendTrust(trust: Trust, hops: Iterable<Uint8Array>): Trust {
  return { ...trust, network: walkHops(trust, hops) };
}

/**
 * Follows hops in order and returns the network in the last epoch reached. Hops from other epochs are skipped without a
 * signature check. The first hop that does not verify ends the chain.
 */
export function walkHops(trust: Trust, hops: Iterable<Uint8Array>): Network {
  let { network } = trust;
  for (const wire of hops) {
    const next = verifyHop({ ...trust, network }, wire);
    assert(!next.ok || next.value.epoch === network.epoch + 1, "a hop skips no epoch");
    if (next.ok) network = next.value;
    else if (next.error.code !== "OTHER_EPOCH") break;
  }
  assert(network.group === trust.network.group, "hops stay within one group");
  assert(network.epoch >= trust.network.epoch, "hops only lead forward");
  return network;
}
