/**
 * A filter covers only this many characters of a key: the key space and 80 bits of a digest. It thus also answers for a
 * range of keys that share a digest, such as the history of one path.
 */
const prefixLength = 22;
/** With these, about one absent key in 250 passes a filter. */
const bitsPerKey = 12;
const probes = 6;

/** Hashes the prefix of a key, by FNV-1a. The hash is part of the data format. */
export function prefixHash(key: string): number {
  let hash = 0x811c9dc5;
  const length = Math.min(key.length, prefixLength);
  for (let i = 0; i < length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return hash;
}

/** Returns the {@link prefixHash} of all keys between two keys; `undefined` if their prefixes may differ. */
export function rangeHash(start: string, end: string): number | undefined {
  const isShared = start.length >= prefixLength && end.startsWith(start.slice(0, prefixLength));
  return isShared ? prefixHash(start) : undefined;
}

function bitOf(hash: number, probe: number, filter: Uint8Array): number {
  const seeded = (hash + Math.imul(probe, 0x9e3779b9)) | 0;
  const mixed = Math.imul(seeded ^ (seeded >>> 16), 0x85ebca6b);
  return (Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35) >>> 2) % (8 * filter.length);
}

/** Builds a Bloom filter from the hashes of at least one key. */
export function buildFilter(hashes: readonly number[]): Uint8Array {
  const filter = new Uint8Array(Math.ceil((hashes.length * bitsPerKey) / 8));
  for (const hash of hashes)
    for (let probe = 0; probe < probes; probe++) {
      const bit = bitOf(hash, probe, filter);
      filter[bit >>> 3] = (filter[bit >>> 3] ?? 0) | (1 << (bit & 7));
    }
  return filter;
}

/** Returns false only if the filter was not built from this hash. */
export function mayContain(filter: Uint8Array, hash: number): boolean {
  for (let probe = 0; probe < probes; probe++) {
    const bit = bitOf(hash, probe, filter);
    if (((filter[bit >>> 3] ?? 0) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
}
