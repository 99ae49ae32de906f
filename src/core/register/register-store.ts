import {
  assert,
  bigEndian,
  concatBytes,
  type Digest,
  defined,
  fromHex,
  limits,
  type PublicKey,
  readBigEndian,
  toHex,
} from "../base/index.ts";
import { encode } from "../codec/index.ts";
import {
  isLater,
  type Proposal,
  proposalValue,
  supersedes,
  type Timestamp,
  timestampMax,
} from "./proposal.ts";
import { encodeRecord, type RegisterRecord } from "./record.ts";

/** Read access to a store, which may be far larger than memory. */
export interface RegisterView {
  get(key: string): Uint8Array | undefined;
  /** Entries with `start` ≤ key < `end`, in ascending key order, or descending with `reverse`. */
  range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
  }): Iterable<readonly [string, Uint8Array]>;
  /** The keys of a range, in ascending order. */
  keys(range: { readonly start: string; readonly end: string }): readonly string[];
}

/** Changes to the store, applied together or not at all; `undefined` removes a key. */
export type RegisterWrites = ReadonlyMap<string, Uint8Array | undefined>;

/**
 * Keys of the store. The current and the older records of a name are adjacent; proposals have their own prefix. `!`
 * sorts before every character that a name may contain.
 */
export const registerKeys = {
  /** All records and proposals lie between these keys. */
  start: "p/",
  end: "r0",
  /** Before the first name that begins with `prefix`. */
  from: (prefix: string): string => `r/${prefix}`,
  newest: (name: string): string => `r/${name}!c`,
  old: (name: string, { n, client }: Timestamp): string => `r/${name}!o${padded(n)}${client}`,
  /** All older records of a name lie between these keys. */
  past: (name: string): { start: string; end: string } => ({
    start: `r/${name}!o`,
    end: `r/${name}!p`,
  }),
  open: (name: string, client: PublicKey): string => `p/${name}!${client}`,
  /** After all records of a name. */
  after: (name: string): string => `r/${name}!~`,
  /** All accounts lie between these keys. */
  accounts: { start: "b/", end: "b0" },
  /** The account of a client: how many bytes are stored on its behalf. */
  bytesOf: (client: PublicKey): string => `b/${client}`,
} as const;

const newestKey = /^r\/([^!]+)!c$/;

/** The name whose current record is stored under `key`; `undefined` for other keys. */
export function nameFromKey(key: string): string | undefined {
  return newestKey.exec(key)?.[1];
}

function padded(n: number): string {
  return n.toString(16).padStart(14, "0");
}

/** Fixed-length header of every stored record and proposal. It identifies them, so the rest is rarely decoded. */
export interface StoredHeader {
  readonly id: Digest;
  readonly at: Timestamp;
}

const idBytes = 32;
const timeBytes = 6;
const keyBytes = 32;
/** The last byte is reserved. */
const headerBytes = idBytes + timeBytes + keyBytes + 1;
assert(timestampMax < 256 ** timeBytes, "every timestamp fits a header");
assert(2 * limits.registerBytesPerClientMax < 256 ** 6, "every account fits six bytes");

function withHeader({ id, at }: StoredHeader, wire: Uint8Array): Uint8Array {
  assert(id.length === 2 * idBytes, "an id has 32 bytes");
  assert(at.client.length === 2 * keyBytes, "a key has 32 bytes");
  const time = [bigEndian(at.n, timeBytes), fromHex(at.client)];
  return concatBytes([fromHex(id), ...time, new Uint8Array(1), wire]);
}

/** Id of a stored record or proposal. */
export function storedId(stored: Uint8Array): Digest {
  return toHex(stored.subarray(0, idBytes)) as Digest;
}

/** Reads the header of a stored record or proposal. */
export function storedHeader(stored: Uint8Array): StoredHeader {
  assert(stored.length >= headerBytes, "every record and proposal has a header");
  const n = readBigEndian(stored, idBytes, idBytes + timeBytes);
  const client = toHex(stored.subarray(idBytes + timeBytes, headerBytes - 1)) as PublicKey;
  return { id: storedId(stored), at: { n, client } };
}

/** The encoded record or proposal after the header. */
export function storedWire(stored: Uint8Array): Uint8Array {
  return stored.subarray(headerBytes);
}

/** One request's access to the registers of a server. Reads from a view and buffers the writes. */
export class RegisterStore {
  readonly #view: RegisterView;
  /** Bound: eight entries, the most that a request writes. */
  readonly #writes = new Map<string, Uint8Array | undefined>();
  /**
   * Caches reads and writes, because a request accesses the same few entries many times. Bound: the entries that one
   * request accesses, up to `registersListedMax` for a listing.
   */
  readonly #cache = new Map<string, Uint8Array | undefined>();

  constructor(view: RegisterView) {
    this.#view = view;
  }

  get writes(): RegisterWrites {
    return this.#writes;
  }

