import { createHash } from "node:crypto";
import { sha256 } from "../../core/crypto/index.ts";
import { isPackName, type PackedBlob } from "./blob-location.ts";
import type { BucketReads } from "./bucket-reads.ts";
import { packedRecords } from "./packed-records.ts";
import { headBytes } from "./record-reader.ts";

/** Whether an object has the digest in its name, or for a pack, only whole records. Throws BucketError. */
export async function isObjectIntact(
  reads: BucketReads,
  name: string,
  size: number,
  signal?: AbortSignal,
): Promise<boolean> {
  if (isPackName(name)) {
    let bytes = 0;
    for await (const record of recordsIn(reads, name, { start: 0, end: size }))
      bytes += headBytes + record.length;
    return bytes === size;
  }
  const hash = createHash("sha256");
  for await (const bytes of reads.stream(name, size)) {
    signal?.throwIfAborted();
    hash.update(bytes);
  }
  return name.endsWith(hash.digest("hex"));
}

/** Whether the object of a pack has a blob. Throws BucketError. */
export async function isRecordIntact(
  reads: BucketReads,
  name: string,
  { digest, position: { offset: start }, size }: PackedBlob,
): Promise<boolean> {
  const record = await reads.get(name, start, start + headBytes + size);
  if (record === undefined) return false;
  const fill = async (into: Uint8Array, from: number): Promise<void> =>
    into.set(record.subarray(from, from + into.length));
  for await (const { bytes } of packedRecords(fill, { start: 0, end: record.length }))
    return sha256(bytes) === digest;
  return false;
}

async function* recordsIn(
  reads: BucketReads,
  name: string,
  range: { readonly start: number; readonly end: number },
): AsyncGenerator<Uint8Array> {
  const fill = async (into: Uint8Array, from: number): Promise<void> =>
    into.fill(0).set((await reads.get(name, from, from + into.length)) ?? []);
  for await (const { bytes } of packedRecords(fill, range)) yield bytes;
}
