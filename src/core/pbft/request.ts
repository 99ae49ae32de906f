import {
  type Author,
  assert,
  type Digest,
  detachView,
  fromHex,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import { bytes, encode, exactBytes, fields, natural, read, type Shape } from "../codec/index.ts";
import {
  type AcceptedBatch,
  encodePayload,
  readPayload,
  type Segment,
} from "../consensus/index.ts";
import { sha256Bytes, signingBytes, taggedDigest } from "../crypto/index.ts";
import { authorShape, type PbftConfig, type SignContext, type VerifyContext } from "./config.ts";
import type { Header } from "./header.ts";

/** What identifies a request. */
export interface RequestName {
  readonly author: Author;
  /** 1, 2, 3, … for each author. Each number is ordered once. */
  readonly number: number;
  /** It covers the signature too, so a decided request is a signed one. */
  readonly digest: Digest;
}

/** A writer's signed payload. Its author sends it to all writers, and a header only names it. */
export interface Request extends RequestName {
  /** Drawn at random when its author's process started. */
  readonly nonce: Uint8Array;
  /** Decoded, it can take ten times the memory, so only {@link segmentsOf} does that. */
  readonly payload: Uint8Array;
  /** What the signature covers. */
  readonly body: Digest;
  readonly signature: Uint8Array;
  readonly wire: Uint8Array;
}

export const nonceBytes = 16;

/** Longest encoded request, or its record in the log, in bytes. */
export const requestBytesMax = (): number => limits.payloadBytesMax + 256;

export const requestWire: Shape<Uint8Array> = (value, what) =>
  bytes(requestBytesMax())(value, what);

/** Longest request that a leader names without knowing who has it. Fetching it takes about one round trip. */
export const smallRequestBytesMax = 16_384;

export const isLarge = ({ wire }: Request): boolean => wire.length > smallRequestBytesMax;

type Content = Pick<Request, "author" | "number" | "nonce" | "payload">;

function bodyOf({ author, number, nonce, payload }: Content, { domain }: PbftConfig): Digest {
  return taggedDigest("request", encode([domain, author, number, nonce, sha256Bytes(payload)]));
}

const digestOf = (body: Digest, signature: Uint8Array): Digest =>
  taggedDigest("request", encode([fromHex(body), signature]));

/** Returns a view instead of a second copy. Only the signature follows the payload, in 66 bytes. */
const payloadIn = (wire: Uint8Array, { length }: Uint8Array): Uint8Array =>
  wire.subarray(-66 - length, -66);

/** Signs this writer's request with the given number. */
export function signRequest(
  {
    number,
    nonce,
    segments,
  }: Pick<Request, "number" | "nonce"> & { readonly segments: readonly Segment[] },
  { config, self: author, sign }: SignContext,
): Request {
  assert(number > 0 && nonce.length === nonceBytes, "peers accept the number and the nonce");
  const payload = encodePayload(segments);
  const body = bodyOf({ author, number, nonce, payload }, config);
  const signature = sign(signingBytes("request", body));
  const wire = encode([author, number, nonce, payload, signature]);
  const digest = digestOf(body, signature);
  return {
    author,
    number,
    digest,
    nonce,
    payload: payloadIn(wire, payload),
    body,
    signature,
    wire,
  };
}

const requestShape: Shape<Content & Pick<Request, "signature">> = (value, what) => {
  const [author, number, nonce, payload, signature] = fields(5)(value, what);
  return {
    author: authorShape(author, `${what}.author`),
    number: natural()(number, `${what}.number`),
    nonce: exactBytes(nonceBytes)(nonce, `${what}.nonce`),
    payload: bytes(limits.payloadBytesMax)(payload, `${what}.payload`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/** Reads a request without checking its signature or its payload. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readRequest(encoded: Uint8Array, config: PbftConfig): Result<Request> {
  const wire = detachView(encoded);
  const decoded = read(wire, requestShape, "request", 6);
  if (!decoded.ok) return decoded;
  const body = bodyOf(decoded.value, config);
  const { signature, payload } = decoded.value;
  const digest = digestOf(body, signature);
  return ok({ ...decoded.value, payload: payloadIn(wire, payload), digest, body, wire });
}

/** Decodes the payload of a request that is verified, or was read as a record. */
export function segmentsOf({ payload }: Request): readonly Segment[] {
  const segments = readPayload(payload);
  assert(segments.ok, "the payload has been checked");
  return segments.value;
}

export function isRequestSigned(request: Request, { config, verifier }: VerifyContext): boolean {
  const key = config.keys[request.author];
  const signed = signingBytes("request", request.body);
  return key !== undefined && verifier.verify(key, signed, request.signature);
}

/**
 * Returns what a header adds to the order. `ticketsOf` knows the submissions of this host. Hosts bound the batches that
 * they hold by their bytes, so the segments are decoded at each use.
 */
export function acceptedBatch(
  { index, digest, tsMs }: Header,
  requests: readonly Request[],
  ticketsOf: (request: Request) => readonly number[] = () => [],
): AcceptedBatch {
  const payloads = requests
    .map((one) => ({
      author: one.author,
      get segments(): readonly Segment[] {
        return segmentsOf(one);
      },
      tickets: ticketsOf(one),
    }))
    .filter(({ segments }) => segments.length > 0);
  return { index, digest, tsMs, payloads };
}
