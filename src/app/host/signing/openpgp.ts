import { createHash } from "node:crypto";
import { bigEndian, concatBytes, toBase64, utf8 } from "../../../core/base/index.ts";
import {
  type Signatory,
  type SignatureFormat,
  type SignedFile,
  singleSignature,
  UnsignableError,
} from "./signature-format.ts";

/**
 * Signatures that gpgv and sqv check, for apt (RFC 9580, packets of version 4; the key and its signatures use algorithm 22,
 * EdDSA). OpenPGP hashes with SHA-512 first, and signs the digest.
 */
const eddsa = 22;
const sha512 = 10;
/** Object identifier of the curve, with its length. */
const curve = Uint8Array.of(9, 0x2b, 6, 1, 4, 1, 0xda, 0x47, 0x0f, 1);

/** Packet tags and signature types. */
const packets = { signature: 2, key: 6, user: 13 } as const;
const types = { binary: 0, text: 1, certification: 0x13 } as const;

function packet(tag: number, body: Uint8Array): Uint8Array {
  return concatBytes([Uint8Array.of(0xc0 | tag, 255), bigEndian(body.length, 4), body]);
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
class SignatureDraft {
  readonly #head: Uint8Array;
  readonly #issuer: Uint8Array;

  constructor(
    type: number,
    { timeS, ...key }: Pick<Signatory, "publicKey" | "createdS" | "timeS">,
    extraSubpackets: readonly Uint8Array[] = [],
  ) {
    this.#issuer = fingerprintOf(key);
    const issuer = subpacket(33, concatBytes([Uint8Array.of(4), this.#issuer]));
    const fields = concatBytes([subpacket(2, bigEndian(timeS, 4)), issuer, ...extraSubpackets]);
    const start = Uint8Array.of(4, type, eddsa, sha512);
    this.#head = concatBytes([start, bigEndian(fields.length, 2), fields]);
  }

  /** The bytes that follow the content in the hash. */
  get trailer(): Uint8Array {
    const { length } = this.#head;
    return concatBytes([this.#head, Uint8Array.of(4, 255), bigEndian(length, 4)]);
  }

  finish(digest: Uint8Array, signature: Uint8Array): Uint8Array {
    const issuer = subpacket(16, this.#issuer.subarray(12));
    const scalars = [signature.subarray(0, 32), signature.subarray(32)].map(encodeMpi);
    const unhashed = concatBytes([bigEndian(issuer.length, 2), issuer, digest.subarray(0, 2)]);
    return packet(packets.signature, concatBytes([this.#head, unhashed, ...scalars]));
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

function armour(kind: string, bytes: Uint8Array): string {
  const lines = toBase64(bytes).match(/.{1,64}/g) ?? [];
  const body = [...lines, `=${toBase64(checksum(bytes))}`].join("\n");
  return `-----BEGIN PGP ${kind}-----\n\n${body}\n-----END PGP ${kind}-----\n`;
}

/** Decodes a file as Latin-1, which preserves every byte whatever the real encoding is. Throws UNSIGNABLE. */
function decodeLatin1(path: string, bytes: Uint8Array): string {
  if (bytes.includes(0))
    throw new UnsignableError(path, "it contains NUL bytes; save it as UTF-8 text");
  return Buffer.from(bytes).toString("latin1");
}

const encodeLatin1 = (text: string): Uint8Array => Buffer.from(text, "latin1");

/** The user ID of an exported key. */
const userId = ({ name }: Pick<Signatory, "name">): Uint8Array => utf8(name);

function certification(key: Pick<Signatory, "name" | "publicKey" | "createdS">): {
  readonly draft: SignatureDraft;
  readonly digest: Uint8Array;
} {
  // Key flags: certify and sign. Features: those of version 4.
  const capabilities = [subpacket(27, Uint8Array.of(3)), subpacket(30, Uint8Array.of(1))];
  const draft = new SignatureDraft(
    types.certification,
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
  return armour("PUBLIC KEY BLOCK", concatBytes([...parts, draft.finish(digest, certificate)]));
}

const [newline, blank, dash] = [10, 32, 45];
/** Whether a byte is a blank, a tab or a carriage return. */
const isBlank = (byte: number | undefined): boolean => byte === blank || byte === 9 || byte === 13;

/** The canonical text that is signed: no trailing whitespace, and CR LF between lines. */
function canonical(text: Uint8Array): Uint8Array {
  const end = text.at(-1) === newline ? text.length - 1 : text.length;
  const output = new Uint8Array(2 * end);
  let offset = 0;
  for (let i = 0; i < end; i++) {
    const byte = text[i] ?? 0;
    if (byte === newline) {
      offset = trimmedEnd(output, offset);
      output[offset++] = 13;
    }
    output[offset++] = byte;
  }
  return output.subarray(0, trimmedEnd(output, offset));
}

/** Dash-escapes a text for a cleartext signature: a line that begins with a dash gets the prefix `- `. */
function dashEscaped(text: Uint8Array): Uint8Array {
  let dashes = 0;
  for (let offset = text.indexOf(dash); offset >= 0; offset = text.indexOf(dash, offset + 1))
    if (offset === 0 || text[offset - 1] === newline) dashes++;
  const output = new Uint8Array(text.length + 2 * dashes);
  let [from, to] = [0, 0];
  for (let offset = text.indexOf(dash); offset >= 0; offset = text.indexOf(dash, offset + 1)) {
    if (offset !== 0 && text[offset - 1] !== newline) continue;
    output.set(text.subarray(from, offset), to);
    to += offset - from;
    output[to++] = dash;
    output[to++] = blank;
    from = offset;
  }
  output.set(text.subarray(from), to);
  return output;
}

/** The offset at which the whitespace before `end` begins. */
function trimmedEnd(bytes: Uint8Array, end: number): number {
  let offset = end;
  while (isBlank(bytes[offset - 1])) offset--;
  return offset;
}

/** A signature in progress: the digest to sign, and the function that builds the file from its signature. */
interface PendingSignature {
  readonly digest: Uint8Array;
  readonly finish: (signature: Uint8Array) => Uint8Array;
}

/** A cleartext signature, as in `InRelease`. */
function cleartextSignature(text: string, signatory: Signatory): PendingSignature {
  const draft = new SignatureDraft(types.text, signatory);
  const digest = createHash("sha512")
    .update(canonical(encodeLatin1(text)))
    .update(draft.trailer)
    .digest();
  const start = utf8("-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\n");
  const escaped = dashEscaped(encodeLatin1(text.replace(/\r?\n$/, "")));
  const finish = (signature: Uint8Array): Uint8Array =>
    concatBytes([
      start,
      escaped,
      utf8(`\n${armour("SIGNATURE", draft.finish(digest, signature))}`),
    ]);
  return { digest, finish };
}

async function detachedSignature(
  file: SignedFile,
  signatory: Signatory,
): Promise<PendingSignature> {
  const draft = new SignatureDraft(types.binary, signatory);
  const digest = await file.hash("sha512", draft.trailer);
  const finish = (signature: Uint8Array): Uint8Array =>
    utf8(armour("SIGNATURE", draft.finish(digest, signature)));
  return { digest, finish };
}

/** Replaces the line of a field in a `Release` file, or adds it before the first list of files. */
function withField(text: string, name: string, value: string): string {
  const line = `${name}: ${value}`;
  const pattern = new RegExp(`^${name}:.*$`, "im");
  if (pattern.test(text)) return text.replace(pattern, () => line);
  const list = /^(MD5Sum|SHA1|SHA256|SHA512):/im;
  return list.test(text)
    ? text.replace(list, (match) => `${line}\n${match}`)
    : `${text.replace(/\n?$/, "\n")}${line}\n`;
}

const daySeconds = 86_400;
const dateOf = (timeS: number): string =>
  new Date(timeS * 1000).toUTCString().replace("GMT", "UTC");

/** Sets `Date` and `Valid-Until` of a `Release` file, so that it is valid for `days` from `timeS`. */
function withValidity(text: string, days: number, timeS: number): string {
  const until = dateOf(timeS + days * daySeconds);
  return withField(withField(text, "Date", dateOf(timeS)), "Valid-Until", until);
}

/**
 * Signs a `Release` file as apt expects, and any other file with a detached signature. If the signature is valid for
 * some days only, `InRelease` carries `Valid-Until`, and `Release.gpg`, which could not, is removed.
 */
export const openpgp: SignatureFormat = async function* (file, signatory) {
  const { path } = file;
  const isRelease = /(^|\/)Release$/.test(path);
  const pending = new Map<string, PendingSignature>();
  if (isRelease) {
    const text = decodeLatin1(path, await file.text());
    const outputPath = `${path.slice(0, -"Release".length)}InRelease`;
    pending.set(
      outputPath,
      cleartextSignature(
        signatory.days === undefined ? text : withValidity(text, signatory.days, signatory.timeS),
        signatory,
      ),
    );
  }
  if (signatory.days === undefined)
    pending.set(`${path}${isRelease ? ".gpg" : ".asc"}`, await detachedSignature(file, signatory));
  const signatures = yield [...pending.values()].map(({ digest }) => digest);
  const files = [...pending].map(
    ([outputPath, { finish }], i) =>
      [outputPath, finish(singleSignature(signatures.slice(i)))] as const,
  );
  return new Map<string, Uint8Array | undefined>([
    ...files,
    ...(signatory.days === undefined ? [] : [[`${path}.gpg`, undefined] as const]),
  ]);
};
