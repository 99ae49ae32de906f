import {
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  natural,
  publicKey,
  read,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../../crypto/index.ts";

/**
 * A publisher's signed statement that a writer has a blob of an update that is still being uploaded. It does not name
 * the update. A Byzantine writer could use the update's id to disturb the upload, or its record to order the update as
 * its own.
 */
export interface EarlyFetchRequest {
  readonly group: Digest;
  readonly publisher: PublicKey;
  readonly tree: string;
  /** When it was signed, by the publisher's clock. POSIX milliseconds. */
  readonly atMs: number;
  readonly digest: Digest;
  readonly size: number;
  /** Name of the writer that has it. */
  readonly from: string;
}

function requestValue({
  group,
  publisher,
  tree,
  atMs,
  digest: blob,
  size,
  from,
}: EarlyFetchRequest): Value {
  return [fromHex(group), fromHex(publisher), tree, atMs, fromHex(blob), size, from];
}

const signedBytes = (request: EarlyFetchRequest): Uint8Array =>
  signingBytes("fetch-request", taggedDigest("fetch-request", encode(requestValue(request))));

/** Encodes a fetch request with the signature of its publisher. */
export function signFetchRequest(request: EarlyFetchRequest, signer: Signer): Uint8Array {
  return encode([requestValue(request), signer.sign(signedBytes(request))]);
}

const signedShape: Shape<EarlyFetchRequest & { readonly signature: Uint8Array }> = (
  value,
  what,
) => {
  const [request, signature] = fields(2)(value, what);
  const [group, publisher, tree, atMs, blob, size, from] = fields(7)(request, what);
  return {
    group: digest(group, `${what}.group`),
    publisher: publicKey(publisher, `${what}.publisher`),
    tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
    atMs: natural(Number.MAX_SAFE_INTEGER)(atMs, `${what}.atMs`),
    digest: digest(blob, `${what}.digest`),
    size: natural(limits.blobBytesMax)(size, `${what}.size`),
    from: text(limits.nameBytesMax)(from, `${what}.from`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/**
 * Reads and verifies a fetch request by any key. The caller checks the key against the policy. Error codes: MALFORMED_*,
 * BAD_SIGNATURE.
 */
export function readFetchRequest(wire: Uint8Array, verifier: Verifier): Result<EarlyFetchRequest> {
  const decoded = read(wire, signedShape, "request");
  if (!decoded.ok) return decoded;
  const { signature, ...request } = decoded.value;
  return verifier.verify(request.publisher, signedBytes(request), signature)
    ? ok(request)
    : fail("BAD_SIGNATURE", "the request is not signed by its publisher");
}
