// Ordered messages, and registers.

import {
  type Digest,
  encodePath,
  isDigest,
  limits,
  ok,
  type PublicKey,
} from "../../../core/base/index.ts";
import { isNatural, type JsonObject } from "../http/index.ts";
import { type Endpoint, type NoParams, query, type Route } from "./endpoint.ts";
import { bytesIn, jsonBytesMax, mapObject } from "./parse.ts";

/**
 * The position of a client's numbered record in the total order. `record` is its ID; `undefined` if this host has
 * pruned its batch.
 */
export interface AppendedRecord {
  readonly index: number;
  readonly count: number;
  readonly record: Digest | undefined;
  /** Set in the response to an append if the network accepts chained records. */
  readonly mayChain?: true;
}

function readPosition({ index, count, record, mayChain }: JsonObject): AppendedRecord | undefined {
  if (!isNatural(index) || !isNatural(count)) return undefined;
  const id = isDigest(record) ? record : undefined;
  return { index, count, record: id, ...(mayChain === true && { mayChain }) };
}

/**
 * Takes a client's signed and numbered record of messages, and orders it once. Returns the position of the record that
 * has this number. Clients get `undefined` if the reply has none. A chained record waits up to `waitS` seconds for its
 * predecessor.
 */
export const appendOnceEndpoint: Endpoint<{ readonly waitS?: number }, AppendedRecord | undefined> =
  {
    method: "POST",
    isIdempotent: true,
    route: "/.smalti/v1/log/once",
    url: ({ waitS }) => `/.smalti/v1/log/once${query({ wait: waitS })}`,
    replyBytesMax: jsonBytesMax,
    parse: (body) => mapObject(body, readPosition),
  };

/**
 * Returns the position of a client's record with this number, like {@link appendOnceEndpoint}. Waits up to `waitS`
 * seconds for it; hosts of release 0.2 respond at once.
 */
export const appendedEndpoint: Endpoint<
  { readonly client: PublicKey; readonly sequence: number; readonly waitS?: number },
  AppendedRecord | undefined
> = {
  method: "GET",
  route: "/.smalti/v1/log/once/:client/:sequence",
  url: ({ client, sequence, waitS }) =>
    `/.smalti/v1/log/once/${client}/${sequence}${query({ wait: waitS })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, readPosition),
};

/** Takes a segment of messages. Returns their `index` and `count` once they are ordered. */
export const appendEndpoint: Endpoint<NoParams, Omit<AppendedRecord, "record"> | undefined> = {
  method: "POST",
  route: "/.smalti/v1/log",
  url: () => "/.smalti/v1/log",
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, readPosition),
};

/** Streams the ordered messages from an index on, in frames: length u32 · CBOR `[first index, segments]`. */
export const tailRoute: Route<{ readonly from: number }> = {
  method: "GET",
  route: "/.smalti/v1/log",
  url: ({ from }) => `/.smalti/v1/log?from=${from}`,
};

/** One request or a batch of them, or a request that waits up to `waitS` seconds for a record other than `known`. */
export type RegistersQuery =
  { readonly isBatch: boolean } | { readonly waitS: number; readonly known: string };

function registersQuery(params: RegistersQuery): string {
  if ("waitS" in params) return query({ wait: params.waitS, known: params.known });
  return params.isBatch ? "?many" : "";
}

/** Takes requests of the register protocol, at a writer. Returns its signed responses, as CBOR. */
export const registersEndpoint: Endpoint<RegistersQuery, Uint8Array> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/registers",
  url: (params) => `/.smalti/v1/registers${registersQuery(params)}`,
  replyBytesMax: () => limits.registerResponseBytesMax,
  parse: ok,
};

/** The content of a register according to a quorum. A client that does not trust this host verifies `reading`. */
export interface RegisterReport {
  readonly name: string;
  /** Base64. Null if the register has no value. */
  readonly value: string | null;
  /** Number of the last write, and the key that made it. */
  readonly n: number;
  readonly by: PublicKey | undefined;
  /** The signed responses of a quorum, in base64. */
  readonly reading: string;
}

/** Returns the {@link RegisterReport} of a name, at any host. Clients get its `reading`, for `verifyReading`. */
export const registerEndpoint: Endpoint<
  { readonly name: string; readonly nonce: Digest },
  Uint8Array | undefined
> = {
  method: "GET",
  route: "/.smalti/register/*",
  url: ({ name, nonce }) =>
    `/.smalti/register/${encodePath(name).replaceAll("%2B", "+")}?nonce=${nonce}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ reading }) => bytesIn(reading)),
};

/** Returns `{ registers }`: a {@link RegisterReport} without `reading` for each name with a prefix. */
export const registerListRoute: Route<{ readonly prefix: string }> = {
  method: "GET",
  route: "/.smalti/registers.json",
  url: ({ prefix }) => `/.smalti/registers.json${query({ prefix })}`,
};
