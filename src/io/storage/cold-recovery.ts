import { type FileHandle, open, readdir, rename } from "node:fs/promises";
import { syncDirectory, writeFully } from "../files/index.ts";
import { type Bucket, BucketError } from "../ports/index.ts";
import { isBlobObjectName, isPackName, packedType, packName, packNumber } from "./blob-location.ts";
import { hashPrefix } from "./checksums.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { extendFile, restoreUnitBytes } from "./cold-cache.ts";
import type { ColdIndex } from "./cold-index.ts";
import { localPath } from "./large-directory.ts";
import { fingerprintOfObject, objectReader } from "./pack-objects.ts";
import { packedRecords, scanPack } from "./packed-records.ts";
import { headBytes } from "./record-reader.ts";

/**
 * Restores what the index knew about the bucket, after the index was lost or outdated. Files that the disk lacks become
 * holes. Returns the number of the first pack that may be appended to: none in the bucket is. Throws BucketError.
 */
export async function recoverFromBucket(directory: string, deps: RecoveryDeps): Promise<number> {
  // The old entries still tell a wrong bucket from an empty one.
  await deps.bucket.verifyOwner();
  for (const [name] of deps.index.entries()) deps.index.forget(name);
  for (const name of deps.index.unread) deps.index.setUnread(name, false);
  const packs = new Map<string, number>();
  for await (const { name, bytes } of deps.bucket.list()) {
    if (!isBlobObjectName(name)) continue;
    if (isPackName(name)) packs.set(name, bytes);
    else if (await standsFor(localPath(directory, name), { name, bytes }))
      deps.index.attach(name, bytes);
  }
  // An unfinished migration was ordered for other volumes, and these may be empty mount points.
  if (packs.size > 0 || !deps.index.isEmpty) deps.index.target = "s3";
  if (packs.size === 0) return 0;
  await recoverPacks(directory, packs, deps);
  return highestNumber(packs.keys()) + 1;
}

/** Extends a large file to the size of its object, unless it is intact without that. Returns whether the sizes agree. */
async function standsFor(
  path: string,
  { name, bytes }: { readonly name: string; readonly bytes: number },
): Promise<boolean> {
  const size = await extendFile(path, 0);
  if (size > 0 && size < bytes) {
    const file = await open(path, "r");
    const hasher = await hashPrefix(file, size).finally(() => file.close());
    if (name.endsWith(hasher.digest())) return false;
  }
  return (await extendFile(path, bytes)) === bytes;
}

interface RecoveryDeps {
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
}

const highestNumber = (names: Iterable<string>): number =>
  [...names].reduce((highest, name) => Math.max(highest, packNumber(name)), 0);

/** `packs` has the sizes of the objects. */
async function recoverPacks(
  directory: string,
  packs: ReadonlyMap<string, number>,
  { bucket, index }: RecoveryDeps,
): Promise<void> {
  const pathOf = (name: string): string => localPath(directory, name);
  const local = (await readdir(pathOf("packs")))
    .map((name) => `packs/${name}`)
    .filter(isBlobObjectName);
  let highest = highestNumber([...packs.keys(), ...local]);
  for (const [name, bytes] of packs) {
    const attach = async (): Promise<boolean> => {
      // After a backup was restored, the disk and the bucket may have different packs of one name. Both are kept.
      while (!(await matchObject(pathOf(name), { bucket, name, bytes })))
        await rename(pathOf(name), pathOf(packName(++highest)));
      // A longer local file was appended to after it was uploaded.
      return (await extendFile(pathOf(name), bytes)) === bytes;
    };
    // It stays unread until `scanningBucket` has seen all its records.
    index.setUnread(name, true);
    if (await bucket.unlessUnreadable(attach)) index.attach(name, bytes);
  }
  // Packs without a live blob were deleted from the bucket, but their numbers stay in use.
  for (let i = 0; i <= highest + 1; i++) await extendFile(pathOf(packName(i)), 0);
  await syncDirectory(pathOf("packs"));
}

/** Returns whether the bytes that a file has are those of an object. Fills its holes if the object will not stand in for them. */
async function matchObject(
  path: string,
  {
    bucket,
    name,
    bytes,
  }: { readonly bucket: Bucket; readonly name: string; readonly bytes: number },
): Promise<boolean> {
  const isWanted = (await extendFile(path, 0)) > bytes;
  const file = await open(path, "r+");
  try {
    for (let start = 0; start < bytes; start += restoreUnitBytes) {
      const length = Math.min(restoreUnitBytes, bytes - start);
      const own = await readUpTo(file, start, length);
      if (isHole(own) && !isWanted) continue;
      const remote = await bucket.get(name, start, start + length);
      if (remote?.length !== length)
        throw new BucketError(bucket.where, `${name} could not be restored completely`);
      if (!isHole(own) && !own.equals(remote.subarray(0, own.length))) return false;
      await writeFully(file, [remote], start);
    }
    if (isWanted) await file.sync();
    return true;
  } finally {
    await file.close();
  }
}

async function readUpTo(file: FileHandle, start: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, start);
  return buffer.subarray(0, bytesRead);
}

/** Makes the content of a file durable. */
export async function syncFile(path: string): Promise<void> {
  const file = await open(path, "r+");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Whether these bytes of a file are all zero, as after an eviction. */
function isHole(bytes: Buffer): boolean {
  return bytes.equals(Buffer.alloc(bytes.length));
}

/** Returns a scan of packs that reads those in the bucket from there, since they may not fit on the disk. */
export function scanningBucket({ bucket, index }: RecoveryDeps): typeof scanPack {
  return async function* (segment, start, end) {
    const name = packName(segment.number);
    if (index.sizeOf(name) === undefined) return yield* scanPack(segment, start, end);
    const records = packedRecords(objectReader(bucket, name), { start, end });
    let explained = 0;
    for (;;) {
      const { value: record } = (await bucket.unlessUnreadable(() => records.next())) ?? {};
      if (record === undefined) break;
      const { offset, bytes } = record;
      explained += headBytes + bytes.length;
      yield { position: { segment: segment.number, offset }, type: packedType, bytes };
    }
    if (explained < end) return;
    const fingerprint = await bucket.unlessUnreadable(() => fingerprintOfObject(bucket, name, end));
    index.setFingerprint(name, fingerprint);
    index.setUnread(name, fingerprint === undefined);
  };
}
