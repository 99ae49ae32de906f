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
  text,
} from "../codec/index.ts";
import { epochOf, type SnapshotRef } from "../committee/index.ts";
import { leafHash, verifyInclusion } from "../crypto/index.ts";
import { decodeLeaf } from "../mirror/index.ts";
import { type Trust, verifyCertified } from "./certified.ts";

/** Proves that the log names the state with which an epoch began. A quorum has it, and new hosts can start from it. */
interface SnapshotOffer {
  readonly group: Digest;
  /** Index of the leaf in the log, the leaf, and its inclusion proof under the checkpoint. */
  readonly leafIndex: number;
  readonly leaf: Uint8Array;
  readonly hashes: readonly Uint8Array[];
  readonly note: string;
}

/** Encodes an offer for transport. */
export function encodeOffer({ group, leafIndex, leaf, hashes, note }: SnapshotOffer): Uint8Array {
  assert(hashes.length <= 64 && leaf.length <= 256, "decoders accept the offer");
  return encode([1, fromHex(group), leafIndex, leaf, hashes, note]);
}

/**
 * Verifies an offer and returns the snapshot that it names, with the epoch that begins with it. Error codes: MALFORMED_*,
 * WRONG_GROUP, those of {@link verifyCertified}, WRONG_PROOF, OTHER_EPOCH if this network has no such epoch yet.
 */
export function verifyOffer(
  trust: Trust,
  wire: Uint8Array,
): Result<SnapshotRef & { readonly epoch: number }> {
  const offer = read(
    wire,
    (value, what) => {
      const [version, group, leafIndex, leaf, hashes, note] = fields(6)(value, what);
      require(version === 1, `${what} is of version 1`);
      return {
        group: digest(group, `${what}.group`),
        leafIndex: natural()(leafIndex, `${what}.leafIndex`),
        leaf: bytes(256)(leaf, `${what}.leaf`),
        hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
        note: text(limits.noteBytesMax)(note, `${what}.note`),
      };
    },
    "offer",
  );
  if (!offer.ok) return offer;
  const { group, leafIndex, leaf, hashes, note } = offer.value;
  if (group !== trust.network.group)
    return fail("WRONG_GROUP", "the offer is from another network");
  const certified = verifyCertified(trust, note);
  if (!certified.ok) return certified;
  const logEntry = { hash: leafHash(leaf), index: leafIndex };
  const decodedLeaf = decodeLeaf(leaf);
  if (!verifyInclusion(logEntry, certified.value.checkpoint, hashes) || !decodedLeaf.ok)
    return fail("WRONG_PROOF", "the leaf is not in the certified log");
  assert(leafIndex < certified.value.checkpoint.size, "a proven leaf is in the log");
  if (decodedLeaf.value.kind !== "snapshot")
    return fail("WRONG_PROOF", "the leaf names no snapshot");
  const { epoch, digest: snapshotDigest, bytes: length } = decodedLeaf.value;
  assert(length <= limits.snapshotListBytesMax, "a list that the log names can be read");
  const epochStartSize = epochOf(trust.network, epoch)?.parent?.at.size;
  if (epochStartSize === undefined)
    return fail("OTHER_EPOCH", `epoch ${epoch} is unknown to this host`);
  // After a split, a group restarts its epoch numbers in the same log.
  return leafIndex >= epochStartSize
    ? ok({ epoch, digest: snapshotDigest, bytes: length })
    : fail("OTHER_EPOCH", "the leaf belongs to the group from which this one split");
}
