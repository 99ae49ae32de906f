import {
  CodedError,
  concatBytes,
  fromBase64,
  readBigEndian,
  toHex,
} from "../../core/base/index.ts";

/** An existing Ed25519 private key, in the form in which the writers can import it. */
export interface ImportedPrivateKey {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  readonly publicKey: Uint8Array;
  /** Creation time, POSIX seconds. It is part of the key's OpenPGP fingerprint. */
  readonly createdS?: number;
  /** The name by which nix finds it. */
  readonly name?: string;
  /** The key id by which minisign and signify find it. */
  readonly number?: Uint8Array;
}

const ascii = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** Reads the secret key of nix, OpenSSH, minisign, signify or gpg. Throws KEY_MALFORMED. */
export function parsePrivateKey(file: Uint8Array): ImportedPrivateKey {
  const text = ascii(file).trim();
  const key =
    fromNix(text) ??
    fromSsh(text) ??
    fromSignify(text) ??
    fromOpenpgp(file) ??
    fromOpenpgp(dearmour(text));
  if (key !== undefined) return key;
  throw new CodedError(
    "KEY_MALFORMED",
    "the file is not an Ed25519 private signing key of gpg, ssh-keygen, minisign, signify or nix, or it has a passphrase; export it without one, and destroy that copy afterwards",
  );
}

function fromNix(text: string): ImportedPrivateKey | undefined {
  const [, name = "", value = ""] = /^([^\s:]+):(\S+)$/.exec(text) ?? [];
  const keyPair = fromBase64(value);
  return keyPair?.length === 64
    ? { name, seed: keyPair.subarray(0, 32), publicKey: keyPair.subarray(32) }
    : undefined;
}

/** Reads length-prefixed fields. */
class FieldReader {
  readonly #bytes: Uint8Array;
  #offset: number;

  constructor(bytes: Uint8Array, offset = 0) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  next(): Uint8Array {
    const length = readBigEndian(this.take(4));
    return this.take(length);
  }

  get isAtEnd(): boolean {
    return this.#offset >= this.#bytes.length;
  }

  take(length: number): Uint8Array {
    const part = this.#bytes.subarray(this.#offset, this.#offset + length);
    if (part.length < length) throw new CodedError("KEY_MALFORMED", "the key file is truncated");
    this.#offset += length;
    return part;
  }
}

function fromSsh(text: string): ImportedPrivateKey | undefined {
  const [, body = ""] = /^-----BEGIN OPENSSH PRIVATE KEY-----([^-]*)/.exec(text) ?? [];
  const bytes = fromBase64(body.replace(/\s/g, "")) ?? new Uint8Array(0);
  if (!ascii(bytes).startsWith("openssh-key-v1\0")) return undefined;
  const fields = new FieldReader(bytes, 15);
  const [cipher] = [fields.next(), fields.next(), fields.next()];
  fields.take(4);
  fields.next();
  if (cipher === undefined || ascii(cipher) !== "none") return undefined;
  const secret = new FieldReader(fields.next(), 8);
  if (ascii(secret.next()) !== "ssh-ed25519") return undefined;
  const publicKey = secret.next();
  return { publicKey, seed: secret.next().subarray(0, 32) };
}

/**
 * Layouts of key files without a passphrase, for signify and for minisign. `number` is the offset of the key id, which
 * the key follows.
 */
const layouts = [
  { length: 104, kdf: "BK\0\0\0\0", number: 32 },
  { length: 158, kdf: "\0\0B2", number: 54 },
] as const;

function fromSignify(text: string): ImportedPrivateKey | undefined {
  const [comment = "", line = ""] = text.split(/\r?\n/);
  const bytes = fromBase64(line.trim());
  if (!comment.startsWith("untrusted comment:") || bytes === undefined) return undefined;
  const layout = layouts.find(
    ({ length, kdf }) => bytes.length === length && ascii(bytes).startsWith(`Ed${kdf}`),
  );
  if (layout === undefined) return undefined;
  const key = bytes.subarray(layout.number + 8);
  return {
    number: bytes.subarray(layout.number, layout.number + 8),
    seed: key.subarray(0, 32),
    publicKey: key.subarray(32, 64),
  };
}

function dearmour(text: string): Uint8Array {
  const [, body = ""] = /PRIVATE KEY BLOCK-----[\s\S]*?\r?\n\r?\n([^-]*)/.exec(text) ?? [];
  // The last line is a checksum.
  return fromBase64(body.replace(/^=.*/m, "").replace(/\s/g, "")) ?? new Uint8Array(0);
}

