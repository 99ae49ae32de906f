import type { Digest } from "../../../../core/base/index.ts";
import { logKeys } from "../keys.ts";
import {
  type EpochSnapshot,
  encodeSnapshotRef,
  filesOf,
  type ListedFiles,
  readSnapshotRef,
  type SnapshotStores,
  withOwnFiles,
} from "./stored-snapshots.ts";

/** The most and the least space that a state takes in its store, as multiples of the size of its snapshot. */
const stateFactor = { most: 2, least: 1 };

/** Which snapshots may be fetched. */
export interface Allotment {
  readonly admitted: ReadonlySet<Digest>;
  /** How much more room the first other snapshot would need, bytes. */
  readonly lackingBytes: number;
  /** The allotment holds at least until the disk has less room than this, bytes. */
  readonly roomMinBytes: number;
}

type Sizes = ReadonlyMap<Digest, number>;

/**
 * Divides the disk among the `offered` snapshots and the newest that was ever offered, and removes all other fetched
 * pieces. Newer ones come first. A snapshot is admitted if all newer ones are, and any of them could be installed beside
 * the pieces of all. The result depends only on the size of the disk, and not on what has been fetched so far. If
 * pieces cannot be removed, it calls `onKept` with the error, and they count as used space.
 */
export function allotSpace(
  stores: SnapshotStores,
  offered: readonly EpochSnapshot[],
  roomBytes: () => number,
  onKept: (error: unknown) => void,
): Promise<Allotment> {
  const { state, snapshots: files } = stores;
  return withOwnFiles(stores, async ({ sizes: own }, keepOnly) => {
    // Bound: one offer for each known source, one for all strangers, and the newest; `snapshotPiecesMax` for each list.
    const candidates = new Map<Digest, ListedFiles>();
    for (const snapshot of candidatesAmong(state, offered))
      candidates.set(snapshot.digest, await filesOf(files, [snapshot]));
    const keep = (digests: Pick<ReadonlySet<Digest>, "has">): Promise<void> =>
      keepOnly(
        [...candidates].map(([digest, all]) =>
          digests.has(digest) ? all : { ...all, sizes: new Map([[digest, 0]]) },
        ),
      ).catch(onKept);
    await keep(candidates);
    const names = new Set(await files.names());
    const listed = new Map([...candidates.values()].flatMap(({ sizes }) => [...sizes]));
    const fetchedBytes = sumOf(listed, (name) => names.has(name) && !own.has(name));
    const { spareBytes, ...result } = divide(candidates, {
      own,
      ownBytes: sumOf(own, (name) => names.has(name)),
      budget: roomBytes() + fetchedBytes,
    });
    if (result.admitted.size < candidates.size) await keep(result.admitted);
    const isUnlimited = spareBytes === Number.POSITIVE_INFINITY;
    return { ...result, roomMinBytes: isUnlimited ? 0 : roomBytes() - spareBytes };
  });
}

/** Sorts the snapshots, the newest first. It records that one, so that its pieces survive a restart. */
function candidatesAmong(
  state: SnapshotStores["state"],
  offered: readonly EpochSnapshot[],
): readonly EpochSnapshot[] {
  const marked = readSnapshotRef(state, logKeys.fetching);
  const sorted = [offered, marked ?? []].flat().sort((a, b) => b.epoch - a.epoch);
  const [newest] = sorted;
  if (newest !== undefined && newest.digest !== marked?.digest)
    state.write([[logKeys.fetching, encodeSnapshotRef(newest)]]);
  return sorted.filter((one) => one !== marked || one === newest);
}

/** `budget` is the room that the disk would have without any fetched piece. */
function divide(
  candidates: ReadonlyMap<Digest, ListedFiles>,
  { own, ownBytes, budget }: { own: Sizes; ownBytes: number; budget: number },
): Omit<Allotment, "roomMinBytes"> & { readonly spareBytes: number } {
  const admitted = new Set<Digest>();
  let [downloadBytes, growthBytes, spareBytes] = [0, 0, Number.POSITIVE_INFINITY];
  for (const [digest, { sizes }] of candidates) {
    const newBytes = sumOf(sizes, (name) => !own.has(name));
    // An installation removes the host's own snapshots, and overwrites the state that they were made from.
    const installBytes =
      (1 + stateFactor.most) * sumOf(sizes, () => true) - (1 + stateFactor.least) * ownBytes;
    downloadBytes += newBytes;
    growthBytes = Math.max(growthBytes, installBytes - newBytes);
    const leftBytes = budget - downloadBytes - growthBytes;
    if (leftBytes < 0) return { admitted, lackingBytes: -leftBytes, spareBytes };
    admitted.add(digest);
    spareBytes = leftBytes;
  }
  return { admitted, lackingBytes: 0, spareBytes };
}

function sumOf(sizes: Sizes, counts: (name: Digest) => boolean): number {
  let sum = 0;
  for (const [name, bytes] of sizes) if (counts(name)) sum += bytes;
  return sum;
}
