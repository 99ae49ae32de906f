// An import asks for no compression. A response may have a `Content-Encoding` all the same, for one of two reasons: the
// server has compressed the file, or it labels a file that is stored in that format.

import type { Transform } from "node:stream";
import {
  createBrotliDecompress,
  createGunzip,
  createInflate,
  createZstdDecompress,
} from "node:zlib";

/** The name of a coding, its decoder, and the file extensions of the same format. */
const codings: readonly (readonly [RegExp, () => Transform, RegExp])[] = [
  [/^(x-)?gzip$/, createGunzip, /^(gz|tgz|bgz|svgz)$/],
  [/^br$/, createBrotliDecompress, /^br$/],
  [/^zstd$/, createZstdDecompress, /^(zst|tzst)$/],
  [/^deflate$/, createInflate, /^zz$/],
];

/** Returns what creates the decoder for a response to `url`, or `undefined` if its bytes are those of the file. */
export function decoderFor(
  url: string,
  headers: Readonly<Record<string, unknown>>,
): (() => Transform) | undefined {
  const coding = String(headers["content-encoding"]).toLowerCase();
  const [, createDecoder, format] = codings.find(([name]) => name.test(coding)) ?? [];
  const name = new URL(url).pathname.split("/").at(-1) ?? "";
  const extensions = name.toLowerCase().split(".").slice(1);
  // Apache labels a file by each of its extensions, as in `a.gz.sha256`. A server that compresses says so in `Vary`.
  const isNegotiated = /accept-encoding/i.test(String(headers["vary"]));
  const isStored = extensions.slice(isNegotiated ? -1 : 0).some((one) => format?.test(one));
  return isStored ? undefined : createDecoder;
}
