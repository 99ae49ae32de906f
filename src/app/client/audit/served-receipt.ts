import { createHash } from "node:crypto";
import { type InnerList, type Item, parseDictionary } from "structured-headers";
import {
  isSigned,
  readTag,
  receiptTagV2,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
} from "../../../core/accountability/index.ts";
import { Digest, isDigest, isPublicKey, toHex } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { exchange } from "../../shared/http/index.ts";

/** An HTTP response for a file, with the host's receipt if it sent a valid one. */
export interface SignedResponse {
  readonly status: number;
  /** Height that the host claims. */
  readonly height: number;
  /** SHA-256 of the body; `undefined` if the body exceeds the limit. */
  readonly content: Digest | undefined;
  readonly receipt: ServedReceipt | undefined;
  /** Why there is no receipt. */
  readonly problem: string | undefined;
}

/**
 * Requests a file as any client would, and asks the host to sign its response (RFC 9421 §5). Reads at most `bytesMax`
 * of the body; the receipt does not depend on it.
 */
export async function requestSigned(
  trust: Trust,
  url: string,
  bytesMax = 0,
): Promise<SignedResponse> {
  const nonce = toHex(crypto.getRandomValues(new Uint8Array(16)));
  const accept = `smalti=();nonce="${nonce}";tag="${receiptTagV2}"`;
  const response = await exchange(url, {
    method: "GET",
    headers: { "accept-signature": accept },
    body: undefined,
    timeoutMs: 0,
    signal: AbortSignal.timeout(60_000),
    allowPrivate: true,
    isIdempotent: true,
  });
  const content = await hashBody(response.body, bytesMax);
  const status = response.statusCode;
  const headers = new Headers(
    Object.entries(response.headers).map(([name, value]) => [name, String(value)]),
  );
  const height = Number(headers.get("smalti-height") ?? Number.NaN);
  const claim = parseClaim(headers, { trust, url, status, height, nonce });
  const signature = bytesMember(headers.get("signature"), "smalti");
  const unsigned = { status, height, content, receipt: undefined };
  if (typeof claim === "string") return { ...unsigned, problem: claim };
  if (signature?.length !== 64) return { ...unsigned, problem: "the response has no signature" };
  const receipt = { claim, signature };
  if (!isSigned(receipt, trust.verifier))
    return { ...unsigned, problem: "the signature of the response is invalid" };
  return { status, height, content, receipt, problem: undefined };
}

/** Returns the SHA-256 of a body. Stops reading, and returns `undefined`, as soon as it is longer than `bytesMax`. */
async function hashBody(
  body: AsyncIterable<Uint8Array>,
  bytesMax: number,
): Promise<Digest | undefined> {
  const hash = createHash("sha256");
  let bytes = 0;
  for await (const piece of body) {
    bytes += piece.length;
    if (bytes > bytesMax) return undefined;
    hash.update(piece);
  }
  return Digest(hash.digest("hex"));
}

function parseDictionaryHeader(header: string | null): Map<string, Item | InnerList> | undefined {
  try {
    return header === null ? undefined : parseDictionary(header);
  } catch {
    return undefined;
  }
}

function bytesMember(header: string | null, label: string): Uint8Array | undefined {
  const value = parseDictionaryHeader(header)?.get(label)?.[0];
  return value instanceof ArrayBuffer ? new Uint8Array(value) : undefined;
}

/** Returns the claim of a signed response, or the reason why it is not a receipt. */
function parseClaim(
  headers: Headers,
  context: {
    readonly trust: Trust;
    readonly url: string;
    readonly status: number;
    readonly height: number;
    readonly nonce: string;
  },
): ServedClaim | string {
  const input = parseDictionaryHeader(headers.get("signature-input"))?.get("smalti");
  if (input === undefined) return "the host did not sign its response";
  const [, parameters] = input;
  const key = parameters.get("keyid");
  const created = parameters.get("created");
  if (!isPublicKey(key) || typeof created !== "number") return "the signature names no host key";
  if (!Number.isSafeInteger(context.height)) return "the response has no height";
  if (headers.get("smalti-network") !== context.trust.network.group)
    return "the response is from another network";
  const content = contentDigest(headers, context.status);
  if (context.status !== 404 && (content === undefined || ![200, 206].includes(context.status)))
    return "the signed response is neither a file with its digest nor a 404";
  const claim: ServedClaim = {
    group: context.trust.network.group,
    key,
    method: "GET",
    path: new URL(context.url).pathname,
    status: context.status,
    content,
    height: context.height,
    createdS: created,
    nonce: context.nonce,
    ...readTag(String(parameters.get("tag"))),
  };
  const signatureInput = headers.get("signature-input") ?? "";
  return signatureInput === `smalti=${signatureParams(claim)}`
    ? claim
    : "the signature does not cover the fields of a receipt";
}

function contentDigest(headers: Headers, status: number): Digest | undefined {
  if (status === 404) return undefined;
  const bytes = bytesMember(headers.get("repr-digest"), "sha-256");
  const content = bytes === undefined ? undefined : toHex(bytes);
  return isDigest(content) ? content : undefined;
}
