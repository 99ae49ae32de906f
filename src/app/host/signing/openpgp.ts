import { createHash } from "node:crypto";
import { bigEndian, concatBytes, toBase64, utf8 } from "../../../core/base/index.ts";
import { type Form, only, type Signatory, type SignedFile, UnsignableError } from "./form.ts";

/**
 * Signatures that gpgv and sqv check, for apt (RFC 9580, packets of version 4; the key and its signatures use algorithm 22,
 * EdDSA). OpenPGP hashes with SHA-512 first, and signs the digest.
 */
const eddsa = 22;
const sha512 = 10;
/** Object identifier of the curve, with its length. */
const curve = Uint8Array.of(9, 0x2b, 6, 1, 4, 1, 0xda, 0x47, 0x0f, 1);

/** Packet numbers, and types of signatures. */
const packets = { signature: 2, key: 6, user: 13 } as const;
const types = { binary: 0, text: 1, certification: 0x13 } as const;

function packet(number: number, body: Uint8Array): Uint8Array {
  return concatBytes([Uint8Array.of(0xc0 | number, 255), bigEndian(body.length, 4), body]);
}

/** A number with its length in bits. */
function numberOf(bytes: Uint8Array): Uint8Array {
  const from = bytes.findIndex((byte) => byte !== 0);
  const short = from < 0 ? new Uint8Array(0) : bytes.subarray(from);
  const first = short[0] ?? 0;
  const bits = short.length === 0 ? 0 : short.length * 8 - Math.clz32(first) + 24;
  return concatBytes([bigEndian(bits, 2), short]);
}

function keyBody({ publicKey, createdS }: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  const point = numberOf(concatBytes([Uint8Array.of(0x40), publicKey]));
  return concatBytes([
    Uint8Array.of(4),
    bigEndian(createdS, 4),
    Uint8Array.of(eddsa),
    curve,
    point,
  ]);
}

/** The key as it is hashed. */
function hashedKey(of: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  const body = keyBody(of);
  return concatBytes([Uint8Array.of(0x99), bigEndian(body.length, 2), body]);
}

/** The fingerprint by which people and programs name a key, as 20 bytes. */
export function fingerprintOf(of: Pick<Signatory, "publicKey" | "createdS">): Uint8Array {
  return createHash("sha1").update(hashedKey(of)).digest();
}

function field(type: number, value: Uint8Array): Uint8Array {
  return concatBytes([Uint8Array.of(value.length + 1, type), value]);
}

/** A signature without its numbers: what is hashed after the signed content. */
class Draft {
  readonly #head: Uint8Array;
  readonly #issuer: Uint8Array;

