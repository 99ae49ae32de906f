import { open } from "node:fs/promises";
import { type Digest, limits } from "../../core/base/index.ts";
import { sha256 } from "../../core/crypto/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { headBytes } from "./record-reader.ts";

/** The end of a pack that is hashed. It includes the checksum of the last record. */
const tailBytes = limits.packedBlobBytesMax + headBytes;

/** Tells two packs of one name apart. After a backup was restored, a host gives its new packs names that it has used. */
export interface Fingerprint {
  readonly bytes: number;
  /** The hash of the tail. It is unknown for the uploads of earlier releases, and for damaged objects. */
  readonly tail?: Digest | undefined;
}

export function isSamePack(a: Fingerprint, b: Fingerprint): boolean {
  return a.bytes === b.bytes && (a.tail === undefined || b.tail === undefined || a.tail === b.tail);
}

export async function fingerprintOfFile(path: string, bytes: number): Promise<Fingerprint> {
  const tail = Buffer.alloc(Math.min(bytes, tailBytes));
  const file = await open(path, "r");
  await file.read(tail, 0, tail.length, bytes - tail.length).finally(() => file.close());
  return { bytes, tail: sha256(tail) };
}

/** Returns `undefined` if the object is missing. Throws BucketError, also if it does not end after `bytes`. */
export async function fingerprintOfObject(
  bucket: Bucket,
  name: string,
  bytes: number,
): Promise<Fingerprint | undefined> {
  const start = Math.max(0, bytes - tailBytes);
  const tail = await bucket.get(name, start, bytes + 1);
  if (tail !== undefined && tail.length !== bytes - start)
    throw new BucketError(bucket.where, `${name} does not have ${bytes} bytes`);
  return tail && { bytes, tail: sha256(tail) };
}

type Identity = "absent" | "expected" | "unknown";

/** Returns whether an object is the pack with this fingerprint. Throws BucketError during an outage. */
export async function identifyPack(
  bucket: ClaimedBucket,
  name: string,
  expected: Fingerprint | undefined,
): Promise<Identity> {
  return (await bucket.unlessUnreadable(() => identify(bucket, name, expected))) ?? "unknown";
}

async function identify(bucket: Bucket, name: string, expected?: Fingerprint): Promise<Identity> {
  if (expected?.tail !== undefined) {
    const found = await fingerprintOfObject(bucket, name, expected.bytes);
    if (found === undefined) return "absent";
    return isSamePack(found, expected) ? "expected" : "unknown";
  }
  if (expected && (await listedSize(bucket, name)) === expected.bytes) return "expected";
  return (await bucket.get(name, 0, 1)) === undefined ? "absent" : "unknown";
}

/** Returns `undefined` if the listing lacks the object. Throws BucketError. */
export async function listedSize(bucket: Bucket, name: string): Promise<number | undefined> {
  for await (const entry of bucket.list(name)) if (entry.name === name) return entry.bytes;
  return undefined;
}

/** Returns a function that fills a buffer from an object. */
export function objectReader(
  bucket: Bucket,
  name: string,
): (into: Uint8Array, start: number) => Promise<void> {
  return async (into, start) => {
    const bytes = await bucket.get(name, start, start + into.length);
    if (bytes?.length !== into.length) throw new BucketError(bucket.where, `cannot read ${name}`);
    into.set(bytes);
  };
}
