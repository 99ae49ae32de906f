import {
  assert,
  Digest,
  fromHex,
  isDigest,
  limits,
  type PublicKey,
  toBase64,
  utf8,
} from "../base/index.ts";
import {
  digest,
  exactBytes,
  fields,
  natural,
  optional,
  publicKey,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import type { Signer, Verifier } from "../crypto/index.ts";
import { parsePath, type StateBody } from "../mirror/index.ts";

/** What a host claims with one HTTP response: at this height, the path had this content, or did not exist. */
export interface ServedClaim {
  readonly group: Digest;
  /** The host's node key, which identifies it on links and in signatures. */
  readonly key: PublicKey;
  readonly method: "GET" | "HEAD";
  /** As the client sent it: percent-encoded, without the query. */
  readonly path: string;
  /** 200, 206 or 404. */
  readonly status: number;
  /** Digest of the whole file; `undefined` if nothing exists there. */
  readonly content: Digest | undefined;
  readonly height: number;
  /** POSIX seconds of the host's clock. */
  readonly createdS: number;
  /** The client's nonce; empty if it sent none. */
  readonly nonce: string;
  /**
   * The epoch of the last refounding that the host knows of; `undefined` if it knows of none. A refounding reuses
   * heights. Evidence does not store this field: the verifier finds it by trying each value against the signature.
   */
  readonly refounded?: number;
  /**
   * The root of all trees in the host's state, if the tag is {@link receiptTagV2}. An honest host signs only what follows
   * from that root, so no fork, refounding or former committee can frame it. The verifier takes it from the proof.
   */
  readonly trees?: Digest;
}

/** A claim with the signature of its host (RFC 9421). */
export interface ServedReceipt {
  readonly claim: ServedClaim;
  readonly signature: Uint8Array;
}

/**
 * The `tag` parameter of a receipt's signature (RFC 9421 §2.3). After a refounding, a hyphen and the number of its epoch
 * follow.
 */
const receiptTag = "smalti-receipt";
/** The tag from protocol version 5 on, for clients that request it. A hyphen and the root of all trees follow. */
export const receiptTagV2: string = `${receiptTag}-v2`;
const tagPattern = new RegExp(`^${receiptTag}-(?:([1-9][0-9]{0,9})|v2-([0-9a-f]{64}))$`);
const nonceLengthMax = 128;
const noncePattern = /^[\x20\x21\x23-\x5b\x5d-\x7e]{0,128}$/;

/** Whether a nonce is short enough and needs no escapes in a quoted parameter. */
export function isNonce(nonce: string): boolean {
  return noncePattern.test(nonce);
}
assert(
  isNonce("~".repeat(nonceLengthMax)) && !isNonce("~".repeat(nonceLengthMax + 1)),
  "the longest nonce fits in evidence",
);

/** The value of `Signature-Input` for a claim: covered components and parameters (RFC 9421 §2.3). */
export function signatureParams(claim: ServedClaim): string {
  const content = claim.content === undefined ? "" : ' "repr-digest"';
  const covered = `("@method";req "@path";req "@status"${content} "smalti-height" "smalti-network")`;
  const nonce = claim.nonce === "" ? "" : `;nonce="${claim.nonce}"`;
  const epoch = claim.refounded === undefined ? "" : `-${claim.refounded}`;
  const tag = claim.trees === undefined ? receiptTag + epoch : `${receiptTagV2}-${claim.trees}`;
  return `${covered};created=${claim.createdS};keyid="${claim.key}";alg="ed25519";tag="${tag}"${nonce}`;
}

/** What the `tag` of a receipt says. */
export type TagFields = Pick<ServedClaim, "refounded" | "trees">;

/** Reads the `tag` of a receipt. */
export function readTag(tag: string): TagFields {
  const [, epoch, trees] = tagPattern.exec(tag) ?? [];
  if (isDigest(trees)) return { trees };
  return epoch === undefined ? {} : { refounded: Number(epoch) };
}

/** The tag that names a state. Zeros stand for a state without trees. */
export function stateTag({ trees }: Pick<StateBody, "trees">): TagFields {
  return { trees: trees ?? Digest("0".repeat(64)) };
}

/** The value of `Repr-Digest` (RFC 9530). */
function reprDigest(content: Digest): string {
  return `sha-256=:${toBase64(fromHex(content))}:`;
}

/** The signature base (RFC 9421 §2.5): what is signed, byte for byte. */
export function signatureBase(claim: ServedClaim): Uint8Array {
  const lines = [
    `"@method";req: ${claim.method}`,
    `"@path";req: ${claim.path}`,
    `"@status": ${claim.status}`,
    ...(claim.content === undefined ? [] : [`"repr-digest": ${reprDigest(claim.content)}`]),
    `"smalti-height": ${claim.height}`,
    `"smalti-network": ${claim.group}`,
    `"@signature-params": ${signatureParams(claim)}`,
  ];
  return utf8(lines.join("\n"));
}

/** Signs a response with the host's node key (RFC 9421). */
export function signServed(claim: ServedClaim, signer: Pick<Signer, "sign">): ServedReceipt {
  assert((claim.status === 404) === (claim.content === undefined), "only a 404 has no content");
  const signature = signer.sign(signatureBase(claim));
  assert(signature.length === 64, "an Ed25519 signature has 64 bytes");
  return { claim, signature };
}

/** Whether the host that a receipt names has signed it. */
export function isSigned({ claim, signature }: ServedReceipt, verifier: Verifier): boolean {
  return verifier.verify(claim.key, signatureBase(claim), signature);
}

/**
 * The names on the path to the requested file, tree first; links are not followed. `undefined` for requests that get no
 * receipt: directories, past heights, the host's own pages.
 */
export function receiptFilePath(path: string): readonly string[] | undefined {
  if (!path.startsWith("/") || path.endsWith("/")) return undefined;
  if (path.startsWith("/.") || path.startsWith("/@")) return undefined;
  let decoded: string;
  try {
    decoded = decodeURIComponent(path.slice(1));
  } catch {
    return undefined;
  }
  // The name of the tree counts for the limits here. To change that would change which evidence is valid.
  const names = parsePath(decoded);
  return names.ok && names.value.length > 1 ? names.value : undefined;
}

export function receiptValue({ claim, signature }: ServedReceipt): Value {
  return [
    fromHex(claim.key),
    claim.method === "HEAD",
    claim.path,
    claim.status,
    claim.content === undefined ? null : fromHex(claim.content),
    claim.height,
    claim.createdS,
    claim.nonce,
    signature,
  ];
}

/** Reads a receipt of the network `group`. */
export function receiptShape(group: Digest): Shape<ServedReceipt> {
  return (value, what) => {
    const [key, isHead, path, status, content, height, createdS, nonce, signature] = fields(9)(
      value,
      what,
    );
    return {
      claim: {
        group,
        key: publicKey(key, `${what}.key`),
        method: isHead === true ? "HEAD" : "GET",
        path: text(limits.pathBytesMax)(path, `${what}.path`),
        status: natural(599)(status, `${what}.status`),
        content: optional(digest)(content, `${what}.content`) ?? undefined,
        height: natural()(height, `${what}.height`),
        createdS: natural()(createdS, `${what}.createdS`),
        nonce: text(nonceLengthMax)(nonce, `${what}.nonce`),
      },
      signature: exactBytes(64)(signature, `${what}.signature`),
    };
  };
}
