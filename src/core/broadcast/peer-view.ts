import { assert, concatBytes, type Prng, type PublicKey, utf8 } from "../base/index.ts";
import { sha256Bytes } from "../crypto/index.ts";
import { isCurrent, type MirrorRecord, type SignedRecord } from "./mirror-record.ts";

/** Most neighbours of a host. */
const slotsMax = 16;
/** Records kept besides those of neighbours. They replace neighbours that are gone, and are passed on. */
const othersMax = 48;
/** Dropped hosts that are remembered. Each returns only with a record that is newer than its removal. */
const goneMax = 256;
assert(goneMax >= slotsMax + othersMax, "if all known hosts are dropped, all are remembered");

/**
 * Returns the place of a host: its IPv4 /16, its IPv6 /32, or the last two labels of its domain. An attacker has many
 * addresses in one place, but rarely in many. For test networks, every URL on the local machine is a place of its own.
 */
export function placeOf(url: string): string {
  // One host has many spellings: 203.0.113.7 is also 3405803783 and 0xcb007107.
  const host = URL.canParse(url) ? new URL(url).hostname : "";
  if (/^(127\.|localhost$|\[::1\]$)/.test(host)) return url;
  if (/^\d+(\.\d+){3}$/.test(host)) return host.split(".").slice(0, 2).join(".");
  if (host.startsWith("["))
    return Array.from(host.slice(1, -1).split(":").slice(0, 2), (group) => group || "0").join(":");
  return host.replace(/\.$/, "").split(".").slice(-2).join(".");
}

/** Returns a number for each slot, which only the owner of `secret` can predict. */
function numbersOf(secret: Uint8Array, text: string): readonly number[] {
  const bytes = concatBytes([0, 1].map((i) => sha256Bytes(secret, Uint8Array.of(i), utf8(text))));
  assert(bytes.length === 4 * slotsMax, "every slot has a number");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  return Array.from({ length: slotsMax }, (_, i) => view.getUint32(4 * i));
}

/** A record with its rank in each slot: by its place, then by its key. The lowest rank wins. */
interface Candidate {
  readonly record: SignedRecord;
  readonly byPlace: readonly number[];
  readonly byKey: readonly number[];
}

/**
 * The neighbours of a host: a uniform sample of all hosts that it heard of, no matter how often (the min-wise samplers
 * of Brahms: Bortnikov et al. 2009). So an attacker's share of the neighbours is its share of all hosts, and all hosts
 * in one place count as one.
 */
export class PeerView {
  /** Each slot keeps the offered record with the lowest rank in it. */
  readonly #slots = Array<Candidate | undefined>(slotsMax).fill(undefined);
  /** Cached from the slots until one of them changes. */
  #neighbours: readonly SignedRecord[] | undefined;
  /** Bound: `othersMax` (48), each for an hour at most; a random one makes room. */
  readonly #others = new Map<PublicKey, SignedRecord>();
  /** Dropped host → when, POSIX seconds. Bound: `goneMax` (256); the oldest is dropped. */
  readonly #goneS = new Map<PublicKey, number>();
  readonly #random: Prng;
  #secret: Uint8Array;
  readonly #isOther: (key: PublicKey) => boolean;

  /** `secret`: 32 bytes that nobody else knows. `isOther`: false for this host's own key. */
  constructor(by: {
    readonly random: Prng;
    readonly secret: Uint8Array;
    readonly isOther: (key: PublicKey) => boolean;
  }) {
    assert(by.secret.length === 32, "a secret has 32 bytes");
    this.#random = by.random;
    this.#secret = by.secret;
    this.#isOther = by.isOther;
  }

  /** Records of the neighbours, each once. */
  get neighbours(): readonly SignedRecord[] {
    this.#neighbours ??= [...new Set(this.#slots)].flatMap((one) => one?.record ?? []);
    return this.#neighbours;
  }

  /** Number of known records. Bounded, whatever the size of the network. */
  get size(): number {
    return this.neighbours.length + this.#others.size;
  }

  get(key: PublicKey): SignedRecord | undefined {
    return this.neighbours.find((one) => one.key === key) ?? this.#others.get(key);
  }

