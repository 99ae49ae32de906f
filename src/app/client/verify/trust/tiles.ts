import { consistencyProof, type HashReader, nodeHash } from "../../../../core/crypto/index.ts";
import { call, entryBundleEndpoint, tileEndpoint, urlAt } from "../../../shared/api/index.ts";
import { type RequestOptions, ServerError } from "../../../shared/http/index.ts";

/** Hashes in a full tile (C2SP tlog-tiles). */
export const tileWidth = 256;
const hashBytes = 32;

/** The first `width` hashes of a tile. */
export interface Tile {
  readonly level: number;
  readonly index: number;
  readonly width: number;
}

/** The computation needs a tile that is not fetched yet. */
class MissingTileError extends Error {
  readonly tile: Tile;
  constructor(tile: Tile) {
    super(tilePath(tile));
    this.tile = tile;
  }
}

function tilePath({
  level,
  index,
  width,
}: Omit<Tile, "level"> & { level: number | "entries" }): string {
  return `${level}/${indexPath(index)}${width === tileWidth ? "" : `.p/${width}`}`;
}

/** Fetches the unverified hashes of a tile from a host. */
export async function fetchTile(
  server: string,
  tile: Tile,
  options: RequestOptions,
): Promise<Uint8Array> {
  const path = tilePath(tile);
  const hashes = await call(server, tileEndpoint, { path }, options);
  if (hashes.length === tile.width * hashBytes) return new Uint8Array(hashes);
  throw new ServerError(
    urlAt(server, tileEndpoint, { path }),
    200,
    "MALFORMED",
    `the tile has ${hashes.length} bytes`,
  );
}

/** Yields unverified leaves of a host's log, from the index `from` up to `size`. A malformed response yields wrong ones. */
export async function* fetchLeaves(
  server: string,
  { from, size }: { readonly from: number; readonly size: number },
  options: RequestOptions,
): AsyncGenerator<Uint8Array> {
  for (let first = from - (from % tileWidth); first < size; first += tileWidth) {
    const width = Math.min(tileWidth, size - first);
    const path = tilePath({ level: "entries", index: first / tileWidth, width });
    let rest = await call(server, entryBundleEndpoint, { path }, options);
    for (let index = first; index < first + width; index++) {
      const [high = 0, low = 0] = rest;
      const end = 2 + 256 * high + low;
      if (index >= from) yield rest.subarray(2, end);
      rest = rest.subarray(end);
    }
  }
}

/** Path of a tile by its index: 1 234 067 is `x001/x234/067`. */
function indexPath(index: number): string {
  const digits = String(index);
  const parts = digits.padStart(Math.ceil(digits.length / 3) * 3, "0").match(/.{3}/g) ?? [];
  return parts.map((part, i) => (i === parts.length - 1 ? part : `x${part}`)).join("/");
}

/**
 * Computes a proof that the log of `from` leaves is a prefix of the log of `to`, from tiles that any web server can
 * hold. The caller must verify it. Throws if a tile is unavailable.
 */
export async function consistencyFromTiles(
  fetch: (tile: Tile) => Promise<Uint8Array>,
  { from, to }: { readonly from: number; readonly to: number },
): Promise<readonly Uint8Array[]> {
  const tiles = new Map<string, Uint8Array>();
  const read: HashReader = (level, index) => {
    const tileLevel = Math.floor(level / 8);
    const width = 2 ** (level - 8 * tileLevel);
    const first = index * width;
    const tile = Math.floor(first / tileWidth);
    const complete = Math.floor(to / tileWidth ** tileLevel) - tile * tileWidth;
    const needed = { level: tileLevel, index: tile, width: Math.min(complete, tileWidth) };
    const bytes = tiles.get(tilePath(needed));
    if (bytes === undefined) throw new MissingTileError(needed);
    const offset = (first % tileWidth) * hashBytes;
    return subtreeRoot(bytes.subarray(offset, offset + width * hashBytes));
  };
  for (;;) {
    try {
      return consistencyProof(from, to, read);
    } catch (error) {
      if (!(error instanceof MissingTileError)) throw error;
      tiles.set(tilePath(error.tile), await fetch(error.tile));
    }
  }
}

/** Root over 2^k consecutive hashes. */
export function subtreeRoot(hashes: Uint8Array): Uint8Array {
  if (hashes.length <= hashBytes) return hashes;
  const half = hashes.length / 2;
  return nodeHash(subtreeRoot(hashes.subarray(0, half)), subtreeRoot(hashes.subarray(half)));
}
