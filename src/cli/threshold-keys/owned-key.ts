import {
  CodedError,
  concatBytes,
  fromBase64,
  readBigEndian,
  toHex,
} from "../../core/base/index.ts";

/** An Ed25519 key of a person or a program, as the writers can take it over. */
export interface OwnedKey {
  /** 32 bytes. */
  readonly seed: Uint8Array;
  readonly publicKey: Uint8Array;
  /** POSIX seconds; part of the key's name for OpenPGP. */
  readonly createdS?: number;
  /** The name by which nix finds it. */
  readonly name?: string;
  /** The number by which minisign and signify find it. */
  readonly number?: Uint8Array;
}

const ascii = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1");

/** Reads the secret key of nix, OpenSSH, minisign, signify or gpg. Throws KEY_MALFORMED. */
export function readOwnedKey(file: Uint8Array): OwnedKey {
  const text = ascii(file).trim();
  const found =
    fromNix(text) ??
    fromSsh(text) ??
    fromSignify(text) ??
    fromOpenpgp(file) ??
    fromOpenpgp(armoured(text));
  if (found !== undefined) return found;
  throw new CodedError(
    "KEY_MALFORMED",
    "this is no Ed25519 secret key of gpg, ssh-keygen, minisign, signify or nix that may sign, or it has a passphrase; export it without one, and destroy that copy afterwards",
  );
}

function fromNix(text: string): OwnedKey | undefined {
  const [, name = "", value = ""] = /^([^\s:]+):(\S+)$/.exec(text) ?? [];
  const both = fromBase64(value);
  return both?.length === 64
    ? { name, seed: both.subarray(0, 32), publicKey: both.subarray(32) }
    : undefined;
}

/** Reads fields that begin with their length. */
class Fields {
  readonly #bytes: Uint8Array;
  #at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
  }

  next(): Uint8Array {
    const length = readBigEndian(this.take(4));
    return this.take(length);
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#bytes.length;
  }

  take(length: number): Uint8Array {
    const part = this.#bytes.subarray(this.#at, this.#at + length);
    if (part.length < length) throw new CodedError("KEY_MALFORMED", "the key is cut short");
    this.#at += length;
    return part;
  }
}

function fromSsh(text: string): OwnedKey | undefined {
  const [, body = ""] = /^-----BEGIN OPENSSH PRIVATE KEY-----([^-]*)/.exec(text) ?? [];
  const bytes = fromBase64(body.replace(/\s/g, "")) ?? new Uint8Array(0);
  if (!ascii(bytes).startsWith("openssh-key-v1\0")) return undefined;
  const fields = new Fields(bytes, 15);
  const [cipher] = [fields.next(), fields.next(), fields.next()];
  fields.take(4);
  fields.next();
  if (cipher === undefined || ascii(cipher) !== "none") return undefined;
  const secret = new Fields(fields.next(), 8);
  if (ascii(secret.next()) !== "ssh-ed25519") return undefined;
  const publicKey = secret.next();
  return { publicKey, seed: secret.next().subarray(0, 32) };
}

/** Where a file without a passphrase has its number and its key: of signify, and of minisign. */
const places = [
  { length: 104, kdf: "BK\0\0\0\0", number: 32 },
  { length: 158, kdf: "\0\0B2", number: 54 },
] as const;

function fromSignify(text: string): OwnedKey | undefined {
  const [comment = "", line = ""] = text.split(/\r?\n/);
  const bytes = fromBase64(line.trim());
  if (!comment.startsWith("untrusted comment:") || bytes === undefined) return undefined;
  const place = places.find(
    ({ length, kdf }) => bytes.length === length && ascii(bytes).startsWith(`Ed${kdf}`),
  );
  if (place === undefined) return undefined;
  const key = bytes.subarray(place.number + 8);
  return {
    number: bytes.subarray(place.number, place.number + 8),
    seed: key.subarray(0, 32),
    publicKey: key.subarray(32, 64),
  };
}

function armoured(text: string): Uint8Array {
  const [, body = ""] = /PRIVATE KEY BLOCK-----[\s\S]*?\r?\n\r?\n([^-]*)/.exec(text) ?? [];
  // The last line is a checksum.
  return fromBase64(body.replace(/^=.*/m, "").replace(/\s/g, "")) ?? new Uint8Array(0);
}

