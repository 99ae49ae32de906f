// Recognises the private keys of other programs. A header alone does not count, so source code and manuals pass.

const armoured =
  /-----BEGIN ((?:[A-Z0-9]+ ){0,2}PRIVATE KEY(?: BLOCK)?)-----(?:(?!-----)[\s\S]){0,1024}?[A-Za-z0-9](?=[a-z0-9+/]{0,58}[A-Z])[A-Za-z0-9+/]{59}/;

const textFormats: readonly { readonly kind: string; readonly pattern: RegExp }[] = [
  // The base64 of "Ed" and the name of the key derivation. Public keys and signatures are shorter.
  { kind: "a minisign private key", pattern: /\bRW(?:RTY0|QAAE)Iy[A-Za-z0-9+/]{203}=/m },
  { kind: "a signify private key", pattern: /\bRWRCS[A-Za-z0-9+/]{134}=/m },
  { kind: "an age private key", pattern: /AGE-SECRET-KEY-(?:PQ-)?1[0-9A-Z]{58}/ },
  { kind: "a PuTTY private key", pattern: /^Private-Lines: \d+\s+[A-Za-z0-9+/]{40}/m },
  { kind: "a GnuPG private key", pattern: /^(?:Key: \(|\(\d\d:)(?:protected-)?private-key\s*\(/m },
];

/** Every text format contains one of these. */
const markers = /PRIVATE KEY|RWRTY0Iy|RWQAAEIy|RWRCS|AGE-SECRET|Private-Lines|private-key/;

/** Describes the private key that a file contains; `undefined` if it has none. */
export function foreignKeyIn(bytes: Uint8Array): string | undefined {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (hasSecretKeyPacket(buffer)) return "an OpenPGP private key";
  const latin1 = buffer.toString("latin1");
  const raw = /^(\xff\xfe|\xfe\xff)/.test(latin1) ? latin1.slice(2).replaceAll("\0", "") : latin1;
  if (!markers.test(raw)) return undefined;
  // JSON and environment files escape their line ends, and some encoders / and +.
  const text = raw.replace(/\\{1,4}[rn]/g, "\n").replace(/\\{1,4}(\/|u002[bf])/gi, "/");
  // The base64 alphabet in source code is no key.
  const [, label] = armoured.exec(text.replaceAll("KLMNOPQRSTUVWXYZ", " ")) ?? [];
  if (label === undefined) return textFormats.find(({ pattern }) => pattern.test(text))?.kind;
  if (label.startsWith("PGP")) return "an OpenPGP private key";
  return label.startsWith("OPENSSH") ? "an OpenSSH private key" : "a PEM private key";
}

/** RSA, Elgamal, DSA, ECDH, ECDSA, and the algorithms on Curve25519 and Curve448. */
const keyAlgorithms: readonly number[] = [1, 16, 17, 18, 19, 22, 25, 26, 27, 28];
/** Signatures, keys, subkeys, trust, user IDs and attributes. */
const keyringTags: readonly number[] = [2, 5, 6, 7, 12, 13, 14, 17];

/** Whether a file begins with OpenPGP packets (RFC 9580) that include a secret key, and one more after it. */
function hasSecretKeyPacket(bytes: Buffer): boolean {
  for (let packet = packetAt(bytes, 0); packet !== undefined;) {
    const { tag, start, length } = packet;
    const isKey =
      [4, 5, 6].includes(bytes[start] ?? 0) && keyAlgorithms.includes(bytes[start + 5] ?? 0);
    packet = packetAt(bytes, start + length);
    if (isKey && (tag === 5 || tag === 7) && packet !== undefined) return true;
  }
  return false;
}

function packetAt(
  bytes: Buffer,
  offset: number,
): { readonly tag: number; readonly start: number; readonly length: number } | undefined {
  if (offset + 6 > bytes.length) return undefined;
  const header = bytes.readUInt8(offset);
  const first = bytes.readUInt8(offset + 1);
  const tag = header >= 0xc0 ? header - 0xc0 : (header - 0x80) >> 2;
  if (!keyringTags.includes(tag)) return undefined;
  if (header < 0xc0) {
    const width = Math.min(4, 1 << (header & 3));
    return { tag, start: offset + 1 + width, length: bytes.readUIntBE(offset + 1, width) };
  }
  if (first < 192) return { tag, start: offset + 2, length: first };
  if (first === 255) return { tag, start: offset + 6, length: bytes.readUInt32BE(offset + 2) };
  return { tag, start: offset + 3, length: bytes.readUInt16BE(offset + 1) - 0xc000 + 192 };
}
