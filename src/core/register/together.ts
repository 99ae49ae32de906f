import {
  assert,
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
  rootAbove,
  rootOf,
  type Signer,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../crypto/index.ts";

/**
 * Signs many statements at once: one signature over the root of a Merkle tree (RFC 6962) whose leaves they are. Each
 * statement carries its inclusion proof behind the signature, so it can be verified alone. A busy server signs little.
 */

/** Length of an Ed25519 signature, which is all there is for a message signed alone. */
export const plainBytes = 64;
/** Most messages that are signed together: eight hashes lead to the root. */
const togetherMax = 256;
assert(togetherMax <= 2 ** 8, "eight hashes lead to the root");
assert(limits.registersAtOnce <= togetherMax, "all replies to one batch are signed together");
/** Longest signature: with leaf index, tree size and inclusion proof. */
export const signatureBytesMax: number = plainBytes + 4 + 8 * 32;

const rootMessage = (root: Uint8Array, size: number): Uint8Array =>
  signingBytes(
    "register-batch",
    taggedDigest("register-batch", concatBytes([bigEndian(size, 2), root])),
  );

/** Signs messages and returns the signatures in the same order. A single message gets a plain signature. */
export function signTogether(messages: readonly Uint8Array[], signer: Signer): Uint8Array[] {
  assert(messages.length <= togetherMax, "an inclusion proof has at most eight hashes");
  assert(messages.length > 0, "there is a message to sign");
  const [only] = messages;
  if (messages.length === 1 && only !== undefined) return [signer.sign(only)];
  const hashes = new Map<string, Uint8Array>();
  let frontier = emptyFrontier;
  for (const message of messages) {
    const grown = append(frontier, message);
    frontier = grown.frontier;
    for (const { level, index, hash } of grown.stored) hashes.set(`${level} ${index}`, hash);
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

/**
 * Per verifier, the roots whose signatures it found valid. Bound: weak: `knownMax` (4096) roots with valid signatures
 * per verifier; cleared when full.
 */
const known = new WeakMap<Verifier, Set<string>>();
const knownMax = 4096;

/** Whether the holder of the key signed the message, alone or together with others. */
export function isSignedBy(
  key: PublicKey,
  { message, signature }: { readonly message: Uint8Array; readonly signature: Uint8Array },
  verifier: Verifier,
): boolean {
  if (signature.length === plainBytes) return verifier.verify(key, message, signature);
  const root = rootUnder(message, signature);
  if (root === undefined) return false;
  const plain = signature.subarray(0, plainBytes);
  const size = readBigEndian(signature.subarray(plainBytes + 2, plainBytes + 4));
  const name = `${key} ${size} ${toHex(root)} ${toHex(plain)}`;
  const good = known.get(verifier) ?? new Set();
  known.set(verifier, good);
  if (good.has(name)) return true;
  if (!verifier.verify(key, rootMessage(root, size), plain)) return false;
  if (good.size >= knownMax) good.clear();
  good.add(name);
  return true;
}

/** The root that the inclusion proof behind a signature leads to; `undefined` if the proof is malformed. */
function rootUnder(message: Uint8Array, signature: Uint8Array): Uint8Array | undefined {
  const rest = signature.subarray(plainBytes);
  const isWhole =
    rest.length >= 4 && rest.length % 32 === 4 && signature.length <= signatureBytesMax;
  if (!isWhole) return undefined;
  const [index, size] = [readBigEndian(rest.subarray(0, 2)), readBigEndian(rest.subarray(2, 4))];
  const hashes = Array.from({ length: (rest.length - 4) / 32 }, (_, i) =>
    rest.subarray(4 + 32 * i, 36 + 32 * i),
  );
  return rootAbove({ hash: leafHash(message), index }, size, hashes);
}
