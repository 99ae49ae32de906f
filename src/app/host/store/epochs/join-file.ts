import { constants } from "node:fs";
import { join } from "node:path";
import { type Digest, fromHex, limits, messageOf } from "../../../../core/base/index.ts";
import {
  bytes,
  digest,
  encode,
  fields,
  natural,
  optional,
  read,
} from "../../../../core/codec/index.ts";
import type { JoinRecord } from "../../../../core/replica/index.ts";
import { writeFully } from "../../../../io/files/index.ts";
import { type FileSystem, StorageError } from "../../../../io/ports/index.ts";

/**
 * This file records the split in which this host joined a new group. A host may join only one group, so a copy is
 * stored next to the keys, which outlive the data.
 */
const fileName = "joined-split";
const fileBytesMax = limits.splitPlanBytesMax + 256;

/** Writes the record to each directory. It is durable when the promise resolves. Throws STORAGE_WRITE_FAILED. */
export async function writeJoin(
  files: FileSystem,
  directories: Iterable<string>,
  { group, size, plan, wire }: JoinRecord,
): Promise<void> {
  const content = encode([fromHex(group), size, fromHex(plan), wire ?? null]);
  for (const directory of directories) await writeToDirectory(files, directory, content);
}

async function writeToDirectory(
  files: FileSystem,
  directory: string,
  content: Uint8Array,
): Promise<void> {
  const path = join(directory, fileName);
  try {
    await replaceContent(files, path, content);
    await files.syncDirectory(directory);
  } catch (cause) {
    const reason = messageOf(cause);
    throw new StorageError("STORAGE_WRITE_FAILED", `cannot write ${path}: ${reason}`, { cause });
  }
}

/**
 * Overwrites the old content before it truncates the file. A host that signs again after a restart rewrites the same
 * record, and a crash must not lose a record whose signature has already been sent.
 */
async function replaceContent(files: FileSystem, path: string, content: Uint8Array): Promise<void> {
  const file = await files.open(path, constants.O_RDWR | constants.O_CREAT);
  try {
    await file.truncate(await writeFully(file, [content], 0));
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** Returns the record of the split in which this host left `group`. Records of earlier groups are ignored. */
export async function readJoin(
  files: FileSystem,
  directories: Iterable<string>,
  group: Digest,
): Promise<JoinRecord | undefined> {
  for (const directory of directories) {
    const record = await readFromDirectory(files, directory);
    if (record?.group === group) return record;
  }
  return undefined;
}

async function readFromDirectory(
  files: FileSystem,
  directory: string,
): Promise<JoinRecord | undefined> {
  if (!(await files.readdir(directory)).includes(fileName)) return undefined;
  const file = await files.open(join(directory, fileName), constants.O_RDONLY);
  try {
    const content = new Uint8Array(fileBytesMax);
    const { bytesRead } = await file.read(content, 0, fileBytesMax, 0);
    const record = read(
      content.subarray(0, bytesRead),
      (value, what) => {
        const [group, size, plan, wire] = fields(4)(value, what);
        return {
          group: digest(group, `${what}.group`),
          size: natural()(size, `${what}.size`),
          plan: digest(plan, `${what}.plan`),
          wire: optional(bytes(limits.splitPlanBytesMax))(wire, `${what}.wire`) ?? undefined,
        };
      },
      fileName,
    );
    return record.ok ? record.value : undefined;
  } finally {
    await file.close();
  }
}
