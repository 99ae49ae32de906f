import { syncBuiltinESMExports } from "node:module";
import { Transform } from "node:stream";
import zlib from "node:zlib";

function atOnce(unpack: (bytes: Buffer) => Buffer): Transform {
  const pieces: Buffer[] = [];
  return new Transform({
    transform(piece, _, done) {
      pieces.push(piece);
      done();
    },
    flush(done) {
      try {
        done(null, unpack(Buffer.concat(pieces)));
      } catch (error) {
        done(error as Error);
      }
    },
  });
}

/** Makes streams decompress without the thread pool, of whose work the simulated machine knows nothing. */
export function replaceCompression(): void {
  Object.defineProperties(zlib, {
    createGunzip: { value: () => atOnce(zlib.gunzipSync) },
    createInflateRaw: { value: () => atOnce(zlib.inflateRawSync) },
  });
  syncBuiltinESMExports();
}