/** OpenPGP constants (RFC 9580). */
const openpgp = {
  signature: 2,
  secretKey: 5,
  secretSubkey: 7,
  noPassphrase: 0,
  eddsa: 22,
  keyFlags: 27,
  keyEnd: 9,
  maySign: 2,
  /** Of a key, and of a subkey. */
  revocations: [0x20, 0x28],
};

/** Reads the length of a packet or of a signature subpacket: one, two or five bytes. */
function readLength(fields: FieldReader): number {
  const first = fields.take(1)[0] ?? 0;
  if (first < 192) return first;
  if (first < 255) return (first - 192) * 256 + (fields.take(1)[0] ?? 0) + 192;
  return readBigEndian(fields.take(4));
}

/** Yields the tag and the body of each packet in an exported key. */
function* readPackets(bytes: Uint8Array): Generator<readonly [tag: number, body: Uint8Array]> {
  const fields = new FieldReader(bytes);
  while (!fields.isAtEnd) {
    const [tag = 0] = fields.take(1);
    if ((tag & 0x80) === 0 || (tag & 0xc3) === 0x83) return;
    const isOld = (tag & 0x40) === 0;
    const length = isOld ? readBigEndian(fields.take(1 << (tag & 3))) : readLength(fields);
    yield [isOld ? (tag >> 2) & 15 : tag & 63, fields.take(length)];
  }
}

/** The usage that a self-signature grants to its key. */
interface KeyUsage {
  readonly maySign: boolean;
  /** Lifetime in seconds since the key's creation; 0 if it never expires. */
  readonly endsAfterS: number;
}

/** Reads the key flags and the expiry from a signature; `undefined` if it has no key flags. */
function readKeyUsage(signature: Uint8Array): KeyUsage | undefined {
  const fields = new FieldReader(signature);
  if (fields.take(4)[0] !== 4) return undefined;
  const hashed = new FieldReader(fields.take(readBigEndian(fields.take(2))));
  let [flags, endsAfterS] = [-1, 0];
  while (!hashed.isAtEnd) {
    const field = hashed.take(readLength(hashed));
    const kind = (field[0] ?? 0) & 0x7f;
    if (kind === openpgp.keyFlags) flags = field[1] ?? 0;
    if (kind === openpgp.keyEnd) endsAfterS = readBigEndian(field.subarray(1, 5));
  }
  return flags < 0 ? undefined : { maySign: (flags & openpgp.maySign) !== 0, endsAfterS };
}

/** Returns the newest key of an export that may sign today and has no passphrase. It is often a subkey. */
function fromOpenpgp(bytes: Uint8Array): ImportedPrivateKey | undefined {
  const keys: {
    readonly key: ImportedPrivateKey | undefined;
    readonly usages: KeyUsage[];
    isRevoked: boolean;
  }[] = [];
  for (const [tag, body] of readPackets(bytes)) {
    if (tag === openpgp.secretKey || tag === openpgp.secretSubkey)
      keys.push({ key: readSecretKey(new FieldReader(body)), usages: [], isRevoked: false });
    const last = keys.at(-1);
    if (tag !== openpgp.signature || last === undefined) continue;
    last.usages.push(...[readKeyUsage(body)].filter((usage) => usage !== undefined));
    last.isRevoked ||= openpgp.revocations.includes(body[1] ?? 0);
  }
  const nowS = Date.now() / 1000;
  const usable = keys.flatMap(({ key, usages, isRevoked }) => {
    const isValid = ({ maySign, endsAfterS }: KeyUsage): boolean =>
      maySign && (endsAfterS === 0 || (key?.createdS ?? 0) + endsAfterS > nowS);
    const maySign = !isRevoked && (usages.length === 0 || usages.some(isValid));
    return key !== undefined && maySign ? [key] : [];
  });
  return usable.sort((a, b) => (b.createdS ?? 0) - (a.createdS ?? 0))[0];
}

function readSecretKey(body: FieldReader): ImportedPrivateKey | undefined {
  const [version, created, algorithm] = [body.take(1), body.take(4), body.take(1)];
  if (version[0] !== 4 || algorithm[0] !== openpgp.eddsa) return undefined;
  const curve = body.take(body.take(1)[0] ?? 0);
  const readMpi = (): Uint8Array => body.take(Math.ceil(readBigEndian(body.take(2)) / 8));
  const point = readMpi();
  const isKnown = toHex(curve) === "2b06010401da470f01" && point.length === 33;
  if (!isKnown || body.take(1)[0] !== openpgp.noPassphrase) return undefined;
  const secret = readMpi();
  if (secret.length > 32) return undefined;
  const seed = concatBytes([new Uint8Array(32 - secret.length), secret]);
  return { seed, publicKey: point.subarray(1), createdS: readBigEndian(created) };
}
