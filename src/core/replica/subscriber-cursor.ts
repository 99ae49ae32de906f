import {
  assert,
  type Digest,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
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
  text,
} from "../codec/index.ts";
import { sha256 } from "../crypto/index.ts";
import {
  type ClientNumbers,
  decodeState,
  encodeState,
  type MirrorState,
  type SnapshotEntry,
} from "../mirror/index.ts";

/** The saved position from which a subscriber resumes. */
export interface SubscriberCursor {
  readonly group: Digest;
  readonly epoch: number;
  /** Index of the next message. */
  readonly next: number;
  readonly state: MirrorState;
  readonly clients: readonly (ClientNumbers & { readonly client: PublicKey })[];
  readonly entries: readonly SnapshotEntry[];
}

/** Encodes a position: a few hundred bytes, and about fifty for each client that is remembered. */
export function encodePosition(position: SubscriberCursor): Uint8Array {
  const { group, epoch, next, state, clients, entries } = position;
  assert(clients.length <= limits.appendersMax, "hosts remember no more clients");
  const numbers = clients.map(({ client, lastRecordNumber, sinceMs, numbers: sequenceNumbers }) => [
    fromHex(client),
    lastRecordNumber,
    toRuns(sequenceNumbers),
    ...(sinceMs === 0 ? [] : [sinceMs]),
  ]);
  const body = encode([1, fromHex(group), epoch, next, encodeState(state), numbers, entries]);
  return encode([2, body, fromHex(sha256(body))]);
}

/** Reads {@link encodePosition}. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readPosition(encoded: Uint8Array): Result<SubscriberCursor> {
  const body =
    encoded[0] === cborArrayOfThree ? read(encoded, checkedShape, "position") : ok(encoded);
  return body.ok ? read(body.value, positionShape, "position", positionItemsMax) : body;
}

/** First byte of version 2, which is version 1 with its digest: a damaged position could make a reader skip messages. */
const cborArrayOfThree = 0x83;

const checkedShape: Shape<Uint8Array> = (value, what) => {
  const [version, body, checksum] = fields(3)(value, what);
  require(version === 2, `${what} is of version 2`);
  require(body instanceof Uint8Array &&
    sha256(body) === digest(checksum, what), `${what} is undamaged`);
  return body;
};

/** Run-length encodes numbers as pairs of first number and count. Most clients number their records consecutively. */
function toRuns(numbers: readonly number[]): number[][] {
  const runs: [number, number][] = [];
  for (const number of numbers) {
    const last = runs.at(-1);
    if (last !== undefined && last[0] + last[1] === number) last[1]++;
    else runs.push([number, 1]);
  }
  return runs;
}

/** CBOR items: five per client and three for each of its at most 64 runs, plus an allowance for the entries. */
const positionItemsMax = limits.appendersMax * (5 + 3 * 64) + 1_000_000;

const runShape: Shape<readonly [number, number]> = (value, what) => {
  const [first, count] = fields(2)(value, what);
  return [natural()(first, `${what}.first`), natural(64)(count, `${what}.count`)];
};

const clientShape: Shape<SubscriberCursor["clients"][number]> = (value, what) => {
  const [client, turn, runs, sinceMs = 0] = fields(3, 1)(value, what);
  const numbers = list(runShape, 64)(runs, `${what}.numbers`).flatMap(([first, count]) =>
    Array.from({ length: count }, (_, i) => first + i),
  );
  require(numbers.length <= 64, `${what} has at most 64 numbers`);
  return {
    client: publicKey(client, `${what}.client`),
    lastRecordNumber: natural()(turn, `${what}.lastRecordNumber`),
    sinceMs: natural()(sinceMs, `${what}.sinceMs`),
    numbers,
  };
};

const entryShape: Shape<SnapshotEntry> = (value, what) => {
  const [key, stored] = fields(2)(value, what);
  return [text(1024)(key, `${what}.key`), bytes(limits.evidenceBytesMax)(stored, `${what}.value`)];
};

const positionShape: Shape<SubscriberCursor> = (value, what) => {
  const [version, group, epoch, next, state, clients, entries] = fields(7)(value, what);
  require(version === 1, `${what} is of version 1`);
  const decoded = decodeState(bytes(limits.frameBytesMax)(state, `${what}.state`));
  require(decoded.ok, `${what}.state is a state`);
  return {
    group: digest(group, `${what}.group`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    next: natural()(next, `${what}.next`),
    state: decoded.value,
    clients: list(clientShape, limits.appendersMax)(clients, `${what}.clients`),
    entries: list(entryShape, 1_000_000)(entries, `${what}.entries`),
  };
};
