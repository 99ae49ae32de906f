import {
  assert,
  BoundedSet,
  bigEndian,
  concatBytes,
  defined,
  limits,
  type PublicKey,
  readBigEndian,
  toHex,
} from "../base/index.ts";
import {
  append,
  emptyFrontier,
  inclusionProof,
  leafHash,
  rootFromInclusionProof,
  rootOf,
  type Signer,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../crypto/index.ts";

/**
 * Batch signatures: one signature over the root of a Merkle tree (RFC 6962) whose leaves are the messages. Each
 * message's signature is followed by its inclusion proof, so it can be verified alone. A busy server thus signs rarely.
 */

/** Length of an Ed25519 signature. A message that is signed alone has nothing else. */
export const plainSignatureBytes = 64;
/** Most messages in one batch: an inclusion proof has at most eight hashes. */
const batchMax = 256;
assert(batchMax <= 2 ** 8, "eight hashes lead to the root");
assert(limits.registersAtOnce <= batchMax, "all replies to one batch are signed together");
/** Longest signature: with leaf index, tree size and inclusion proof. */
export const signatureBytesMax: number = plainSignatureBytes + 4 + 8 * 32;

const rootMessage = (root: Uint8Array, size: number): Uint8Array =>
  signingBytes(
    "register-batch",
    taggedDigest("register-batch", concatBytes([bigEndian(size, 2), root])),
  );

/** Signs messages and returns the signatures in the same order. A single message gets a plain signature. */
export function signBatch(messages: readonly Uint8Array[], signer: Signer): Uint8Array[] {
  assert(messages.length <= batchMax, "an inclusion proof has at most eight hashes");
  assert(messages.length > 0, "there is a message to sign");
  const [only] = messages;
  if (messages.length === 1 && only !== undefined) return [signer.sign(only)];
  const hashes = new Map<string, Uint8Array>();
  let frontier = emptyFrontier;
  for (const message of messages) {
    const appended = append(frontier, message);
    frontier = appended.frontier;
    for (const { level, index, hash } of appended.stored) hashes.set(`${level} ${index}`, hash);
  }
  const { size } = frontier;
  assert(size === messages.length, "every message is a leaf");
  const signature = signer.sign(rootMessage(rootOf(frontier), size));
  const read = (level: number, index: number): Uint8Array =>
    defined(hashes.get(`${level} ${index}`), "every hash of the tree");
  return messages.map((_, index) =>
    concatBytes([
      signature,
      bigEndian(index, 2),
      bigEndian(size, 2),
      ...inclusionProof(index, size, read),
    ]),
  );
}

/** Verifier → the roots whose signatures it found valid. Bound: one set per verifier in use, held weakly. */
const verifiedRoots = new WeakMap<Verifier, BoundedSet<string>>();
const verifiedRootsMax = 4096;

/** Whether the holder of the key signed the message, alone or in a batch. */
export function isSignedBy(
  key: PublicKey,
  { message, signature }: { readonly message: Uint8Array; readonly signature: Uint8Array },
  verifier: Verifier,
): boolean {
  if (signature.length === plainSignatureBytes) return verifier.verify(key, message, signature);
  const root = provenRoot(message, signature);
  if (root === undefined) return false;
  const plain = signature.subarray(0, plainSignatureBytes);
  const size = readBigEndian(signature.subarray(plainSignatureBytes + 2, plainSignatureBytes + 4));
  const cacheKey = `${key} ${size} ${toHex(root)} ${toHex(plain)}`;
  const cache = verifiedRoots.get(verifier) ?? new BoundedSet<string>(verifiedRootsMax, "all");
  verifiedRoots.set(verifier, cache);
  if (cache.has(cacheKey)) return true;
  if (!verifier.verify(key, rootMessage(root, size), plain)) return false;
  cache.add(cacheKey);
  return true;
}

/** The root that the inclusion proof in a batch signature leads to; `undefined` if the proof is malformed. */
function provenRoot(message: Uint8Array, signature: Uint8Array): Uint8Array | undefined {
  const rest = signature.subarray(plainSignatureBytes);
  const isWellFormed =
    rest.length >= 4 && rest.length % 32 === 4 && signature.length <= signatureBytesMax;
  if (!isWellFormed) return undefined;
  const index = readBigEndian(rest.subarray(0, 2));
  const size = readBigEndian(rest.subarray(2, 4));
  const hashes = Array.from({ length: (rest.length - 4) / 32 }, (_, i) =>
    rest.subarray(4 + 32 * i, 36 + 32 * i),
  );
  return rootFromInclusionProof({ hash: leafHash(message), index }, size, hashes);
}
