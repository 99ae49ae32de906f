import {
  Author,
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  type Shape,
} from "../codec/index.ts";
import {
  type AcceptedBatch,
  type BatchPoint,
  readPayload,
  type Segment,
} from "../consensus/index.ts";
import { sha256Bytes, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import type { PbftConfig } from "./config.ts";

/** A writer's signed payload. The writer broadcasts it itself, and proposals only name it. */
export interface Request {
  readonly author: Author;
  /** 1, 2, 3, … for each author. Requests are ordered without gaps, so none is ordered twice. */
  readonly number: number;
  readonly segments: readonly Segment[];
  readonly wire: Uint8Array;
  readonly digest: Digest;
}

/** Bytes that a request signs. They include epoch and number, so it cannot be replayed under others. */
function requestBytes(
  { group, epoch }: PbftConfig,
  request: { readonly author: Author; readonly number: number; readonly payload: Uint8Array },
): Uint8Array {
  const { author, number, payload } = request;
  const content = encode([fromHex(group), epoch, author, number, sha256Bytes(payload)]);
  return signingBytes("request", taggedDigest("request", content));
}

function signRequest(
  config: PbftConfig,
  request: { readonly author: Author; readonly number: number; readonly payload: Uint8Array },
  sign: (message: Uint8Array) => Uint8Array,
): Uint8Array {
  return encode([
    request.author,
    request.number,
    request.payload,
    sign(requestBytes(config, request)),
  ]);
}

const requestShape: Shape<readonly [Author, number, Uint8Array, Uint8Array]> = (value, what) => {
  const [author, number, payload, signature] = fields(4)(value, what);
  return [
    Author(natural(limits.committeeWritersMax - 1)(author, `${what}.author`)),
    natural()(number, `${what}.number`),
    bytes(limits.payloadBytesMax)(payload, `${what}.payload`),
    exactBytes(64)(signature, `${what}.signature`),
  ];
};

/** An encoded request: at most 256 bytes more than its payload. */
export const requestWire: Shape<Uint8Array> = bytes(limits.payloadBytesMax + 256);

/** Reads a logged or certified request without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readRequest(wire: Uint8Array): Result<Request> {
  const decoded = read(wire, requestShape, "request");
  if (!decoded.ok) return decoded;
  const [author, number, payload] = decoded.value;
  const segments = readPayload(payload);
  if (!segments.ok) return segments;
  return ok({
    author,
    number,
    wire,
    segments: segments.value,
    digest: taggedDigest("request", wire),
  });
}

/** Returns a function that signs the requests of this writer. */
export function requestSigner(
  config: PbftConfig,
  author: Author,
  sign: (message: Uint8Array) => Uint8Array,
): (number: number, payload: Uint8Array) => Request {
  assert(author < config.keys.length, "only writers make requests");
  return (number, payload) => {
    assert(number > 0, "requests are numbered from 1");
    const request = readRequest(signRequest(config, { author, number, payload }, sign));
    assert(request.ok, "a host can read its own requests");
    return request.value;
  };
}

/** Reads and verifies a request from a peer. Error codes: those of {@link readRequest}, BAD_SIGNATURE. */
export function verifyRequest(
  wire: Uint8Array,
  config: PbftConfig,
  verifier: Verifier,
): Result<Request> {
  const decoded = read(wire, requestShape, "request");
  if (!decoded.ok) return decoded;
  const [author, number, payload, signature] = decoded.value;
  const key = config.keys[author];
  const signed = requestBytes(config, { author, number, payload });
  if (key === undefined || !verifier.verify(key, signed, signature))
    return fail("BAD_SIGNATURE", `no writer ${author} signed request ${number}`);
  return readRequest(wire);
}

/** A request as a batch names it. */
export interface RequestName {
  readonly author: Author;
  readonly digest: Digest;
}

/** A primary's proposal for one position in the order. Its digest covers `prev`, and so all batches before it. */
export interface Batch extends BatchPoint {
  /** Digest of batch `index − 1`. */
  readonly prev: Digest;
  readonly tsMs: number;
  readonly requests: readonly RequestName[];
  /** Number of each writer's requests that are ordered up to and including this batch, by author. */
  readonly ordered: readonly number[];
  readonly wire: Uint8Array;
}

/** Maximum number of requests in one batch. */
export const requestsPerBatch = 256;
/** Requests of one batch, in bytes. */
export const batchBytesMax = 8_388_608;
assert(limits.payloadBytesMax + 256 <= batchBytesMax, "every request fits into a batch");
assert(batchBytesMax <= limits.commitBytesMax, "a response holds the payload of a batch");
assert(requestsPerBatch <= limits.commitBlocksMax, "a response holds all requests of a batch");
// The name of a request takes 37 bytes, the count of a writer at most 9, and the rest less than 64.
assert(
  requestsPerBatch * 37 + limits.committeeWritersMax * 9 + 64 <= limits.headerBytesMax,
  "a full batch is within its size limit",
);

/** Encodes a batch and computes its digest. */
export function makeBatch(content: Omit<Batch, "digest" | "wire">): Batch {
  const { index, prev, tsMs, requests, ordered } = content;
  assert(index > 0, "only the genesis batch has no predecessor");
  assert(Number.isInteger(tsMs), "peers read order time as a whole number");
  const names = requests.map((request) => [request.author, fromHex(request.digest)]);
  const wire = encode([index, fromHex(prev), tsMs, names, [...ordered]]);
  assert(requests.length <= requestsPerBatch, "a batch names few enough requests");
  assert(wire.length <= limits.headerBytesMax, "peers accept a batch of this size");
  return { ...content, wire, digest: taggedDigest("batch", wire) };
}

/** Returns the batch that orders `requests` after `last`. */
export function nextBatch(last: Batch, requests: readonly Request[], tsMs: number): Batch {
  assert(tsMs >= last.tsMs, "order time never goes back");
  const ordered = [...last.ordered];
  for (const { author, number } of requests) {
    assert(number === (ordered[author] ?? 0) + 1, "requests are ordered without gaps");
    ordered[author] = number;
  }
  const names = requests.map(({ author, digest: name }) => ({ author, digest: name }));
  return makeBatch({ index: last.index + 1, prev: last.digest, tsMs, requests: names, ordered });
}

const batchShape: Shape<Omit<Batch, "digest" | "wire">> = (value, what) => {
  const [index, prev, tsMs, requests, ordered] = fields(5)(value, what);
  return {
    index: natural()(index, `${what}.index`),
    prev: digest(prev, `${what}.prev`),
    tsMs: natural(2 ** 48 - 1)(tsMs, `${what}.tsMs`),
    requests: list((item, name) => {
      const [author, request] = fields(2)(item, name);
      return {
        author: Author(natural(limits.committeeWritersMax - 1)(author, `${name}.author`)),
        digest: digest(request, `${name}.digest`),
      };
    }, requestsPerBatch)(requests, `${what}.requests`),
    ordered: list(natural(), limits.committeeWritersMax)(ordered, `${what}.ordered`),
  };
};

/** An encoded batch. */
export const batchWire: Shape<Uint8Array> = bytes(limits.headerBytesMax);

/** Reads an untrusted batch without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readBatch(wire: Uint8Array): Result<Batch> {
  const decoded = read(wire, batchShape, "batch");
  return decoded.ok ? ok({ ...decoded.value, wire, digest: taggedDigest("batch", wire) }) : decoded;
}

/** The predecessor of the first batch. It orders nothing and is never encoded. */
export function genesisBatch({ batchesBefore, genesisDigest, startMs, keys }: PbftConfig): Batch {
  assert(keys.length > 0, "a committee has writers");
  return {
    index: batchesBefore,
    digest: genesisDigest,
    prev: genesisDigest,
    tsMs: startMs,
    requests: [],
    ordered: keys.map(() => 0),
    wire: new Uint8Array(0),
  };
}

/** Whether `batch` continues `last` and its request counts add up: the checks that need no clock. */
export function follows(batch: Batch, last: Batch): boolean {
  const ordered = [...last.ordered];
  for (const { author } of batch.requests) ordered[author] = (ordered[author] ?? Number.NaN) + 1;
  return (
    batch.index === last.index + 1 &&
    batch.prev === last.digest &&
    batch.tsMs >= last.tsMs &&
    batch.ordered.length === ordered.length &&
    batch.ordered.every((count, author) => count === ordered[author])
  );
}

/** Whether the requests of a batch have the authors that it names, and the numbers that its counts imply. */
export function isNextInOrder(batch: Batch, requests: readonly Request[]): boolean {
  const ordered = [...batch.ordered];
  for (const { author } of batch.requests) ordered[author] = (ordered[author] ?? Number.NaN) - 1;
  return batch.requests.every(({ author }, i) => {
    ordered[author] = (ordered[author] ?? Number.NaN) + 1;
    return requests[i]?.author === author && requests[i].number === ordered[author];
  });
}

/** Returns what a batch adds to the order. `tickets`: those of this host's own requests, by request digest. */
export function acceptedBatch(
  { index, digest: name, tsMs }: Batch,
  requests: readonly Request[],
  tickets: ReadonlyMap<Digest, readonly number[]> = new Map(),
): AcceptedBatch {
  assert(tickets.size <= requests.length, "tickets belong to requests of the batch");
  const payloads = requests.map(({ author, segments, digest: request }) => ({
    author,
    segments,
    tickets: tickets.get(request) ?? [],
  }));
  return { index, digest: name, tsMs, payloads };
}
