import { assert, BoundedMap, concatBytes, type Prng, type PublicKey, utf8 } from "../base/index.ts";
import { sha256Bytes } from "../crypto/index.ts";
import { isCurrent, type MirrorRecord, type SignedRecord } from "./mirror-record.ts";

/** Maximum number of neighbours. */
const slotsMax = 16;
/** Spare records, besides those of neighbours. They replace neighbours that are gone, and are gossiped. */
const sparesMax = 48;
/** Dropped hosts that are remembered. Each returns only with a record that is newer than its removal. */
const droppedMax = 256;
assert(droppedMax >= slotsMax + sparesMax, "if all known hosts are dropped, all are remembered");

/**
 * Returns the network location of a host: its IPv4 /16, its IPv6 /32, or the last two labels of its domain. An attacker
 * has many addresses in one location, but rarely in many. For test networks, every loopback URL is a location of its
 * own.
 */
export function networkLocation(url: string): string {
  // One host has many spellings: 203.0.113.7 is also 3405803783 and 0xcb007107.
  const host = URL.canParse(url) ? new URL(url).hostname : "";
  if (/^(127\.|localhost$|\[::1\]$)/.test(host)) return url;
  if (/^\d+(\.\d+){3}$/.test(host)) return host.split(".").slice(0, 2).join(".");
  if (host.startsWith("["))
    return Array.from(host.slice(1, -1).split(":").slice(0, 2), (group) => group || "0").join(":");
  return host.replace(/\.$/, "").split(".").slice(-2).join(".");
}

/** Returns a rank for each slot, which only the owner of `secret` can predict. */
function slotRanks(secret: Uint8Array, text: string): readonly number[] {
  const bytes = concatBytes([0, 1].map((i) => sha256Bytes(secret, Uint8Array.of(i), utf8(text))));
  assert(bytes.length === 4 * slotsMax, "every slot has a rank");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: slotsMax }, (_, i) => view.getUint32(4 * i));
}

/** A record with its rank in each slot: by its network location, then by its key. The lowest rank wins. */
interface Candidate {
  readonly record: SignedRecord;
  readonly byLocation: readonly number[];
  readonly byKey: readonly number[];
}

/**
 * The neighbours of a host: a uniform sample of all hosts that it has learnt of, no matter how often (the min-wise
 * samplers of Brahms: Bortnikov et al. 2009). So an attacker's share of the neighbours is its share of all hosts, and
 * all hosts in one network location count as one.
 */
export class PeerView {
  /** Each slot keeps the offered record with the lowest rank in it. */
  readonly #slots = Array<Candidate | undefined>(slotsMax).fill(undefined);
  /** Cached from the slots until one of them changes. */
  #neighbours: readonly SignedRecord[] | undefined;
  /** Bound: `sparesMax` (48), each for an hour at most; a random one is evicted. */
  readonly #spares = new Map<PublicKey, SignedRecord>();
  /** Dropped host → when, POSIX seconds. */
  readonly #droppedAtS = new BoundedMap<PublicKey, number>(droppedMax, "oldest");
  readonly #random: Prng;
  #secret: Uint8Array;
  readonly #isOther: (key: PublicKey) => boolean;

  /** `secret`: 32 bytes known only to this host. `isOther`: false for this host's own key. */
  constructor(options: {
    readonly random: Prng;
    readonly secret: Uint8Array;
    readonly isOther: (key: PublicKey) => boolean;
  }) {
    assert(options.secret.length === 32, "a secret has 32 bytes");
    this.#random = options.random;
    this.#secret = options.secret;
    this.#isOther = options.isOther;
  }

  /** Records of the neighbours, each once. */
  get neighbours(): readonly SignedRecord[] {
    this.#neighbours ??= [...new Set(this.#slots)].flatMap((candidate) => candidate?.record ?? []);
    return this.#neighbours;
  }

  /** Number of known records. Bounded, whatever the size of the network. */
  get size(): number {
    return this.neighbours.length + this.#spares.size;
  }

  get(key: PublicKey): SignedRecord | undefined {
    return this.neighbours.find((record) => record.key === key) ?? this.#spares.get(key);
  }