  constructor(
    type: number,
    { timeS, ...key }: Pick<Signatory, "publicKey" | "createdS" | "timeS">,
    more: readonly Uint8Array[] = [],
  ) {
    this.#issuer = fingerprintOf(key);
    const issuer = field(33, concatBytes([Uint8Array.of(4), this.#issuer]));
    const fields = concatBytes([field(2, bigEndian(timeS, 4)), issuer, ...more]);
    const start = Uint8Array.of(4, type, eddsa, sha512);
    this.#head = concatBytes([start, bigEndian(fields.length, 2), fields]);
  }

  /** What follows the content in the hash. */
  get trailer(): Uint8Array {
    const { length } = this.#head;
    return concatBytes([this.#head, Uint8Array.of(4, 255), bigEndian(length, 4)]);
  }

  finish(digest: Uint8Array, signature: Uint8Array): Uint8Array {
    const issuer = field(16, this.#issuer.subarray(12));
    const numbers = [signature.subarray(0, 32), signature.subarray(32)].map(numberOf);
    const unhashed = concatBytes([bigEndian(issuer.length, 2), issuer, digest.subarray(0, 2)]);
    return packet(packets.signature, concatBytes([this.#head, unhashed, ...numbers]));
  }
}

/** CRC-24, as armour has it at its end. */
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

/** The text of a file, a letter for each byte: whatever its encoding is, it stays. Throws UNSIGNABLE. */
function textOf(path: string, bytes: Uint8Array): string {
  if (bytes.includes(0)) throw new UnsignableError(path, "it is no text in UTF-8; save it as such");
  return Buffer.from(bytes).toString("latin1");
}

const bytesOf = (text: string): Uint8Array => Buffer.from(text, "latin1");

/** The name that an exported key has. */
const userOf = ({ name }: Pick<Signatory, "name">): Uint8Array => utf8(name);

function certification(of: Pick<Signatory, "name" | "publicKey" | "createdS">): {
  readonly draft: Draft;
  readonly digest: Uint8Array;
} {
  // It may certify and sign, and takes what version 4 offers.
  const abilities = [field(27, Uint8Array.of(3)), field(30, Uint8Array.of(1))];
  const draft = new Draft(types.certification, { ...of, timeS: of.createdS }, abilities);
  const user = userOf(of);
  const named = [Uint8Array.of(0xb4), bigEndian(user.length, 4), user];
  const hashed = concatBytes([hashedKey(of), ...named, draft.trailer]);
  return { draft, digest: createHash("sha512").update(hashed).digest() };
}

/** What a joint key signs once, so that programs take it under its name. */
export function certificateMessage(
  of: Pick<Signatory, "name" | "publicKey" | "createdS">,
): Uint8Array {
  return certification(of).digest;
}

/** The public key as apt and gpg take it, in armour. */
export function openpgpKey(
  of: Pick<Signatory, "name" | "publicKey" | "createdS">,
  certificate: Uint8Array,
): string {
  const { draft, digest } = certification(of);
  const parts = [packet(packets.key, keyBody(of)), packet(packets.user, userOf(of))];
  return armour("PUBLIC KEY BLOCK", concatBytes([...parts, draft.finish(digest, certificate)]));
}

const [newline, blank, dash] = [10, 32, 45];
/** Whether a byte is a blank, a tab or a carriage return. */
const isBlank = (byte: number | undefined): boolean => byte === blank || byte === 9 || byte === 13;

/** A text as it is signed: lines without blanks at their ends, CR LF between them. */
function canonical(text: Uint8Array): Uint8Array {
  const end = text.at(-1) === newline ? text.length - 1 : text.length;
  const made = new Uint8Array(2 * end);
  let at = 0;
  for (let i = 0; i < end; i++) {
    const byte = text[i] ?? 0;
    if (byte === newline) {
      at = beforeBlanks(made, at);
      made[at++] = 13;
    }
    made[at++] = byte;
  }
  return made.subarray(0, beforeBlanks(made, at));
}

/** A text as it stands in a signed message: a line that begins with a dash gets another one and a blank before it. */
function dashEscaped(text: Uint8Array): Uint8Array {
  let dashes = 0;
  for (let at = text.indexOf(dash); at >= 0; at = text.indexOf(dash, at + 1))
    if (at === 0 || text[at - 1] === newline) dashes++;
  const made = new Uint8Array(text.length + 2 * dashes);
  let [from, to] = [0, 0];
  for (let at = text.indexOf(dash); at >= 0; at = text.indexOf(dash, at + 1)) {
    if (at !== 0 && text[at - 1] !== newline) continue;
    made.set(text.subarray(from, at), to);
    to += at - from;
    made[to++] = dash;
    made[to++] = blank;
    from = at;
  }
  made.set(text.subarray(from), to);
  return made;
}

/** Where the blanks begin that stand before `end`. */
function beforeBlanks(bytes: Uint8Array, end: number): number {
  let at = end;
  while (isBlank(bytes[at - 1])) at--;
  return at;
}

/** A signature in the making: the digest to sign, and what becomes of it. */
interface Signable {
  readonly digest: Uint8Array;
  readonly finish: (signature: Uint8Array) => Uint8Array;
}

/** The text with its signature, as in `InRelease`. */
function signedText(text: string, by: Signatory): Signable {
  const draft = new Draft(types.text, by);
  const digest = createHash("sha512")
    .update(canonical(bytesOf(text)))
    .update(draft.trailer)
    .digest();
  const start = utf8("-----BEGIN PGP SIGNED MESSAGE-----\nHash: SHA512\n\n");
  const shown = dashEscaped(bytesOf(text.replace(/\r?\n$/, "")));
  const finish = (signature: Uint8Array): Uint8Array =>
    concatBytes([start, shown, utf8(`\n${armour("SIGNATURE", draft.finish(digest, signature))}`)]);
  return { digest, finish };
}

async function detached(file: SignedFile, by: Signatory): Promise<Signable> {
  const draft = new Draft(types.binary, by);
  const digest = await file.hash("sha512", draft.trailer);
  const finish = (signature: Uint8Array): Uint8Array =>
    utf8(armour("SIGNATURE", draft.finish(digest, signature)));
  return { digest, finish };
}

/** Replaces the line of a field in a `Release` file, or adds it before the first list of files. */
function withField(text: string, name: string, value: string): string {
  const line = `${name}: ${value}`;
  const present = new RegExp(`^${name}:.*$`, "im");
  if (present.test(text)) return text.replace(present, () => line);
  const list = /^(MD5Sum|SHA1|SHA256|SHA512):/im;
  return list.test(text)
    ? text.replace(list, (found) => `${line}\n${found}`)
    : `${text.replace(/\n?$/, "\n")}${line}\n`;
}

const daySeconds = 86_400;
const dateOf = (timeS: number): string =>
  new Date(timeS * 1000).toUTCString().replace("GMT", "UTC");

/** A `Release` file that counts for some days from a time on. */
function dated(text: string, days: number, timeS: number): string {
  const until = dateOf(timeS + days * daySeconds);
  return withField(withField(text, "Date", dateOf(timeS)), "Valid-Until", until);
}

/**
 * Signs a `Release` file as apt wants it, and others in a file of their own. If a signature counts for some days only, the
 * signed copy says until when, and there is none without that.
 */
export const openpgp: Form = async function* (file, by) {
  const { path } = file;
  const isRelease = /(^|\/)Release$/.test(path);
  const makes = new Map<string, Signable>();
  if (isRelease) {
    const text = textOf(path, await file.text());
    const place = `${path.slice(0, -"Release".length)}InRelease`;
    makes.set(place, signedText(by.days === undefined ? text : dated(text, by.days, by.timeS), by));
  }
  if (by.days === undefined)
    makes.set(`${path}${isRelease ? ".gpg" : ".asc"}`, await detached(file, by));
  const signatures = yield [...makes.values()].map(({ digest }) => digest);
  const made = [...makes].map(
    ([place, { finish }], i) => [place, finish(only(signatures.slice(i)))] as const,
  );
  return new Map<string, Uint8Array | undefined>([
    ...made,
    ...(by.days === undefined ? [] : [[`${path}.gpg`, undefined] as const]),
  ]);
};
