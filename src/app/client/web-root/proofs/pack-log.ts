// Writes the tiles of the transparency log, from which clients compute consistency proofs.

import { defined, equalBytes, ok } from "../../../../core/base/index.ts";
import { rootOf } from "../../../../core/crypto/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { type Ref, readTile, topTileLevel } from "../../../shared/static-layout/index.ts";
import {
  invalidResponse,
  type ServerPool,
  smallHedgeMs,
  subtreeRoot,
  type Tile,
  tileWidth,
} from "../../verify/index.ts";
import type { PackStore } from "./pack-store.ts";

const concurrentTiles = 8;
const description = "the tiles of the transparency log";

interface Context {
  readonly pool: ServerPool;
  readonly store: PackStore;
  /** The log of the previous export. After a refounding, it need not be a prefix of the new one. */
  readonly old: { readonly ref: Ref | null; readonly size: number };
}

/** Writes the tiles that the previous export lacks, each verified against the head. Returns the top one. */
export async function packLog(context: Context, head: VerifiedHead): Promise<Ref | null> {
  let partial: Ref | null = null;
  for (const { tile, data } of await fetchPartialTiles(context.pool, head)) {
    const children: (Ref | null)[] = [...(await packFullTiles(context, tile, data)), partial];
    partial = await context.store.append({ data, children });
  }
  return partial;
}

/** Fetches the last tile of each level, lowest first. Together they determine the root. */
function fetchPartialTiles(
  pool: ServerPool,
  { logSize: size, logRoot }: VerifiedHead,
): Promise<readonly { readonly tile: Tile; readonly data: Uint8Array }[]> {
  const tiles = Array.from({ length: topTileLevel(size) + 1 }, (_, level) => {
    const hashes = Math.floor(size / tileWidth ** level);
    return { level, index: Math.floor(hashes / tileWidth), width: hashes % tileWidth };
  });
  return pool.first(
    description,
    async (server, signal) => {
      const fetch = async (tile: Tile) => ({
        tile,
        data:
          tile.width === 0
            ? new Uint8Array(0)
            : await pool.sources.of(server).tile(tile, { signal }),
      });
      const fetched = await Promise.all(tiles.map(fetch));
      const hashes = fetched.toReversed().flatMap(({ data }) => completeSubtrees(data));
      return equalBytes(rootOf({ size, hashes }), logRoot)
        ? ok(fetched)
        : invalidResponse("its tiles do not match the checkpoint");
    },
    { hedgeMs: smallHedgeMs },
  );
}

function completeSubtrees(hashes: Uint8Array): readonly Uint8Array[] {
  if (hashes.length === 0) return [];
  const split = 2 ** (31 - Math.clz32(hashes.length));
  return [subtreeRoot(hashes.subarray(0, split)), ...completeSubtrees(hashes.subarray(split))];
}

/** Writes the full tiles whose roots are the `hashes` of `parent`. */
async function packFullTiles(
  context: Context,
  parent: Tile,
  hashes: Uint8Array,
): Promise<readonly Ref[]> {
  if (parent.level === 0) return [];
  const { pool, store, old } = context;
  const before = await readTile(store.read, old, parent);
  const hashAt = (data: Uint8Array, i: number): Uint8Array => data.subarray(32 * i, 32 * i + 32);
  const refs: Ref[] = [];
  for (
    let i = 0;
    before?.children[i] &&
    i < parent.width &&
    equalBytes(hashAt(before.data, i), hashAt(hashes, i));
    i++
  )
    refs.push(defined(before.children[i] ?? undefined, "a shared tile"));
  while (refs.length < parent.width) {
    const batch = Array.from(
      { length: Math.min(concurrentTiles, parent.width - refs.length) },
      async (_, offset) => {
        const i = refs.length + offset;
        const tile = {
          level: parent.level - 1,
          index: parent.index * tileWidth + i,
          width: tileWidth,
        };
        return { tile, data: await fetchFullTile(pool, tile, hashAt(hashes, i)) };
      },
    );
    for (const { tile, data } of await Promise.all(batch))
      refs.push(await store.append({ data, children: await packFullTiles(context, tile, data) }));
  }
  return refs;
}

function fetchFullTile(pool: ServerPool, tile: Tile, root: Uint8Array): Promise<Uint8Array> {
  return pool.first(description, async (server, signal) => {
    const data = await pool.sources.of(server).tile(tile, { signal });
    return equalBytes(subtreeRoot(data), root)
      ? ok(data)
      : invalidResponse("a tile does not match the checkpoint");
  });
}
