import { createHash, createPrivateKey, createPublicKey, hash } from "node:crypto";
import type { PublicKey } from "../../src/core/base/index.ts";
import {
  Ed25519Verifier,
  ed25519Signer,
  type Signer,
  type Verifier,
} from "../../src/core/crypto/index.ts";

/** Signers by name, and their verifier: Ed25519, or keyed hashes, which only the simulation itself could forge. */
export interface Signatures extends Scheme {
  /** Gives the adversary all keys of a host: {@link forgedSignature} is valid for them from now on. */
  compromise(host: string): void;
}

interface Scheme {
  readonly signer: (name: string) => Signer;
  readonly verifier: Verifier;
}

/**
 * Stands for a valid signature of any message by any compromised key. With it, an adversary can sign what it has altered
 * without knowing the format.
 */
export const forgedSignature: Uint8Array = new Uint8Array(64).fill(0x5a);

function keyedHash(key: PublicKey, message: Uint8Array): Uint8Array {
  return hash("sha512", Buffer.concat([Buffer.from(key), message]), "buffer");
}

const keyedHashSignatures: Scheme = {
  signer: (name) => {
    const publicKey = createHash("sha256").update(name).digest("hex") as PublicKey;
    return { publicKey, sign: (message) => keyedHash(publicKey, message) };
  },
  verifier: {
    verify: (key, message, signature) => Buffer.compare(keyedHash(key, message), signature) === 0,
  },
};

/** Prefix of an Ed25519 key in PKCS #8 (RFC 8410). The 32 bytes of the seed follow. */
const pkcs8Prefix = Buffer.from("302e020100300506032b657004220420", "hex");

function ed25519Signatures(): Scheme {
  return {
    signer: (name) => {
      const seed = createHash("sha256").update(`smalti sim key ${name}`).digest();
      const key = createPrivateKey({
        key: Buffer.concat([pkcs8Prefix, seed]),
        format: "der",
        type: "pkcs8",
      });
      const { x = "" } = createPublicKey(key).export({ format: "jwk" });
      return ed25519Signer(seed, Buffer.from(x, "base64url").toString("hex") as PublicKey);
    },
    verifier: new Ed25519Verifier(),
  };
}

/** Returns Ed25519 signatures if `isReal`, and otherwise the much faster keyed hashes. */
export function createSignatures(isReal: boolean): Signatures {
  const { signer, verifier } = isReal ? ed25519Signatures() : keyedHashSignatures;
  const owners = new Map<PublicKey, string | undefined>();
  const compromised = new Set<string | undefined>();
  return {
    signer: (name) => {
      const created = signer(name);
      owners.set(created.publicKey, name.split(" ")[0]);
      return created;
    },
    verifier: {
      verify: (key, message, signature) =>
        compromised.size > 0 && Buffer.compare(signature, forgedSignature) === 0
          ? compromised.has(owners.get(key))
          : verifier.verify(key, message, signature),
    },
    compromise: (host) => void compromised.add(host),
  };
}

/** The nonce of a simulated process, which `name` must identify within its world. */
export function nonceOf(name: string): Uint8Array {
  return hash("sha256", name, "buffer").subarray(0, 16);
}
