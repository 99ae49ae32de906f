import { type PublicKey, protocolVersions } from "../base/index.ts";

/**
 * How a genesis names its protocol version. Released clients refuse a genesis with an unknown field, and they compute
 * the network's identity from the fields that they know. So the version is an entry in the list of publishers: it
 * grants nothing, to a key that nobody has. Every release accepts it, and the identity covers it.
 */
interface PublisherEntry {
  readonly key: PublicKey;
  readonly name: string;
  readonly trees: readonly string[];
  readonly perHour?: number | undefined;
}

const reservedKey = "f".repeat(64) as PublicKey;

/** Returns the version that an entry names; `undefined` for any other publisher. */
function entryVersion({ key, name, trees, perHour }: PublisherEntry): number | undefined {
  const isEntry = key === reservedKey && trees.length === 0 && perHour === undefined;
  const digits = isEntry ? /^protocol-version-([1-9]\d{0,4})$/.exec(name)?.[1] : undefined;
  const version = Number(digits ?? protocolVersions.oldest);
  return version === protocolVersions.oldest ? undefined : version;
}

/** Returns the publishers as a genesis file lists them: with the entry that names the version. Version 1 has none. */
export function withProtocolEntry({
  publishers,
  protocol = protocolVersions.oldest,
}: {
  readonly publishers: readonly PublisherEntry[];
  readonly protocol?: number | undefined;
}): readonly PublisherEntry[] {
  const isListed = publishers.some((entry) => entryVersion(entry) === protocol);
  if (isListed || protocol === protocolVersions.oldest) return publishers;
  return [...publishers, { key: reservedKey, name: `protocol-version-${protocol}`, trees: [] }];
}

/**
 * Reads the version from the publishers in a genesis file, and removes its entry. If further publishers follow the
 * entry, it stays in the list, because the network's identity covers its position.
 */
export function withoutProtocolEntry(entries: readonly PublisherEntry[]): {
  readonly publishers: readonly PublisherEntry[];
  readonly protocol?: number;
} {
  const versions = entries.map(entryVersion);
  const index = versions.findIndex((version) => version !== undefined);
  const protocol = versions[index];
  if (protocol === undefined) return { publishers: entries };
  return { publishers: index === entries.length - 1 ? entries.slice(0, -1) : entries, protocol };
}
