import { createHash } from "node:crypto";
import { bigEndian, concatBytes, toBase64, utf8 } from "../../../core/base/index.ts";
import type { Signatory } from "./signature-format.ts";

/**
 * Signatures that gpgv and sqv check, for apt (RFC 9580, packets of version 4; the key and its signatures use algorithm 22,
 * EdDSA). OpenPGP hashes with SHA-512 first, and signs the digest.
 */
const eddsa = 22;
/** The ID of the default hash algorithm. */
export const sha512 = 10;
/** Object identifier of the curve, with its length. */
const curve = Uint8Array.of(9, 0x2b, 6, 1, 4, 1, 0xda, 0x47, 0x0f, 1);

/** Packet tags. */
const packets = { signature: 2, key: 6, user: 13 } as const;
/** Signature types. */
export const types = { binary: 0, text: 1, certification: 0x13 } as const;

function packet(tag: number, body: Uint8Array): Uint8Array {
  return concatBytes([Uint8Array.of(0xc0 | tag, 255), bigEndian(body.length, 4), body]);
}

/** Encodes signature packets from their bodies. */
export function signaturePackets(bodies: readonly Uint8Array[]): Uint8Array {
  return concatBytes(bodies.map((body) => packet(packets.signature, body)));
}

/** The bytes that follow the content in the hash, for a signature packet that begins with `head`. */
export function trailerOf(head: Uint8Array): Uint8Array {
  return concatBytes([head, Uint8Array.of(4, 255), bigEndian(head.length, 4)]);
}

/** Encodes a multiprecision integer (MPI): its length in bits, then its bytes. */
function encodeMpi(bytes: Uint8Array): Uint8Array {
  const from = bytes.findIndex((byte) => byte !== 0);
  const trimmed = from < 0 ? new Uint8Array(0) : bytes.subarray(from);
  const first = trimmed[0] ?? 0;
  const bits = trimmed.length === 0 ? 0 : trimmed.length * 8 - Math.clz32(first) + 24;
  return concatBytes([bigEndian(bits, 2), trimmed]);
}

function keyBody({ publicKey, createdS }: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  const point = encodeMpi(concatBytes([Uint8Array.of(0x40), publicKey]));
  return concatBytes([
    Uint8Array.of(4),
    bigEndian(createdS, 4),
    Uint8Array.of(eddsa),
    curve,
    point,
  ]);
}

/** The key packet as it is hashed for fingerprints and certifications. */
function hashedKey(key: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  const body = keyBody(key);
  return concatBytes([Uint8Array.of(0x99), bigEndian(body.length, 2), body]);
}

/** The 20-byte fingerprint of a key. */
export function fingerprintOf(key: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  return createHash("sha1").update(hashedKey(key)).digest();
}

function subpacket(type: number, value: Uint8Array): Uint8Array {
  return concatBytes([Uint8Array.of(value.length + 1, type), value]);
}

/** A signature packet without its two scalars. Its header is hashed after the signed content. */
export class SignatureDraft {
  readonly #head: Uint8Array;
  readonly #issuer: Uint8Array;

  constructor(
    { type, hashId = sha512 }: { readonly type: number; readonly hashId?: number },
    { timeS, ...key }: Pick<Signatory, "publicKey" | "createdS" | "timeS">,
    extraSubpackets: readonly Uint8Array[] = [],
  ) {
    this.#issuer = fingerprintOf(key);
    const issuer = subpacket(33, concatBytes([Uint8Array.of(4), this.#issuer]));
    const fields = concatBytes([subpacket(2, bigEndian(timeS, 4)), issuer, ...extraSubpackets]);
    const start = Uint8Array.of(4, type, eddsa, hashId);
    this.#head = concatBytes([start, bigEndian(fields.length, 2), fields]);
  }

  /** The bytes that follow the content in the hash. */
  get trailer(): Uint8Array {
    return trailerOf(this.#head);
  }

  /** Returns the body of the packet. */
  finish(digest: Uint8Array, signature: Uint8Array): Uint8Array {
    const issuer = subpacket(16, this.#issuer.subarray(12));
    const scalars = [signature.subarray(0, 32), signature.subarray(32)].map(encodeMpi);
    const unhashed = concatBytes([bigEndian(issuer.length, 2), issuer, digest.subarray(0, 2)]);
    return concatBytes([this.#head, unhashed, ...scalars]);
  }
}

/** The CRC-24 that ends ASCII armour. */
function checksum(bytes: Uint8Array): Uint8Array {
  let sum = 0xb704ce;
  for (const byte of bytes) {
    sum ^= byte << 16;
    for (let bit = 0; bit < 8; bit++) {
      sum <<= 1;
      if ((sum & 0x1000000) !== 0) sum ^= 0x1864cfb;
    }
  }
  return bigEndian(sum & 0xffffff, 3);
}

/** Encodes packets in ASCII armour. */
export function armour(kind: string, bytes: Uint8Array): string {
  const lines = toBase64(bytes).match(/.{1,64}/g) ?? [];
  const body = [...lines, `=${toBase64(checksum(bytes))}`].join("\n");
  return `-----BEGIN PGP ${kind}-----\n\n${body}\n-----END PGP ${kind}-----\n`;
}

/** The user ID of an exported key. */
const userId = ({ name }: Pick<Signatory, "name">): Uint8Array => utf8(name);

function certification(key: Pick<Signatory, "name" | "publicKey" | "createdS">): {
  readonly draft: SignatureDraft;
  readonly digest: Uint8Array;
} {
  // Key flags: certify and sign. Features: those of version 4.
  const capabilities = [subpacket(27, Uint8Array.of(3)), subpacket(30, Uint8Array.of(1))];
  const draft = new SignatureDraft(
    { type: types.certification },
    { ...key, timeS: key.createdS },
    capabilities,
  );
  const user = userId(key);
  const userParts = [Uint8Array.of(0xb4), bigEndian(user.length, 4), user];
  const hashed = concatBytes([hashedKey(key), ...userParts, draft.trailer]);
  return { draft, digest: createHash("sha512").update(hashed).digest() };
}

/** The message of a threshold key's self-signature, which binds the key to its name. */
export function certificateMessage(
  key: Pick<Signatory, "name" | "publicKey" | "createdS">,
): Uint8Array {
  return certification(key).digest;
}

/** The public key in ASCII armour, for apt and gpg. */
export function openpgpKey(
  key: Pick<Signatory, "name" | "publicKey" | "createdS">,
  certificate: Uint8Array,
): string {
  const { draft, digest } = certification(key);
  const parts = [packet(packets.key, keyBody(key)), packet(packets.user, userId(key))];
  return armour(
    "PUBLIC KEY BLOCK",
    concatBytes([...parts, signaturePackets([draft.finish(digest, certificate)])]),
  );
}
