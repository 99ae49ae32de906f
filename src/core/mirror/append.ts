import {
  assert,
  type Digest,
  fail,
  fromHex,
  hasDatedRule,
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
  type Shape,
} from "../codec/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { stateKeys } from "./keys.ts";
import type { MirrorState } from "./state.ts";
import { bodyOf, idOf, readSigned, type Signed, signBody } from "./update/signed.ts";

/**
 * Application messages of one client under a sequence number that it uses once. A writer may order a record more than
 * once, and a client that gets no answer submits it to another writer. Execution takes each number of a client once,
 * whichever writers ordered it and however often.
 */
export interface AppendRecord {
  readonly group: Digest;
  /** The client's own key. It needs no registration. */
  readonly client: PublicKey;
  /**
   * Rises, best with the clock ({@link numbersPerMs}). Records may come in any order, as long as {@link windowMax} higher
   * numbers were not taken before.
   */
  readonly sequence: number;
  /** The length of each message, a little-endian u32, as in a segment. */
  readonly lengths: Uint8Array;
  /** The messages back to back. */
  readonly data: Uint8Array;
}

export type SignedAppend = Signed<AppendRecord>;

/** Sequence numbers remembered of a client, the highest ones. Lower ones are refused. */
const windowMax = 64;
/** Sequence numbers for each millisecond since 1970, of clients that take them from the clock. */
export const numbersPerMs = 256;
/** Smaller numbers are not from the clock. */
const clockNumbersMin = 2 ** 48;
/** A client's clock may be this far ahead of the order's, milliseconds. */
const aheadMs = 1000;

const appendShape: Shape<AppendRecord> = (value, what) => {
  const [group, client, sequence, lengths, data] = fields(5)(value, what);
  return {
    group: digest(group, `${what}.group`),
    client: publicKey(client, `${what}.client`),
    sequence: natural()(sequence, `${what}.sequence`),
    lengths: bytes(limits.messageBytesMax)(lengths, `${what}.lengths`),
    data: bytes(limits.messageBytesMax)(data, `${what}.data`),
  };
};

/** Signs a record with its client's key. */
export function signAppend(record: AppendRecord, signer: Signer): SignedAppend {
  const { group, client, sequence, lengths, data } = record;
  const body = encode([fromHex(group), fromHex(client), sequence, lengths, data]);
  return signBody("append", { record, body, signer });
}

/** Reads and verifies a record. Faults: those of signed records; BAD_LENGTHS where lengths and data do not match. */
export function readAppend(
  wire: Uint8Array,
  group: Digest,
  verifier: Verifier,
): Result<SignedAppend> {
  const signed = readSigned(wire, {
    kind: "append",
    shape: appendShape,
    groups: new Set([group]),
    verifier,
    by: ({ client }) => client,
  });
  if (!signed.ok) return signed;
  const { lengths, data } = signed.value.record;
  return lengths.length > 0 && lengths.length % 4 === 0 && sumOf(lengths) === data.length
    ? signed
    : fail("BAD_LENGTHS", "the lengths of the messages do not add up to their bytes");
}

/** Returns the identity of an executed record: what its client signed. */
export function appendIdOf(wire: Uint8Array): Digest | undefined {
  return idOf(wire, "append");
}

/** Reads an executed record, whose signature was verified then. */
export function appendOf(wire: Uint8Array): AppendRecord | undefined {
  const record = bodyOf(wire, "append", appendShape);
  return record.ok ? record.value : undefined;
}

