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
import { isLater, type Proposal, proposalValue, type Timestamp, timeMax } from "./proposal.ts";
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
 * Keys of the store. The current and the older records of a name stand together; proposals stand apart. `!` sorts
 * before every character that a name may contain.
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
export function nameIn(key: string): string | undefined {
  return newestKey.exec(key)?.[1];
}

function padded(n: number): string {
  return n.toString(16).padStart(14, "0");
}

/** Fixed-length start of every stored record and proposal. It identifies them, so the rest is rarely decoded. */
export interface Head {
  readonly id: Digest;
  readonly at: Timestamp;
}

const [idBytes, timeBytes, keyBytes] = [32, 6, 32];
/** The last byte is free. */
const headBytes = idBytes + timeBytes + keyBytes + 1;
assert(timeMax < 256 ** timeBytes, "every time fits a head");
assert(2 * limits.registerBytesPerClientMax < 256 ** 6, "every account fits six bytes");

function withHead({ id, at }: Head, wire: Uint8Array): Uint8Array {
  assert(id.length === 2 * idBytes, "an id has 32 bytes");
  assert(at.client.length === 2 * keyBytes, "a key has 32 bytes");
  const time = [bigEndian(at.n, timeBytes), fromHex(at.client)];
  return concatBytes([fromHex(id), ...time, new Uint8Array(1), wire]);
}

/** Id of a stored record or proposal. */
export function idIn(stored: Uint8Array): Digest {
  return toHex(stored.subarray(0, idBytes)) as Digest;
}

/** Reads the head of a stored record or proposal. */
export function headIn(stored: Uint8Array): Head {
  assert(stored.length >= headBytes, "every record and proposal has a head");
  const n = readBigEndian(stored, idBytes, idBytes + timeBytes);
  const client = toHex(stored.subarray(idBytes + timeBytes, headBytes - 1)) as PublicKey;
  return { id: idIn(stored), at: { n, client } };
}

/** The encoded record or proposal behind the head. */
export function wireIn(stored: Uint8Array): Uint8Array {
  return stored.subarray(headBytes);
}

/** The registers of one server. Reads from a store and collects what must be written there. */
export class Shelf {
  readonly #view: RegisterView;
  /** Bound: one request: at most eight entries. */
  readonly #writes = new Map<string, Uint8Array | undefined>();
  /**
   * What it read or wrote. A shelf lives for one request, which looks at the same few entries many times. Bound: one
   * request: the entries that it looks at; a list has up to `registersListedMax`.
   */
  readonly #known = new Map<string, Uint8Array | undefined>();

  constructor(view: RegisterView) {
    this.#view = view;
  }

  get writes(): RegisterWrites {
    return this.#writes;
  }

  #get(key: string): Uint8Array | undefined {
    if (!this.#known.has(key)) this.#known.set(key, this.#view.get(key));
    return this.#known.get(key);
  }

  #set(key: string, value: Uint8Array | undefined): void {
    this.#known.set(key, value);
    this.#writes.set(key, value);
  }

  /** Head of the current record; {@link newest} returns the record. */
  headOf(name: string): Head | undefined {
    const stored = this.#get(registerKeys.newest(name));
    return stored && headIn(stored);
  }

  /** The encoded current record. */
  newest(name: string): Uint8Array | undefined {
    const stored = this.#get(registerKeys.newest(name));
    return stored && wireIn(stored);
  }

  /** Encoded older records, as many as are kept, the latest first. */
  *past(name: string): Iterable<Uint8Array> {
    for (const [, stored] of this.#view.range({ ...registerKeys.past(name), reverse: true }))
      yield wireIn(stored);
  }

  /** Head of the client's last proposal for a name. */
  openOf(name: string, client: PublicKey): Head | undefined {
    const stored = this.#get(registerKeys.open(name, client));
    return stored && headIn(stored);
  }

  /** The client's last proposal for a name, encoded. */
  proposalOf(name: string, client: PublicKey): Uint8Array | undefined {
    const stored = this.#get(registerKeys.open(name, client));
    return stored && wireIn(stored);
  }

  /** Stores a proposal in place of the client's previous one. */
  propose(proposal: Proposal): void {
    const { name, at, id } = proposal;
    const before = this.openOf(name, at.client);
    const isNext = before === undefined || before.id === id || isLater(at, before.at);
    assert(isNext, "a proposal replaces only an earlier one");
    const wire = encode(proposalValue(proposal));
    this.#put(registerKeys.open(name, at.client), at.client, withHead(proposal, wire));
  }

  /** Stores a valid record, as the current one or among the older ones. */
  keep(record: RegisterRecord): void {
    const { name, at, id } = record;
    const stored = withHead({ id, at }, encodeRecord(record));
    const old = this.#get(registerKeys.newest(name));
    const before = old && headIn(old);
    if (before?.id === id) return;
    if (before !== undefined && !isLater(at, before.at)) return this.#keepOld(name, stored);
    this.#put(registerKeys.newest(name), at.client, stored, before?.at.client);
    if (old !== undefined) this.#keepOld(name, old);
  }

  #keepOld(name: string, stored: Uint8Array): void {
    const { at } = headIn(stored);
    const key = registerKeys.old(name, at);
    const others = this.#view.keys(registerKeys.past(name));
    if (others.includes(key)) return;
    const [firstKey] = others;
    if (firstKey !== undefined && others.length >= limits.registerPastMax) {
      const { at: oldest } = headIn(defined(this.#get(firstKey), "a listed record"));
      if (!isLater(at, oldest)) return;
      this.#put(firstKey, oldest.client, undefined);
    }
    this.#put(key, at.client, stored);
  }

  /** Writes one entry and charges it to `client`. The replaced entry was charged to `before`. */
  // biome-ignore lint/complexity/useMaxParams: what, where, and for whom
  #put(key: string, client: PublicKey, stored: Uint8Array | undefined, before = client): void {
    const old = this.#get(key)?.length ?? 0;
    this.#account(before, -old);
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