  /** Whether {@link offer} would accept a record: it is of another host, newer than the known one, and valid. */
  isFresh(record: MirrorRecord, nowS: number): boolean {
    const { key, madeS } = record;
    const knownS = Math.max(this.get(key)?.madeS ?? 0, this.#droppedAtS.get(key) ?? 0);
    return this.#isOther(key) && madeS > knownS && isCurrent(record, nowS);
  }

  /** Adds a verified record. Returns false unless {@link isFresh} holds for it. */
  offer(record: SignedRecord, nowS: number): boolean {
    const { key } = record;
    if (!this.isFresh(record, nowS)) return false;
    this.#spares.delete(key);
    if (!this.#assignSlots(record)) this.#keepSpare(record);
    this.#assertInvariants();
    return true;
  }

  /**
   * Puts a record into every slot where it outranks or updates the current one. Returns whether there was such a slot.
   */
  #assignSlots(record: SignedRecord): boolean {
    assert(this.#isOther(record.key), "no host is its own neighbour");
    const byLocation = slotRanks(this.#secret, networkLocation(record.url));
    const candidate = { record, byLocation, byKey: slotRanks(this.#secret, record.key) };
    let isAssigned = false;
    for (const [i, incumbent] of this.#slots.entries()) {
      if (incumbent !== undefined && !outranks(candidate, incumbent, i)) continue;
      this.#slots[i] = candidate;
      this.#neighbours = undefined;
      isAssigned = true;
    }
    return isAssigned;
  }

  #keepSpare(record: SignedRecord): void {
    if (this.#spares.size >= sparesMax) {
      const keys = [...this.#spares.keys()];
      this.#spares.delete(keys[this.#random.below(keys.length)] ?? record.key);
    }
    this.#spares.set(record.key, record);
    assert(this.#spares.size <= sparesMax, "spare records are bounded");
  }

  /** Drops a host that did not respond, or sent invalid data. Others take its slots. */
  drop(key: PublicKey, nowS: number): void {
    this.#droppedAtS.delete(key);
    this.#droppedAtS.set(key, nowS);
    this.#spares.delete(key);
    this.#remove((record) => record.key === key);
    assert(this.get(key) === undefined, "a dropped host is forgotten");
    this.#assertInvariants();
  }

  /** Drops hosts whose records expired. A live host has signed a newer one. */
  expire(nowS: number): void {
    const isExpired = (record: SignedRecord): boolean => !isCurrent(record, nowS);
    for (const [key, record] of this.#spares) if (isExpired(record)) this.#spares.delete(key);
    this.#remove(isExpired);
    this.#assertInvariants();
  }

  /** Removes records from the slots, and fills these again from all other known records. */
  #remove(shouldRemove: (record: SignedRecord) => boolean): void {
    const remaining = this.neighbours.filter((record) => !shouldRemove(record));
    if (remaining.length === this.neighbours.length) return;
    for (const [i, incumbent] of this.#slots.entries())
      if (incumbent !== undefined && shouldRemove(incumbent.record)) this.#slots[i] = undefined;
    this.#neighbours = undefined;
    for (const record of [...remaining, ...this.#spares.values()])
      if (this.#assignSlots(record)) this.#spares.delete(record.key);
    assert(!this.neighbours.some(shouldRemove), "a removed record does not return");
  }

  /** Forgets all records and samples with a new secret, since the current neighbours may be colluding. */
  renew(): void {
    this.#secret = sha256Bytes(this.#secret);
    this.#slots.fill(undefined);
    this.#neighbours = undefined;
    this.#spares.clear();
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const known = [...this.neighbours, ...this.#spares.values()];
    assert(new Set(known.map(({ key }) => key)).size === known.length, "a host is known once");
    assert(known.length === 0 || !this.#slots.includes(undefined), "known hosts fill all slots");
    assert(
      known.every(({ key, madeS }) => madeS > (this.#droppedAtS.get(key) ?? 0)),
      "a dropped host returns only with a newer record",
    );
  }

  /** Returns a random neighbour. */
  pick(): SignedRecord | undefined {
    const { neighbours } = this;
    return neighbours[this.#random.below(neighbours.length)];
  }

  /** Returns up to `count` random known records, for gossip. */
  sample(count: number): readonly SignedRecord[] {
    return this.#random.shuffled([...this.neighbours, ...this.#spares.values()]).slice(0, count);
  }
}

/** Whether `challenger` wins a slot against `incumbent`. */
function outranks(challenger: Candidate, incumbent: Candidate, slot: number): boolean {
  if (challenger.record.key === incumbent.record.key) return true;
  const rank = challenger.byLocation[slot] ?? 0;
  const incumbentRank = incumbent.byLocation[slot] ?? 0;
  return rank === incumbentRank
    ? (challenger.byKey[slot] ?? 0) < (incumbent.byKey[slot] ?? 0)
    : rank < incumbentRank;
}
