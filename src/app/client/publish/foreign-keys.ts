// Recognises the private keys of other programs. A header alone does not count, so source code and manuals pass.

const armoured =
  /-----BEGIN ((?:[A-Z0-9]+ ){0,2}PRIVATE KEY(?: BLOCK)?)-----\W{0,256}(?:\w[\w-]*: [^\n]*\n\W{0,256}){0,8}[A-Za-z0-9][A-Za-z0-9+/]{59}/;

const textFormats: readonly { readonly kind: string; readonly pattern: RegExp }[] = [
  // The base64 of "Ed" and the name of the key derivation. Public keys and signatures are shorter.
  { kind: "a minisign private key", pattern: /^RW(?:RTY0|QAAE)Iy[A-Za-z0-9+/]{203}=/m },
  { kind: "a signify private key", pattern: /^RWRCS[A-Za-z0-9+/]{134}=/m },
  { kind: "an age private key", pattern: /AGE-SECRET-KEY-(?:PQ-)?1[0-9A-Z]{58}/ },
  { kind: "a PuTTY private key", pattern: /^Private-Lines: \d+\s+[A-Za-z0-9+/]{40}/m },
  { kind: "a GnuPG private key", pattern: /^(?:Key: \(|\(\d\d:)(?:protected-)?private-key\s*\(/m },
];

/** Every text format contains one of these. */
const markers = /PRIVATE KEY|untrusted comment:|AGE-SECRET|Private-Lines|private-key/;

/** Describes the private key that a file contains; `undefined` if it has none. */
export function foreignKeyIn(bytes: Uint8Array): string | undefined {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isSecretKeyPacket(buffer)) return "an OpenPGP private key";
  const latin1 = buffer.toString("latin1");
  const raw = /^(\xff\xfe|\xfe\xff)/.test(latin1) ? latin1.slice(2).replaceAll("\0", "") : latin1;
  if (!markers.test(raw)) return undefined;
  // JSON and environment files escape their line ends, and some encoders / and +.
  const text = raw.replace(/\\{1,4}[rn]/g, "\n").replace(/\\{1,4}(\/|u002[bf])/gi, "/");
  const [, label] = armoured.exec(text) ?? [];
  if (label === undefined) return textFormats.find(({ pattern }) => pattern.test(text))?.kind;
  if (label.startsWith("PGP")) return "an OpenPGP private key";
  return label.startsWith("OPENSSH") ? "an OpenSSH private key" : "a PEM private key";
}

/** RSA, DSA, ECDSA, and the three EdDSA algorithms. */
const primaryKeyAlgorithms: readonly number[] = [1, 17, 19, 22, 27, 28];
/** The first byte of a user ID packet or a signature packet, in both header formats. */
const packetsAfterKey: readonly number[] = [0xb4, 0xcd, 0x88, 0x89, 0xc2];

/** Whether a file begins like a binary OpenPGP secret key (RFC 9580). */
function isSecretKeyPacket(bytes: Buffer): boolean {
  const body = bytes.length < 64 ? undefined : secretKeyBody(bytes);
  if (body === undefined) return false;
  const { start, length } = body;
  return (
    [4, 6].includes(bytes.readUInt8(start)) &&
    primaryKeyAlgorithms.includes(bytes.readUInt8(start + 5)) &&
    packetsAfterKey.includes(bytes[start + length] ?? 0)
  );
}

function secretKeyBody(
  bytes: Buffer,
): { readonly start: number; readonly length: number } | undefined {
  const header = bytes[0];
  const short = bytes.readUInt8(1);
  const long = bytes.readUInt16BE(1);
  if (header === 0x94 || (header === 0xc5 && short < 192)) return { start: 2, length: short };
  if (header === 0x95) return { start: 3, length: long };
  return header === 0xc5 ? { start: 3, length: long - 0xc000 + 192 } : undefined;
}
