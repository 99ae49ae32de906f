import { createHash } from "node:crypto";
import { type InnerList, type Item, parseDictionary } from "structured-headers";
import {
  isSigned,
  receiptTag,
  refoundingIn,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
} from "../../../../core/accountability/index.ts";
import { Digest, isDigest, isPublicKey, toHex } from "../../../../core/base/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import { loginFor } from "../../../shared/http/index.ts";

/** An HTTP answer about a file, with the host's receipt if it sent a valid one. */
export interface SignedAnswer {
  readonly status: number;
  /** Height that the host claims. */
  readonly height: number;
  /** SHA-256 of the body; `undefined` if that is longer than allowed. */
  readonly content: Digest | undefined;
  readonly receipt: ServedReceipt | undefined;
  /** Why there is no receipt. */
  readonly problem: string | undefined;
}

/**
 * Requests a file as any client would, and asks the host to sign its answer (RFC 9421 §5). Reads at most `bytesMax` of
 * the body; the receipt needs none of it.
 */
export async function askSigned(trust: Trust, url: string, bytesMax = 0): Promise<SignedAnswer> {
  const nonce = toHex(crypto.getRandomValues(new Uint8Array(16)));
  const accept = `smalti=();nonce="${nonce}";tag="${receiptTag}"`;
  const response = await fetch(url, {
    headers: { ...loginFor(url), "accept-signature": accept },
    redirect: "manual",
    signal: AbortSignal.timeout(60_000),
  });
  const content = await digestOf(response.body ?? [], bytesMax);
  const { status, headers } = response;
  const height = Number(headers.get("smalti-height") ?? Number.NaN);
  const claim = claimOf(headers, { trust, url, status, height, nonce });
  const signature = bytesIn(headers.get("signature"), "smalti");
  const none = { status, height, content, receipt: undefined };
  if (typeof claim === "string") return { ...none, problem: claim };
  if (signature?.length !== 64) return { ...none, problem: "the answer carries no signature" };
  const receipt = { claim, signature };
  if (!isSigned(receipt, trust.verifier))
    return { ...none, problem: "the signature of the answer is invalid" };
  return { status, height, content, receipt, problem: undefined };
}

/** Returns the SHA-256 of a body. Stops reading, and returns `undefined`, as soon as it is longer than `bytesMax`. */
async function digestOf(
  body: AsyncIterable<Uint8Array> | readonly Uint8Array[],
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

function dictionaryOf(header: string | null): Map<string, Item | InnerList> | undefined {
  try {
    return header === null ? undefined : parseDictionary(header);
  } catch {
    return undefined;
  }
}

function bytesIn(header: string | null, label: string): Uint8Array | undefined {
  const value = dictionaryOf(header)?.get(label)?.[0];
  return value instanceof ArrayBuffer ? new Uint8Array(value) : undefined;
}

/** Returns the claim of a signed answer, or the reason why it is no receipt. */
function claimOf(
  headers: Headers,
  about: {
    readonly trust: Trust;
    readonly url: string;
    readonly status: number;
    readonly height: number;
    readonly nonce: string;
  },
): ServedClaim | string {
  const input = dictionaryOf(headers.get("signature-input"))?.get("smalti");
  if (input === undefined) return "the host did not sign its answer";
  const [, parameters] = input;
  const [key, created] = [parameters.get("keyid"), parameters.get("created")];
  if (!isPublicKey(key) || typeof created !== "number") return "the signature names no host key";
  if (!Number.isSafeInteger(about.height)) return "the answer has no height";
  if (headers.get("smalti-network") !== about.trust.network.group)
    return "the answer is from another network";
  const claim: ServedClaim = {
    group: about.trust.network.group,
    key,
    method: "GET",
    path: new URL(about.url).pathname,
    status: about.status,
    content: contentOf(headers, about.status),
    height: about.height,
    createdS: created,
    nonce: about.nonce,
    ...refoundingIn(String(parameters.get("tag"))),
  };
  const told = headers.get("signature-input") ?? "";
  return told === `smalti=${signatureParams(claim)}`
    ? claim
    : "the signature does not cover what a receipt covers";
}

function contentOf(headers: Headers, status: number): Digest | undefined {
  if (status === 404) return undefined;
  const bytes = bytesIn(headers.get("repr-digest"), "sha-256");
  const content = bytes === undefined ? undefined : toHex(bytes);
  return isDigest(content) ? content : undefined;
}