/** Numbers in the packets of OpenPGP (RFC 9580). */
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

/** Reads the length of a packet or of a field in a signature: one, two or five bytes. */
function lengthIn(fields: Fields): number {
  const first = fields.take(1)[0] ?? 0;
  if (first < 192) return first;
  if (first < 255) return (first - 192) * 256 + (fields.take(1)[0] ?? 0) + 192;
  return readBigEndian(fields.take(4));
}

/** The packets of an exported key: their numbers, and what they contain. */
function* packetsIn(bytes: Uint8Array): Generator<readonly [number: number, body: Uint8Array]> {
  const fields = new Fields(bytes);
  while (!fields.isAtEnd) {
    const [tag = 0] = fields.take(1);
    if ((tag & 0x80) === 0 || (tag & 0xc3) === 0x83) return;
    const isOld = (tag & 0x40) === 0;
    const length = isOld ? readBigEndian(fields.take(1 << (tag & 3))) : lengthIn(fields);
    yield [isOld ? (tag >> 2) & 15 : tag & 63, fields.take(length)];
  }
}

/** What a signature of a key says about it. */
interface Said {
  readonly maySign: boolean;
  /** Seconds after the key was made; 0 if it counts for ever. */
  readonly endsAfterS: number;
}

/** Reads what a signature says its key may do; `undefined` if it says nothing about that. */
function saidIn(signature: Uint8Array): Said | undefined {
  const fields = new Fields(signature);
  if (fields.take(4)[0] !== 4) return undefined;
  const hashed = new Fields(fields.take(readBigEndian(fields.take(2))));
  let [flags, endsAfterS] = [-1, 0];
  while (!hashed.isAtEnd) {
    const field = hashed.take(lengthIn(hashed));
    const kind = (field[0] ?? 0) & 0x7f;
    if (kind === openpgp.keyFlags) flags = field[1] ?? 0;
    if (kind === openpgp.keyEnd) endsAfterS = readBigEndian(field.subarray(1, 5));
  }
  return flags < 0 ? undefined : { maySign: (flags & openpgp.maySign) !== 0, endsAfterS };
}

/** The newest key of an export that signs today, and has no passphrase: often a subkey. */
function fromOpenpgp(bytes: Uint8Array): OwnedKey | undefined {
  const keys: {
    readonly owned: OwnedKey | undefined;
    readonly said: Said[];
    isRevoked: boolean;
  }[] = [];
  for (const [number, body] of packetsIn(bytes)) {
    if (number === openpgp.secretKey || number === openpgp.secretSubkey)
      keys.push({ owned: secretIn(new Fields(body)), said: [], isRevoked: false });
    const last = keys.at(-1);
    if (number !== openpgp.signature || last === undefined) continue;
    last.said.push(...[saidIn(body)].filter((said) => said !== undefined));
    last.isRevoked ||= openpgp.revocations.includes(body[1] ?? 0);
  }
  const nowS = Date.now() / 1000;
  const usable = keys.flatMap(({ owned, said, isRevoked }) => {
    const isOpen = ({ maySign, endsAfterS }: Said): boolean =>
      maySign && (endsAfterS === 0 || (owned?.createdS ?? 0) + endsAfterS > nowS);
    const maySign = !isRevoked && (said.length === 0 || said.some(isOpen));
    return owned !== undefined && maySign ? [owned] : [];
  });
  return usable.sort((a, b) => (b.createdS ?? 0) - (a.createdS ?? 0))[0];
}

function secretIn(body: Fields): OwnedKey | undefined {
  const [version, created, algorithm] = [body.take(1), body.take(4), body.take(1)];
  if (version[0] !== 4 || algorithm[0] !== openpgp.eddsa) return undefined;
  const curve = body.take(body.take(1)[0] ?? 0);
  const numberIn = (): Uint8Array => body.take(Math.ceil(readBigEndian(body.take(2)) / 8));
  const point = numberIn();
  const isKnown = toHex(curve) === "2b06010401da470f01" && point.length === 33;
  if (!isKnown || body.take(1)[0] !== openpgp.noPassphrase) return undefined;
  const secret = numberIn();
  if (secret.length > 32) return undefined;
  const seed = concatBytes([new Uint8Array(32 - secret.length), secret]);
  return { seed, publicKey: point.subarray(1), createdS: readBigEndian(created) };
}
