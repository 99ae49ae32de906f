import {
  assert,
  type Digest,
  type Fault,
  fail,
  fromHex,
  hasDatedRule,
  hasRule,
  limits,
  ok,
  PublicKey,
  type Result,
  toHex,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  fields,
  list,
  natural,
  publicKey,
  read,
  require,
  type Shape,
} from "../codec/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { stateKeys } from "./keys.ts";
import type { MirrorState } from "./state.ts";
import { readSigned, readUnverified, recordId, type Signed, signBody } from "./update/signed.ts";

/**
 * Application messages of one client, under a sequence number that it uses once. A writer may order a record more than
 * once, and a client that gets no response submits it to another writer. Execution accepts each sequence number of a
 * client once, whichever writers ordered it and however often.
 */
export interface AppendRecord {
  readonly group: Digest;
  /** The client's own key. It needs no registration. */
  readonly client: PublicKey;
  /**
   * Increases, preferably with the clock ({@link numbersPerMs}). Records may arrive in any order, as long as fewer than
   * {@link windowMax} higher numbers were accepted before.
   */
  readonly sequence: number;
  /** The length of each message, a little-endian u32, as in a segment. */
  readonly lengths: Uint8Array;
  /** The messages back to back. */
  readonly data: Uint8Array;
  /**
   * Present if the record counts only after the one with the previous number (protocol version 3). A client can then
   * have many records in flight, and no writer can reorder them.
   */
  readonly isChained?: true;
}

export type SignedAppend = Signed<AppendRecord>;

/** How many of a client's highest sequence numbers are remembered. Lower ones are refused. */
const windowMax = 64;
/** Sequence numbers per millisecond since 1970, for clients that derive them from the clock. */
export const numbersPerMs = 256;
/** Smaller numbers are not from the clock. */
const clockNumbersMin = 2 ** 48;
/** How far a client's clock may be ahead of order time, milliseconds. */
const aheadMs = 1000;

/** The list and its six fields. Writers are charged one signature check for a record, so it must not cost more. */
const appendItemsMax = 7;

const appendShape: Shape<AppendRecord> = (value, what) => {
  const [group, client, sequence, lengths, data, chained] = fields(5, 1)(value, what);
  require(chained === undefined || chained === 1, `${what}.chained is 1 or absent`);
  return {
    group: digest(group, `${what}.group`),
    client: publicKey(client, `${what}.client`),
    sequence: natural()(sequence, `${what}.sequence`),
    lengths: bytes(limits.messageBytesMax)(lengths, `${what}.lengths`),
    data: bytes(limits.messageBytesMax)(data, `${what}.data`),
    ...(chained === 1 && { isChained: true }),
  };
};

/** Signs a record with its client's key. */
export function signAppend(record: AppendRecord, signer: Signer): SignedAppend {
  const { group, client, sequence, lengths, data } = record;
  const chained = record.isChained === true ? [1] : [];
  const body = encode([fromHex(group), fromHex(client), sequence, lengths, data, ...chained]);
  return signBody("append", { record, body, signer });
}

/** Reads and verifies a record. Error codes: those of signed records; BAD_LENGTHS where lengths and data do not match. */
export function readAppend(
  wire: Uint8Array,
  group: Digest,
  verifier: Verifier,
): Result<SignedAppend> {
  const signed = readSigned(wire, {
    kind: "append",
    shape: appendShape,
    itemsMax: appendItemsMax,
    groups: new Set([group]),
    verifier,
    signerKey: ({ client }) => client,
  });
  if (!signed.ok) return signed;
  const { lengths, data } = signed.value.record;
  return lengths.length > 0 && lengths.length % 4 === 0 && sumLengths(lengths) === data.length
    ? signed
    : fail("BAD_LENGTHS", "the lengths of the messages do not add up to their bytes");
}

/** Returns the id of an executed record: the digest that its client signed. */
export function appendIdOf(wire: Uint8Array): Digest | undefined {
  return recordId(wire, "append");
}

/** Decodes an executed record. Its signature was verified during execution. */
export function appendOf(wire: Uint8Array): AppendRecord | undefined {
  const record = readUnverified(wire, "append", appendShape, appendItemsMax);
  return record.ok ? record.value : undefined;
}