  #get(key: string): Uint8Array | undefined {
    if (!this.#cache.has(key)) this.#cache.set(key, this.#view.get(key));
    return this.#cache.get(key);
  }

  #set(key: string, value: Uint8Array | undefined): void {
    this.#cache.set(key, value);
    this.#writes.set(key, value);
  }

  /** Header of the current record; {@link newest} returns the record. */
  currentHeader(name: string): StoredHeader | undefined {
    const stored = this.#get(registerKeys.newest(name));
    return stored && storedHeader(stored);
  }

  /** The encoded current record. */
  newest(name: string): Uint8Array | undefined {
    const stored = this.#get(registerKeys.newest(name));
    return stored && storedWire(stored);
  }

  /** Encoded older records, as many as are kept, the latest first. */
  *past(name: string): Iterable<Uint8Array> {
    for (const [, stored] of this.#view.range({ ...registerKeys.past(name), reverse: true }))
      yield storedWire(stored);
  }

  /** Header of the client's last proposal for a name. */
  proposalHeader(name: string, client: PublicKey): StoredHeader | undefined {
    const stored = this.#get(registerKeys.open(name, client));
    return stored && storedHeader(stored);
  }

  /** The client's last proposal for a name, encoded. */
  proposalOf(name: string, client: PublicKey): Uint8Array | undefined {
    const stored = this.#get(registerKeys.open(name, client));
    return stored && storedWire(stored);
  }

  /** Stores a proposal, which replaces the client's previous one. */
  propose(proposal: Proposal): void {
    const { name, at, id } = proposal;
    const previous = this.proposalHeader(name, at.client);
    const isNext = previous === undefined || previous.id === id || isLater(at, previous.at);
    assert(isNext, "a proposal replaces only an earlier one");
    const wire = encode(proposalValue(proposal));
    this.#put(registerKeys.open(name, at.client), at.client, withHeader(proposal, wire));
  }

  /** Stores a valid record, as the current one or among the older ones. */
  putRecord(record: RegisterRecord): void {
    const { name, at, id } = record;
    const stored = withHeader({ id, at }, encodeRecord(record));
    const old = this.#get(registerKeys.newest(name));
    const previous = old && storedHeader(old);
    if (previous?.id === id) return;
    if (previous !== undefined && !supersedes(record, previous))
      return this.#putPastRecord(name, stored);
    this.#put(registerKeys.newest(name), at.client, stored, previous?.at.client);
    if (old !== undefined) this.#putPastRecord(name, old);
  }

  /** Removes an entry whose timestamp is after `n`. The latest older record up to `n` replaces a current one. */
  removeIfAfter(key: string, n: number): void {
    const stored = this.#get(key);
    if (stored === undefined || storedHeader(stored).at.n <= n) return;
    this.#put(key, storedHeader(stored).at.client, undefined);
    const name = nameFromKey(key);
    if (name === undefined) return;
    for (const [oldKey, old] of this.#view.range({ ...registerKeys.past(name), reverse: true })) {
      const { at } = storedHeader(old);
      if (at.n > n) continue;
      this.#put(oldKey, at.client, undefined);
      return this.#put(key, at.client, old);
    }
  }

  #putPastRecord(name: string, stored: Uint8Array): void {
    const { at } = storedHeader(stored);
    const key = registerKeys.old(name, at);
    const pastKeys = this.#view.keys(registerKeys.past(name));
    if (pastKeys.includes(key)) return;
    const [firstKey] = pastKeys;
    if (firstKey !== undefined && pastKeys.length >= limits.registerPastMax) {
      const { at: oldest } = storedHeader(defined(this.#get(firstKey), "a listed record"));
      if (!isLater(at, oldest)) return;
      this.#put(firstKey, oldest.client, undefined);
    }
    this.#put(key, at.client, stored);
  }

  /** Writes one entry and charges it to `client`. The replaced entry was charged to `previousClient`. */
  #put(
    key: string,
    client: PublicKey,
    stored: Uint8Array | undefined,
    previousClient = client,
  ): void {
    const old = this.#get(key)?.length ?? 0;
    this.#account(previousClient, -old);
    this.#account(client, stored?.length ?? 0);
    this.#set(key, stored);
    assert(this.#writes.size <= 8, "a request writes at most eight entries");
  }

  /** Bytes stored on behalf of a client. */
  bytesOf(client: PublicKey): number {
    const stored = this.#get(registerKeys.bytesOf(client));
    assert(stored === undefined || stored.length === 6, "an account is a number of six bytes");
    return stored === undefined ? 0 : readBigEndian(stored);
  }

  #account(client: PublicKey, difference: number): void {
    if (difference === 0) return;
    const bytes = this.bytesOf(client) + difference;
    assert(bytes >= 0, "an account never becomes negative");
    this.#set(registerKeys.bytesOf(client), bigEndian(bytes, 6));
  }
}