function sumOf(lengths: Uint8Array): number {
  assert(lengths.length % 4 === 0, "lengths are 32-bit numbers");
  const view = new DataView(lengths.buffer, lengths.byteOffset, lengths.byteLength);
  let sum = 0;
  for (let at = 0; at < lengths.length; at += 4) sum += view.getUint32(at, true);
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

/** What the store remembers of a client. */
interface Client {
  /** Records of all clients taken before its last one. The client with the lowest number is evicted first. */
  readonly turn: number;
  /**
   * POSIX milliseconds. It may have been forgotten before, so numbers from clocks before this time may be used ones, and
   * are refused. 0 before the flag day.
   */
  readonly sinceMs: number;
  /** [sequence, first index, count] of its highest sequence numbers, in rising order. */
  readonly window: readonly (readonly [number, number, number])[];
}

const placeShape: Shape<readonly [number, number, number]> = (value, what) => {
  const [sequence, first, count] = fields(3)(value, what);
  return [
    natural()(sequence, `${what}.sequence`),
    natural()(first, `${what}.first`),
    natural()(count, `${what}.count`),
  ];
};

const clientShape: Shape<Client> = (value, what) => {
  const [turn, window, sinceMs = 0] = fields(2, 1)(value, what);
  return {
    turn: natural()(turn, `${what}.turn`),
    sinceMs: natural()(sinceMs, `${what}.sinceMs`),
    window: list(placeShape, windowMax)(window, `${what}.window`),
  };
};

function clientIn(stored: Uint8Array | undefined): Client | undefined {
  const client = stored === undefined ? undefined : read(stored, clientShape, "client");
  return client?.ok === true ? client.value : undefined;
}

/** The numbers that are remembered of a client, without their places: all that decides which of its records repeat. */
export interface ClientNumbers extends Pick<Client, "turn" | "sinceMs"> {
  /** In rising order. */
  readonly numbers: readonly number[];
}

/** Returns the numbers in what the store has of a client; `undefined` if that is nothing. */
export function numbersIn(stored: Uint8Array | undefined): ClientNumbers | undefined {
  const client = clientIn(stored);
  if (client === undefined) return undefined;
  const { turn, sinceMs, window } = client;
  return { turn, sinceMs, numbers: window.map(([number]) => number) };
}

/** Returns what a store has of a client for whom places do not matter. */
export function storedNumbers({ turn, sinceMs, numbers }: ClientNumbers): Uint8Array {
  return encodeClient({ turn, sinceMs, window: numbers.map((number) => [number, 0, 1]) });
}

function encodeClient({ turn, sinceMs, window }: Client): Uint8Array {
  assert(window.length <= windowMax, "a decoder takes all numbers");
  return encode([turn, window, ...(sinceMs === 0 ? [] : [sinceMs])]);
}

/** Returns where a record is, from what the store has of its client; `undefined` if its number is not remembered. */
export function placeIn(
  stored: Uint8Array | undefined,
  sequence: number,
): Pick<Appended, "first" | "count"> | undefined {
  const found = clientIn(stored)?.window.find(([number]) => number === sequence);
  return found && { first: found[1], count: found[2] };
}

/** The replicated state that a record is executed on. */
interface Context {
  readonly get: (key: string) => Uint8Array | undefined;
  readonly state: Pick<MirrorState, "messages" | "appends" | "forgottenMs" | "tsMs" | "protocol">;
}

/**
 * Gives an ordered record its indexes, or those that it has already. Faults: OLD_SEQUENCE for a number that is or may be
 * forgotten.
 */
export function onAppend(
  { client, sequence, lengths }: AppendRecord,
  { get, state }: Context,
): Result<{
  readonly place: Appended;
  readonly forgottenMs: number;
  readonly writes: readonly (readonly [string, Uint8Array | undefined])[];
}> {
  const { messages: next, appends: turn } = state;
  const key = stateKeys.appender(client);
  const known = clientIn(get(key));
  const window = known?.window ?? [];
  assert(known === undefined || known.turn < turn, "turns only rise");
  const before = window.find(([number]) => number === sequence);
  if (before !== undefined) {
    const [, first, count] = before;
    const { forgottenMs } = state;
    return ok({ place: { first, count, isNew: false }, forgottenMs, writes: [] });
  }
  if (isForgotten(sequence, known, state))
    return fail("OLD_SEQUENCE", `only the last ${windowMax} numbers of a client are remembered`);
  const count = lengths.length / 4;
  assert(count > 0, "a record has messages");
  assert(Number.isInteger(count), "every length is a 32-bit number");
  const places = [...window, [sequence, next, count] as const].sort(([a], [b]) => a - b);
  const isKept = places.length <= windowMax || places[0]?.[0] !== sequence;
  assert(isKept, "the number of a new record is remembered");
  const { sinceMs } = known ?? { sinceMs: state.forgottenMs };
  const value = encodeClient({ turn, sinceMs, window: places.slice(-windowMax) });
  const last = leavingClient({ get, state });
  const leaving = last?.key === key ? undefined : last;
  return ok({
    place: { first: next, count, isNew: true },
    forgottenMs: Math.max(state.forgottenMs, leaving?.untilMs ?? 0),
    writes: [
      ...(leaving === undefined ? [] : [[leaving.key, undefined] as const]),
      [stateKeys.appenderTurn(turn % limits.appendersMax), fromHex(client)],
      [key, value],
    ],
  });
}

/** Whether a number that is not remembered may have been used. */
function isForgotten(
  sequence: number,
  client: Client | undefined,
  { forgottenMs }: Context["state"],
): boolean {
  const [oldest] = client?.window ?? [];
  const isOld = client?.window.length === windowMax && oldest !== undefined && sequence < oldest[0];
  // Anybody can make keys until a client is forgotten, and then repeat its old records, also once it is back.
  const { sinceMs } = client ?? { sinceMs: forgottenMs };
  return isOld || (sequence >= clockNumbersMin && sequence < sinceMs * numbersPerMs);
}

/** Returns the client that makes room: the last one that used the next slot, unless it had a later turn. */
function leavingClient({
  get,
  state,
}: Context): { readonly key: string; readonly untilMs: number } | undefined {
  const slot = get(stateKeys.appenderTurn(state.appends % limits.appendersMax));
  if (slot === undefined) return undefined;
  const key = stateKeys.appender(PublicKey(toHex(slot)));
  const client = clientIn(get(key));
  if (client?.turn !== state.appends - limits.appendersMax) return undefined;
  if (!hasDatedRule("forgottenNumbersMs", state)) return { key, untilMs: 0 };
  const [highest] = client.window.at(-1) ?? [0];
  // A clock far ahead must not keep others from beginning.
  return { key, untilMs: Math.min(Math.floor(highest / numbersPerMs) + 1, state.tsMs + aheadMs) };
}