  /** Whether {@link offer} would accept a record: it is of another host, newer than the known one, and valid. */
  isNews(record: MirrorRecord, nowS: number): boolean {
    const { key, madeS } = record;
    const knownS = Math.max(this.get(key)?.madeS ?? 0, this.#goneS.get(key) ?? 0);
    return this.#isOther(key) && madeS > knownS && isCurrent(record, nowS);
  }

  /** Takes a verified record. Returns false if it is no news. */
  offer(record: SignedRecord, nowS: number): boolean {
    const { key } = record;
    if (!this.isNews(record, nowS)) return false;
    this.#others.delete(key);
    if (!this.#place(record)) this.#keepOther(record);
    this.#assertInvariants();
    return true;
  }

  /** Puts a record into the slots where it outranks the present one, or updates it. Returns whether there are any. */
  #place(record: SignedRecord): boolean {
    assert(this.#isOther(record.key), "no host is its own neighbour");
    const byPlace = numbersOf(this.#secret, placeOf(record.url));
    const candidate = { record, byPlace, byKey: numbersOf(this.#secret, record.key) };
    let isPlaced = false;
    for (const [i, taken] of this.#slots.entries()) {
      if (taken !== undefined && !comesFirst(candidate, taken, i)) continue;
      this.#slots[i] = candidate;
      this.#neighbours = undefined;
      isPlaced = true;
    }
    return isPlaced;
  }

  #keepOther(record: SignedRecord): void {
    if (this.#others.size >= othersMax) {
      const keys = [...this.#others.keys()];
      this.#others.delete(keys[this.#random.below(keys.length)] ?? record.key);
    }
    this.#others.set(record.key, record);
    assert(this.#others.size <= othersMax, "records of others are bounded");
  }

  /** Drops a host that did not answer, or lied. Others take its slots. */
  drop(key: PublicKey, nowS: number): void {
    this.#goneS.delete(key);
    this.#goneS.set(key, nowS);
    for (const oldest of this.#goneS.keys())
      if (this.#goneS.size > goneMax) this.#goneS.delete(oldest);
    this.#others.delete(key);
    this.#remove((record) => record.key === key);
    assert(this.get(key) === undefined, "a dropped host is forgotten");
    this.#assertInvariants();
  }

  /** Drops hosts whose records expired. A live host has signed a newer one. */
  expire(nowS: number): void {
    const isOld = (record: SignedRecord): boolean => !isCurrent(record, nowS);
    for (const [key, record] of this.#others) if (isOld(record)) this.#others.delete(key);
    this.#remove(isOld);
    this.#assertInvariants();
  }

  /** Removes records from the slots, and fills these again from all other known records. */
  #remove(isOut: (record: SignedRecord) => boolean): void {
    const left = this.neighbours.filter((record) => !isOut(record));
    if (left.length === this.neighbours.length) return;
    for (const [i, taken] of this.#slots.entries())
      if (taken !== undefined && isOut(taken.record)) this.#slots[i] = undefined;
    this.#neighbours = undefined;
    for (const record of [...left, ...this.#others.values()])
      if (this.#place(record)) this.#others.delete(record.key);
    assert(!this.neighbours.some(isOut), "a removed record does not return");
  }

  /** Forgets all records and samples by a new secret, since the present neighbours may collude. */
  renew(): void {
    this.#secret = sha256Bytes(this.#secret);
    this.#slots.fill(undefined);
    this.#neighbours = undefined;
    this.#others.clear();
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const known = [...this.neighbours, ...this.#others.values()];
    assert(new Set(known.map(({ key }) => key)).size === known.length, "a host is known once");
    assert(known.length === 0 || !this.#slots.includes(undefined), "known hosts fill all slots");
    assert(
      known.every(({ key, madeS }) => madeS > (this.#goneS.get(key) ?? 0)),
      "a dropped host returns only with a newer record",
    );
    assert(this.#goneS.size <= goneMax, "the dropped hosts that are remembered are bounded");
  }

  /** Returns a random neighbour. */
  pick(): SignedRecord | undefined {
    const { neighbours } = this;
    return neighbours[this.#random.below(neighbours.length)];
  }

  /** Returns up to `count` random known records, to pass on. */
  sample(count: number): readonly SignedRecord[] {
    return this.#random.shuffled([...this.neighbours, ...this.#others.values()]).slice(0, count);
  }
}

/** Whether `one` wins a slot against `other`. */
function comesFirst(one: Candidate, other: Candidate, slot: number): boolean {
  if (one.record.key === other.record.key) return true;
  const [place, otherPlace] = [one.byPlace[slot] ?? 0, other.byPlace[slot] ?? 0];
  return place === otherPlace
    ? (one.byKey[slot] ?? 0) < (other.byKey[slot] ?? 0)
    : place < otherPlace;
}
