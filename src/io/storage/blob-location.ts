import { bigEndian, concatBytes, type Digest, readBigEndian } from "../../core/base/index.ts";
import type { Position } from "../ports/index.ts";
import { segmentName } from "./record-log.ts";

/** Record type of a packed blob. */
export const packedType = 1;

/** Returns the name of a pack file within the directory. */
export function packName(segment: number): string {
  return `packs/${segmentName(segment)}`;
}

/**
 * Whether an object in a bucket is a file of a blob store. A pack's number has at most five digits, since every earlier
 * pack takes a file on the disk.
 */
export function isBlobObjectName(name: string): boolean {
  return /^(packs\/000[0-9a-f]{5}\.log|large\/[0-9a-f]{64})$/.test(name);
}

export const isPackName = (name: string): boolean => name.startsWith("packs/");

/** The inverse of {@link packName}. */
export function packNumber(name: string): number {
  return Number.parseInt(name.slice("packs/".length), 16);
}

/** Location of a small blob: a record in the packs. */
export interface PackedLocation {
  readonly kind: "packed";
  readonly position: Position;
  readonly size: number;
}

/** Where a blob is stored. */
export type BlobLocation = PackedLocation | { readonly kind: "large"; readonly size: number };

export function encodeBlobLocation(location: BlobLocation): Uint8Array {
  if (location.kind === "large")
    return concatBytes([Uint8Array.of(1), bigEndian(location.size, 6)]);
  const { segment, offset } = location.position;
  return concatBytes([
    Uint8Array.of(0),
    bigEndian(location.size, 6),
    bigEndian(segment, 4),
    bigEndian(offset, 6),
  ]);
}

export function decodeBlobLocation(bytes: Uint8Array): BlobLocation {
  const size = readBigEndian(bytes, 1, 7);
  if (bytes[0] === 1) return { kind: "large", size };
  const position = {
    segment: readBigEndian(bytes, 7, 11),
    offset: readBigEndian(bytes, 11, 17),
  };
  return { kind: "packed", position, size };
}

/** A small blob and its location. */
export interface PackedBlob {
  readonly digest: Digest;
  readonly position: Position;
  readonly size: number;
}

/** Longest run that is read at once, bytes. */
const runBytesMax = 1024 * 1024;

/** Sorts blobs by position, and groups those that are close together into runs, which are read at once. */
export function* groupIntoRuns(items: readonly PackedBlob[]): Generator<PackedBlob[]> {
  const sorted = items.toSorted(
    (a, b) => a.position.segment - b.position.segment || a.position.offset - b.position.offset,
  );
  let run: PackedBlob[] = [];
  for (const item of sorted) {
    const [first] = run;
    const isNear =
      first !== undefined &&
      item.position.segment === first.position.segment &&
      item.position.offset + item.size - first.position.offset <= runBytesMax;
    if (!isNear && run.length > 0) {
      yield run;
      run = [];
    }
    run.push(item);
  }
  if (run.length > 0) yield run;
}
