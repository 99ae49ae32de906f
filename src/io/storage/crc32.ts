import { createRequire } from "node:module";
import { crc32 as portable } from "node:zlib";

type Crc32 = (bytes: Uint8Array, before: number) => number;

/** For fewer bytes, a call into an addon costs more than it saves. */
const acceleratedBytesMin = 2048;
let accelerated: Crc32 | undefined;

function load(): Crc32 {
  try {
    const name = `@node-rs/crc32-${process.platform}-${process.arch}-gnu`;
    return (createRequire(import.meta.url)(name) as { readonly crc32: Crc32 }).crc32;
  } catch {
    // The package is optional, and the results are the same.
    return portable;
  }
}

/** zlib's CRC-32. Where a library has the processor's instructions for it, this takes a quarter of the time. */
export function crc32(bytes: Uint8Array | string, before = 0): number {
  // An empty buffer may have no address, for which zlib returns 0.
  if (bytes.length === 0) return before;
  if (typeof bytes === "string" || bytes.length < acceleratedBytesMin)
    return portable(bytes, before);
  accelerated ??= load();
  return accelerated(bytes, before);
}
