import { equalBytes, fail, limits, ok, type Result } from "../base/index.ts";
import {
  bytes,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  type Shape,
  text,
} from "../codec/index.ts";
import {
  append,
  type CertifiedCheckpoint,
  frontierBefore,
  leafHash,
  rootOf,
  verifyInclusion,
  verifyNote,
} from "../crypto/index.ts";
import { decodeLeaf, type LogLeaf } from "../mirror/index.ts";
import type { Trust } from "./certified.ts";

/** The state from which a refounded network continues. */
export interface RefoundingBase {
  /** A checkpoint that a quorum of the lost epoch cosigned, or the one with which that epoch began. */
  readonly note: string;
  /** Log index of the last commit leaf under this checkpoint, the leaf, and its inclusion proof. */
  readonly leafIndex: number;
  readonly leaf: Uint8Array;
  readonly hashes: readonly Uint8Array[];
}

/** A base whose commit is in its certified log. Only the leaves after the commit show that it is the last one. */
export interface VerifiedBase {
  readonly base: RefoundingBase;
  readonly certified: CertifiedCheckpoint;
  readonly commit: Extract<LogLeaf, { kind: "commit" }>;
}

/** Error codes: those of {@link verifyNote}; WRONG_PROOF. */
export function verifyBase(trust: Trust, base: RefoundingBase): Result<VerifiedBase> {
  const { note, leafIndex, leaf, hashes } = base;
  const certified = verifyLastCheckpoint(trust, note);
  if (!certified.ok) return certified;
  const commit = decodeLeaf(leaf);
  const place = { hash: leafHash(leaf), index: leafIndex };
  const isIncluded = verifyInclusion(place, certified.value.checkpoint, hashes);
  if (!isIncluded || !commit.ok || commit.value.kind !== "commit")
    return fail("WRONG_PROOF", "the commit is not in the certified log");
  return ok({
    base: { note: certified.value.note, leafIndex, leaf, hashes },
    certified: certified.value,
    commit: commit.value,
  });
}

/**
 * Verifies a checkpoint from which an epoch can be refounded: one that its committee certified, or the one with which
 * the epoch began, if the committee never certified any. Error codes: of {@link verifyNote}.
 */
export function verifyLastCheckpoint(
  { network, verifier }: Trust,
  note: string,
): Result<CertifiedCheckpoint> {
  const current = verifyNote(note, { ...network, verifier });
  const { parent } = network;
  if (current.ok || parent === undefined) return current;
  // Hosts may have different cosignatures under the closing checkpoint, so size and root decide, not the note.
  const end = verifyNote(note, { ...parent.network, verifier });
  const { size, root } = end.ok ? end.value.checkpoint : { size: -1, root: new Uint8Array(0) };
  if (!end.ok || size !== parent.at.size || !equalBytes(root, parent.at.root)) return current;
  // The former committee can still sign it with any time.
  const leaseS = Math.min(end.value.leaseS, Math.floor(network.startMs / 1000));
  return ok({ ...end.value, leaseS });
}

/** Whether these are all the leaves after a base's commit, and none of them is a commit. */
export function isLastCommit(
  { base, certified }: VerifiedBase,
  later: readonly Uint8Array[],
): boolean {
  const { size, root } = certified.checkpoint;
  let log = frontierBefore(base.leafIndex, size, base.hashes);
  for (const leaf of [base.leaf, ...later]) log = append(log, leaf).frontier;
  return log.size === size && equalBytes(rootOf(log), root) && later.every(mayFollowCommit);
}

/** Whether a leaf is well-formed, and no commit. */
export function mayFollowCommit(leaf: Uint8Array): boolean {
  const decoded = decodeLeaf(leaf);
  return decoded.ok && decoded.value.kind !== "commit";
}

const reportShape: Shape<RefoundingBase & { readonly epoch: number }> = (value, what) => {
  const [epoch, note, leafIndex, leaf, hashes] = fields(5)(value, what);
  return {
    epoch: natural()(epoch, `${what}.epoch`),
    note: text(limits.noteBytesMax)(note, `${what}.note`),
    leafIndex: natural()(leafIndex, `${what}.leafIndex`),
    leaf: bytes(256)(leaf, `${what}.leaf`),
    hashes: list(exactBytes(32), 64)(hashes, `${what}.hashes`),
  };
};

/** Encodes a base as hosts and the participants of a ceremony report it. */
export function encodeBase(
  epoch: number,
  { note, leafIndex, leaf, hashes }: RefoundingBase,
): Uint8Array {
  return encode([epoch, note, leafIndex, leaf, hashes]);
}

/** Returns the valid ones among untrusted reports, the newest first. Equally new ones keep their order. */
export function newestBases<Report extends { readonly wire: Uint8Array }>(
  trust: Trust,
  reports: readonly Report[],
): readonly (Report & VerifiedBase)[] {
  const valid = reports.flatMap((report) => {
    const base = read(report.wire, reportShape, "base");
    if (!base.ok || base.value.epoch !== trust.network.epoch) return [];
    const verified = verifyBase(trust, base.value);
    return verified.ok ? [{ ...report, ...verified.value }] : [];
  });
  return valid.sort(
    (a, b) =>
      b.certified.checkpoint.size - a.certified.checkpoint.size ||
      b.base.leafIndex - a.base.leafIndex ||
      b.certified.leaseS - a.certified.leaseS,
  );
}
