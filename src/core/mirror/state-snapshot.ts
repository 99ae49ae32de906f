import { assert, fail, fromHex, limits, ok, protocolVersions, type Result } from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  fields,
  list,
  natural,
  read,
  require,
  type Shape,
  text,
} from "../codec/index.ts";
import type { SnapshotRef } from "../committee/index.ts";
import { sha256 } from "../crypto/index.ts";
import { keySpaces, padded, stateKeys } from "./keys.ts";

/**
 * Snapshots for state transfer [RL]: the replicated state at the end of an epoch, in pieces. A host that has them
 * need not execute the history. All hosts cut a state into the same pieces, so a quorum can vouch for one digest.
 */

/** A key of the store and its value. */
export type SnapshotEntry = readonly [string, Uint8Array];

/**
 * Entries that may differ between hosts: checkpoints in their cosignatures, and hops (epoch-change proofs) in their
 * checkpoints. The file index exists only on hosts that were searched. Bound: a constant.
 */
const hostSpecific: ReadonlySet<string> = new Set([
  keySpaces.checkpoint,
  keySpaces.hop,
  keySpaces.file,
]);
/** The key spaces whose entries are the same at every host, in the order in which they are cut into pieces. */
export const replicatedSpaces: readonly string[] = Object.values(keySpaces)
  .filter((space) => !hostSpecific.has(space))
  .sort();
assert(
  replicatedSpaces.length + hostSpecific.size === Object.keys(keySpaces).length,
  "every kind of key is replicated, or specific to a host",
);

/** The encoded {@link MirrorState} is one long value. A snapshot ends with it, in slices. */
const sliceKey = (index: number): string => `${stateKeys.mirror}/${padded(index)}`;
assert(
  2 * limits.snapshotPieceBytes + 1024 < limits.snapshotPieceBytesMax,
  "a slice fits into every piece as its last entry",
);

/** The entries of a store, in key order. */
export interface StoredEntries {
  range(range: { readonly start: string; readonly end: string }): Iterable<SnapshotEntry>;
}

/** The last entries of a snapshot: the slices of an encoded {@link MirrorState}. */
export function* stateSlices(state: Uint8Array): Generator<SnapshotEntry> {
  const sliceBytes = limits.snapshotPieceBytes;
  for (let i = 0; i * sliceBytes < state.length; i++)
    yield [sliceKey(i), state.subarray(i * sliceBytes, (i + 1) * sliceBytes)];
}

/** Cuts a sequence of entries into pieces. */
export class PieceCutter {
  /** Bound: `snapshotPieceBytes` and one more entry. */
  #entries: SnapshotEntry[] = [];
  #length = 0;

  /** Returns a piece if the entry completes one. */
  add(entry: SnapshotEntry): Uint8Array | undefined {
    this.#entries.push(entry);
    this.#length += entry[0].length + entry[1].length;
    return this.#length < limits.snapshotPieceBytes ? undefined : this.end();
  }