function sumLengths(lengths: Uint8Array): number {
  assert(lengths.length % 4 === 0, "lengths are 32-bit numbers");
  const view = new DataView(lengths.buffer, lengths.byteOffset, lengths.byteLength);
  let sum = 0;
  for (let offset = 0; offset < lengths.length; offset += 4) sum += view.getUint32(offset, true);
  return sum;
}

/** The indexes that the messages of one record have in the order. */
export interface Appended {
  /** Index of the first message. */
  readonly first: number;
  readonly count: number;
  /** False for a repeated record, which keeps its indexes. */
  readonly isNew: boolean;
}

/** The stored deduplication state of a client. */
interface Client {
  /**
   * How many records of all clients were accepted before its last one. The client with the lowest count is evicted
   * first.
   */
  readonly lastRecordNumber: number;
  /**
   * POSIX milliseconds. The client may have been evicted before, so clock-based numbers from before this time may have
   * been used, and are refused. 0 before the flag day.
   */
  readonly sinceMs: number;
  /** [sequence, first index, count] of its highest sequence numbers, in ascending order. */
  readonly window: readonly (readonly [number, number, number])[];
}

const windowEntryShape: Shape<readonly [number, number, number]> = (value, what) => {
  const [sequence, first, count] = fields(3)(value, what);
  return [
    natural()(sequence, `${what}.sequence`),
    natural()(first, `${what}.first`),
    natural()(count, `${what}.count`),
  ];
};

const clientShape: Shape<Client> = (value, what) => {
  const [lastRecordNumber, window, sinceMs = 0] = fields(2, 1)(value, what);
  return {
    lastRecordNumber: natural()(lastRecordNumber, `${what}.lastRecordNumber`),
    sinceMs: natural()(sinceMs, `${what}.sinceMs`),
    window: list(windowEntryShape, windowMax)(window, `${what}.window`),
  };
};

function decodeClient(stored: Uint8Array | undefined): Client | undefined {
  const client = stored === undefined ? undefined : read(stored, clientShape, "client");
  return client?.ok === true ? client.value : undefined;
}

/** A client's remembered sequence numbers, without message indexes. They suffice to detect repeated records. */
export interface ClientNumbers extends Pick<Client, "lastRecordNumber" | "sinceMs"> {
  /** In ascending order. */
  readonly numbers: readonly number[];
}

/** Decodes the sequence numbers from a client's stored state; `undefined` if there is no readable state. */
export function decodeClientNumbers(stored: Uint8Array | undefined): ClientNumbers | undefined {
  const client = decodeClient(stored);
  if (client === undefined) return undefined;
  const { lastRecordNumber, sinceMs, window } = client;
  return { lastRecordNumber, sinceMs, numbers: window.map(([number]) => number) };
}

/** Encodes a client's stored state with placeholder indexes, for callers that only detect repeated records. */
export function encodeClientNumbers({
  lastRecordNumber,
  sinceMs,
  numbers,
}: ClientNumbers): Uint8Array {
  return encodeClient({
    lastRecordNumber,
    sinceMs,
    window: numbers.map((number) => [number, 0, 1]),
  });
}

function encodeClient({ lastRecordNumber, sinceMs, window }: Client): Uint8Array {
  assert(window.length <= windowMax, "the decoder accepts this many sequence numbers");
  return encode([lastRecordNumber, window, ...(sinceMs === 0 ? [] : [sinceMs])]);
}

/** Looks up a record's message indexes in its client's stored state; `undefined` if its number is not remembered. */
export function findAppended(
  stored: Uint8Array | undefined,
  sequence: number,
): Pick<Appended, "first" | "count"> | undefined {
  const found = decodeClient(stored)?.window.find(([number]) => number === sequence);
  return found && { first: found[1], count: found[2] };
}

/** The replicated state that a record is executed on. */
interface Context {
  readonly get: (key: string) => Uint8Array | undefined;
  readonly state: Pick<MirrorState, "messages" | "appends" | "forgottenMs" | "tsMs" | "protocol">;
}

/**
 * Assigns message indexes to an ordered record, or returns those that it already has. Error codes: OLD_SEQUENCE for a number
 * that is or may be forgotten; OUT_OF_ORDER for a chained record before its predecessor; those of {@link unsupportedAppend}.
 */
