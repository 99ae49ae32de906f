import { type PublicKey, protocolVersions } from "../base/index.ts";

/**
 * How a genesis names its protocol version. Released clients refuse a genesis with an unknown field, and they compute
 * the network's identity from the fields that they know. So the version is the last entry in the list of publishers: it
 * grants nothing, to a key that nobody has. Every release accepts it, and the identity covers it.
 */
interface PublisherEntry {
  readonly key: PublicKey;
  readonly name: string;
  readonly trees: readonly string[];
  readonly perHour?: number | undefined;
}

const reservedKey = "f".repeat(64) as PublicKey;

/** Returns the entry that names a version. Version 1 has none. */
export function protocolEntry(
  protocol: number = protocolVersions.oldest,
): readonly PublisherEntry[] {
  if (protocol === protocolVersions.oldest) return [];
  return [{ key: reservedKey, name: `protocol-version-${protocol}`, trees: [] }];
}

/** Separates the publishers in a genesis file from the entry that names the version. */
export function withoutProtocolEntry(entries: readonly PublisherEntry[]): {
  readonly publishers: readonly PublisherEntry[];
  readonly protocol?: number;
} {
  const last = entries.at(-1);
  const isEntry =
    last?.key === reservedKey && last.trees.length === 0 && last.perHour === undefined;
  const digits = isEntry ? /^protocol-version-([1-9]\d{0,4})$/.exec(last.name)?.[1] : undefined;
  const protocol = Number(digits ?? protocolVersions.oldest);
  if (protocol === protocolVersions.oldest) return { publishers: entries };
  return { publishers: entries.slice(0, -1), protocol };
}
