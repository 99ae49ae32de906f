import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import { type Digest, fromHex, isDigest, toHex } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { scalars } from "../../../core/crypto/index.ts";
import type { KeyShare } from "../../../core/mirror/index.ts";
import { eraseKeyFile, replaceFile, unlessAbsent } from "../../../io/files/index.ts";

/**
 * Shares of threshold keys from earlier epochs, in files beside the keys. A writer saves a share that may still be needed
 * before it erases the block key that decrypts it, so no epoch has to stay open for a key.
 */

/** A share, and the group and epoch in which this host saved it. */
export interface SavedShare extends KeyShare, Pick<Network, "group" | "epoch"> {}

const digest = v.custom<Digest>(isDigest);
const count = v.pipe(v.number(), v.integer(), v.minValue(0));
const fileSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({ version: v.literal(1), group: digest, epoch: count, index: count, share: digest }),
);

const shareFile = (directory: string, sharing: Digest): string =>
  join(directory, `${sharing}.share`);

/** Reads all saved shares, by the id of their sharing. */
export async function loadSavedShares(directory: string): Promise<ReadonlyMap<Digest, SavedShare>> {
  const shares = new Map<Digest, SavedShare>();
  for (const name of await readdir(directory)) {
    const sharing = /^(\w+)\.share$/.exec(name)?.[1];
    const share = isDigest(sharing) ? await readShare(join(directory, name)) : undefined;
    if (isDigest(sharing) && share !== undefined) shares.set(sharing, share);
  }
  return shares;
}

/** Files are written atomically, so one that is missing or malformed is being erased, or a crash interrupted that. */
async function readShare(path: string): Promise<SavedShare | undefined> {
  const text = await unlessAbsent(path, () => readFile(path, "utf8"));
  const parsed = v.safeParse(fileSchema, text);
  if (!parsed.success) return undefined;
  const { group, epoch, index, share } = parsed.output;
  return { group, epoch, index, share: scalars.from(fromHex(share)) };
}

/** Erases the temporary files of shares whose writing a crash interrupted. */
export async function eraseLeftovers(directory: string): Promise<void> {
  for (const name of await readdir(directory))
    if (/^\w+\.share\.[\d-]+\.tmp$/.test(name)) await eraseKeyFile(join(directory, name));
}

/** Writes a share durably. */
export async function saveShare(
  directory: string,
  sharing: Digest,
  saved: SavedShare,
): Promise<void> {
  const { group, epoch, index } = saved;
  const content = { version: 1, group, epoch, index, share: toHex(scalars.write(saved.share)) };
  await replaceFile(shareFile(directory, sharing), `${JSON.stringify(content, null, 2)}\n`);
}

/** Erases a share that is no longer needed. */
export function eraseShare(directory: string, sharing: Digest): Promise<void> {
  return eraseKeyFile(shareFile(directory, sharing));
}