export function onAppend(
  record: AppendRecord,
  { get, state }: Context,
): Result<{
  readonly appended: Appended;
  readonly forgottenMs: number;
  readonly writes: readonly (readonly [string, Uint8Array | undefined])[];
}> {
  const unsupported = unsupportedAppend(record, state);
  if (unsupported !== undefined) return { ok: false, error: unsupported };
  const { client, sequence, lengths } = record;
  const { messages: next, appends: lastRecordNumber } = state;
  const key = stateKeys.appender(client);
  const known = decodeClient(get(key));
  const window = known?.window ?? [];
  assert(
    known === undefined || known.lastRecordNumber < lastRecordNumber,
    "the record count only increases",
  );
  const repeated = window.find(([number]) => number === sequence);
  if (repeated !== undefined) {
    const [, first, count] = repeated;
    const { forgottenMs } = state;
    return ok({ appended: { first, count, isNew: false }, forgottenMs, writes: [] });
  }
  if (isForgotten(sequence, known, state))
    return fail("OLD_SEQUENCE", `only the last ${windowMax} numbers of a client are remembered`);
  if (record.isChained === true && !window.some(([number]) => number === sequence - 1))
    return fail("OUT_OF_ORDER", "the record with the previous number is not ordered");
  const count = lengths.length / 4;
  assert(count > 0, "a record has messages");
  assert(Number.isInteger(count), "every length is a 32-bit number");
  const entries = [...window, [sequence, next, count] as const].sort(([a], [b]) => a - b);
  const isRemembered = entries.length <= windowMax || entries[0]?.[0] !== sequence;
  assert(isRemembered, "the number of a new record is remembered");
  const { sinceMs } = known ?? { sinceMs: state.forgottenMs };
  const value = encodeClient({
    lastRecordNumber,
    sinceMs,
    window: entries.slice(-windowMax),
  });
  const last = clientToEvict({ get, state });
  const evicted = last?.key === key ? undefined : last;
  return ok({
    appended: { first: next, count, isNew: true },
    forgottenMs: Math.max(state.forgottenMs, evicted?.untilMs ?? 0),
    writes: [
      ...(evicted === undefined ? [] : [[evicted.key, undefined] as const]),
      [stateKeys.appenderSlot(lastRecordNumber % limits.appendersMax), fromHex(client)],
      [key, value],
    ],
  });
}

/** Returns MALFORMED_SHAPE for a record that the protocol version does not know, as older releases do. */
export function unsupportedAppend(
  { isChained }: AppendRecord,
  state: Pick<MirrorState, "protocol">,
): Fault | undefined {
  if (isChained === undefined || hasRule("chainedAppends", state)) return undefined;
  return { code: "MALFORMED_SHAPE", detail: "a chained record needs protocol version 3" };
}

/** Whether a number that is not remembered may have been used. */
function isForgotten(
  sequence: number,
  client: Client | undefined,
  { forgottenMs }: Context["state"],
): boolean {
  const [oldest] = client?.window ?? [];
  const isOld = client?.window.length === windowMax && oldest !== undefined && sequence < oldest[0];
  // An attacker can create keys until a client is evicted, and then replay its old records, even after it has returned.
  const { sinceMs } = client ?? { sinceMs: forgottenMs };
  return isOld || (sequence >= clockNumbersMin && sequence < sinceMs * numbersPerMs);
}

/** Returns the client to evict: the last one that used the next slot, unless it has appended a record since. */
function clientToEvict({
  get,
  state,
}: Context): { readonly key: string; readonly untilMs: number } | undefined {
  const slot = get(stateKeys.appenderSlot(state.appends % limits.appendersMax));
  if (slot === undefined) return undefined;
  const key = stateKeys.appender(PublicKey(toHex(slot)));
  const client = decodeClient(get(key));
  if (client?.lastRecordNumber !== state.appends - limits.appendersMax) return undefined;
  if (!hasDatedRule("forgottenNumbersMs", state)) return { key, untilMs: 0 };
  const [highest] = client.window.at(-1) ?? [0];
  // A clock that is far ahead must not lock out new clients.
  return { key, untilMs: Math.min(Math.floor(highest / numbersPerMs) + 1, state.tsMs + aheadMs) };
}