  /** Returns the remaining entries as a piece, if there are any. */
  end(): Uint8Array | undefined {
    const entries = this.#entries;
    [this.#entries, this.#length] = [[], 0];
    return entries.length === 0 ? undefined : encode(entries);
  }
}

function* snapshotEntries(store: StoredEntries, state: Uint8Array): Generator<SnapshotEntry> {
  for (const space of replicatedSpaces)
    yield* store.range({ start: `${space}/`, end: `${space}0` });
  yield* stateSlices(state);
}

/**
 * Cuts a snapshot of protocol version 1 or 2 into its pieces: all replicated entries of the store, then `state`, an
 * encoded {@link MirrorState}. Later versions select entries by `snapshot-contents.ts`.
 */
export function* cutSnapshot(store: StoredEntries, state: Uint8Array): Generator<Uint8Array> {
  const cutter = new PieceCutter();
  for (const entry of snapshotEntries(store, state)) {
    const piece = cutter.add(entry);
    if (piece !== undefined) yield piece;
  }
  const last = cutter.end();
  if (last !== undefined) yield last;
}

const entryShape: Shape<SnapshotEntry> = (value, what) => {
  const [key, stored] = fields(2)(value, what);
  const name = text(1024)(key, `${what}.key`);
  const isReplicated = name.charAt(1) === "/" && replicatedSpaces.includes(name.charAt(0));
  require(isReplicated || name.startsWith(`${stateKeys.mirror}/`), `${what} is replicated state`);
  return [name, bytes(limits.snapshotPieceBytesMax)(stored, `${what}.value`)];
};

/** Reads a piece, whose digest the caller has checked. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readPiece(piece: Uint8Array): Result<readonly SnapshotEntry[]> {
  return read(piece, list(entryShape, limits.decodeItemsMax), "piece");
}

/** Whether an entry is a slice of the encoded {@link MirrorState}, and not an entry of the store. */
export function isSlice([key]: SnapshotEntry): boolean {
  return key.startsWith(`${stateKeys.mirror}/`);
}

/** The pieces of a snapshot, in their order. */
export interface SnapshotList {
  /** The epoch that begins with this state. */
  readonly epoch: number;
  /** Protocol version of the state; `undefined` means 1. A release that does not know it cannot read the pieces. */
  readonly protocol?: number;
  readonly pieces: readonly SnapshotRef[];
}

/** Encodes a list of pieces. A quorum identifies a snapshot by the digest and length of these bytes. */
export function encodeSnapshotList({ epoch, protocol = 1, pieces }: SnapshotList): Uint8Array {
  assert(pieces.length <= limits.snapshotPiecesMax, "a list keeps within the bound of its readers");
  return encode([protocol, epoch, pieces.map((piece) => [fromHex(piece.digest), piece.bytes])]);
}

/** The digest and length of a list, or of a piece. */
export function snapshotRef(encoded: Uint8Array): SnapshotRef {
  return { digest: sha256(encoded), bytes: encoded.length };
}

/** Reads a reference to something of at most `bytesMax` bytes. */
const refShape =
  (bytesMax: number): Shape<SnapshotRef> =>
  (value, what) => {
    const [hash, length] = fields(2)(value, what);
    return {
      digest: digest(hash, `${what}.digest`),
      bytes: natural(bytesMax)(length, `${what}.bytes`),
    };
  };
const pieceShape = refShape(limits.snapshotPieceBytesMax);

/** Reads {@link encodeSnapshotList}. Error codes: MALFORMED_*, NOT_CANONICAL, UPGRADE_REQUIRED. */
export function readSnapshotList(encoded: Uint8Array): Result<SnapshotList> {
  const decoded = read(
    encoded,
    (value, what) => {
      const [version, epoch, pieces] = fields(3)(value, what);
      return {
        protocol: natural(protocolVersions.max)(version, `${what}.protocol`),
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        pieces: list(pieceShape, limits.snapshotPiecesMax)(pieces, `${what}.pieces`),
      };
    },
    "list of pieces",
  );
  if (!decoded.ok) return decoded;
  const { protocol } = decoded.value;
  if (protocol <= protocolVersions.newest) return ok(decoded.value);
  return fail(
    "UPGRADE_REQUIRED",
    `the network runs protocol version ${protocol}; upgrade smalti to a release that supports it`,
  );
}

/** The snapshot of an epoch that a quorum has, as the store keeps it. */
export interface SnapshotRecord extends SnapshotRef {
  /** Index of the leaf that names it in the log. */
  readonly leaf: number;
}

export function encodeSnapshotRecord(record: SnapshotRecord): Uint8Array {
  assert(record.bytes <= limits.snapshotListBytesMax, "a snapshot has a list that others can read");
  return encode([fromHex(record.digest), record.bytes, record.leaf]);
}

/** Reads {@link encodeSnapshotRecord}. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeSnapshotRecord(stored: Uint8Array): Result<SnapshotRecord> {
  return read(
    stored,
    (value, what) => {
      const [name, length, leaf] = fields(3)(value, what);
      return {
        ...refShape(limits.snapshotListBytesMax)([name ?? null, length ?? null], what),
        leaf: natural()(leaf, `${what}.leaf`),
      };
    },
    "snapshot",
  );
}
