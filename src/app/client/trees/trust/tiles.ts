import { consistencyProof, type HashReader, nodeHash } from "../../../../core/crypto/index.ts";
import { call, tileEndpoint, urlAt } from "../../../shared/api/index.ts";
import { type RequestOptions, ServerError } from "../../../shared/http/index.ts";

/** Hashes in a full tile (C2SP tlog-tiles). */
const tileWidth = 256;
const hashBytes = 32;

/** The computation needs a tile that is not fetched yet. */
class MissingTileError extends Error {
  readonly path: string;
  constructor(path: string) {
    super(path);
    this.path = path;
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
  server: string,
  { from, to }: { readonly from: number; readonly to: number },
  options: RequestOptions = {},
): Promise<readonly Uint8Array[]> {
  const tiles = new Map<string, Uint8Array>();
  const read: HashReader = (level, index) => {
    const tileLevel = Math.floor(level / 8);
    const width = 2 ** (level - 8 * tileLevel);
    const first = index * width;
    const tile = Math.floor(first / tileWidth);
    const complete = Math.floor(to / tileWidth ** tileLevel) - tile * tileWidth;
    const suffix = complete >= tileWidth ? "" : `.p/${complete}`;
    const path = `${tileLevel}/${indexPath(tile)}${suffix}`;
    const bytes = tiles.get(path);
    if (bytes === undefined) throw new MissingTileError(path);
    const offset = (first % tileWidth) * hashBytes;
    return subtreeRoot(bytes.subarray(offset, offset + width * hashBytes));
  };
  for (;;) {
    try {
      return consistencyProof(from, to, read);
    } catch (error) {
      if (!(error instanceof MissingTileError)) throw error;
      const url = urlAt(server, tileEndpoint, { path: error.path });
      const tile = await call(server, tileEndpoint, { path: error.path }, options);
      const width = Number(/\.p\/(\d+)$/.exec(error.path)?.[1] ?? tileWidth);
      if (tile.length !== width * hashBytes)
        throw new ServerError(url, 200, "MALFORMED", `the tile has ${tile.length} bytes`);
      tiles.set(error.path, tile);
    }
  }
}

/** Root over 2^k consecutive hashes. */
function subtreeRoot(hashes: Uint8Array): Uint8Array {
  if (hashes.length <= hashBytes) return hashes;
  const half = hashes.length / 2;
  return nodeHash(subtreeRoot(hashes.subarray(0, half)), subtreeRoot(hashes.subarray(half)));
}
