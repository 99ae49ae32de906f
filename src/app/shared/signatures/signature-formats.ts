import { createHash } from "node:crypto";
import {
  bigEndian,
  concatBytes,
  fromBase64,
  limits,
  type PublicKey,
  toBase64,
  toHex,
  utf8,
} from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { type SignatureForm, unsignedNarinfo } from "../../../core/mirror/index.ts";
import { fingerprintOf } from "./openpgp.ts";
import { openpgp, pacman } from "./openpgp-formats.ts";
import {
  readPlainText,
  type Signatory,
  type SignatureFormat,
  singleSignature,
  UnsignableError,
} from "./signature-format.ts";

type Key = Pick<Signatory, "name" | "publicKey" | "number" | "isLegacy">;

const verifier = new Ed25519Verifier();

const sha256 = (...parts: readonly Uint8Array[]): Uint8Array =>
  createHash("sha256").update(concatBytes(parts)).digest();

/** The 8-byte key ID of signify and minisign. */
const keyId = ({ publicKey, number }: Omit<Key, "name">): Uint8Array =>
  number ?? sha256(publicKey).subarray(0, 8);

/** Encodes a key or a signature. Algorithm `Ed` signs the content; `ED` signs its hash. */
const encodeSignify = (algorithm: "Ed" | "ED", key: Omit<Key, "name">, value: Uint8Array): string =>
  toBase64(concatBytes([utf8(algorithm), keyId(key), value]));

// ── signify (OpenBSD), minisign ──

/** The public key in the format of signify and minisign. */
function signifyKey(key: Key): string {
  return `untrusted comment: ${key.name}\n${encodeSignify("Ed", key, key.publicKey)}\n`;
}

/** A line of a checksum list, in the style of BSD or of GNU. */
const checksumLine = /^(SHA(256|512) \(.*\) = \S+|\\?[0-9a-f]{64,128} [ *].+)$/;

const signify: SignatureFormat = async function* (file, key) {
  const content = await readPlainText(file, key);
  const value = encodeSignify("Ed", key, singleSignature(yield [content]));
  const signature = utf8(`untrusted comment: verify with ${key.name}.pub\n${value}\n`);
  // `signify -C` reads the list from the signature file, and `signify -V` ignores it there.
  const [firstLine = ""] = new TextDecoder().decode(content).split("\n", 1);
  const isEmbedded = !key.isLegacy && checksumLine.test(firstLine);
  return new Map([
    [`${file.path}.sig`, isEmbedded ? concatBytes([signature, content]) : signature],
  ]);
};

const minisign: SignatureFormat = async function* (file, key) {
  const signature = singleSignature(yield [await file.hash("blake2b512")]);
  const comment = `timestamp:${key.timeS}\tfile:${file.path.replace(/^.*\//, "")}\thashed`;
  const globalSignature = singleSignature(yield [concatBytes([signature, utf8(comment)])]);
  const lines = [
    `untrusted comment: signature by ${key.name}`,
    encodeSignify("ED", key, signature),
    `trusted comment: ${comment}`,
    toBase64(globalSignature),
  ];
  return new Map([[`${file.path}.minisig`, utf8(`${lines.join("\n")}\n`)]]);
};

// ── OpenSSH ──

const sshString = (bytes: Uint8Array | string): Uint8Array => {
  const value = typeof bytes === "string" ? utf8(bytes) : bytes;
  return concatBytes([bigEndian(value.length, 4), value]);
};

const sshBlob = ({ publicKey }: Pick<Key, "publicKey">): Uint8Array =>
  concatBytes([sshString("ssh-ed25519"), sshString(publicKey)]);

/** A line for OpenSSH's `allowed_signers` file. */
function sshKey(key: Key): string {
  return `${key.name} namespaces="file" ssh-ed25519 ${toBase64(sshBlob(key))}\n`;
}

const ssh: SignatureFormat = async function* (file, key) {
  const magic = utf8("SSHSIG");
  const header = [sshString("file"), sshString(""), sshString("sha512")];
  const digest = await file.hash("sha512");
  const signature = singleSignature(yield [concatBytes([magic, ...header, sshString(digest)])]);
  const value = concatBytes([sshString("ssh-ed25519"), sshString(signature)]);
  const blob = [magic, bigEndian(1, 4), sshString(sshBlob(key)), ...header, sshString(value)];
  const lines = toBase64(concatBytes(blob)).match(/.{1,70}/g) ?? [];
  const text = ["-----BEGIN SSH SIGNATURE-----", ...lines, "-----END SSH SIGNATURE-----"];
  return new Map([[`${file.path}.sshsig`, utf8(`${text.join("\n")}\n`)]]);
};

// ── Nix ──

/** The key for `trusted-public-keys`. */
function nixKey({ name, publicKey }: Key): string {
  return `${name}:${toBase64(publicKey)}\n`;
}

const decodeNarinfo = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);

/** The value of a field in a `.narinfo` file. */
const nixField = (text: string, name: string): string =>
  new RegExp(`^${name}: *(.*)$`, "m").exec(text)?.[1]?.trim() ?? "";

/** The message that Nix signs for a `.narinfo` file; `undefined` if the text is not one, or if it would be far too long. */
function nixMessage(text: string, { isLegacy }: Key): Uint8Array | undefined {
  const [path = "", hash = "", size = ""] = ["StorePath", "NarHash", "NarSize"].map((name) =>
    nixField(text, name),
  );
  if (!path.startsWith("/") || !/^sha256:[0-9a-z]{52}$/.test(hash) || size === "") return undefined;
  const store = path.slice(0, path.lastIndexOf("/"));
  const references = nixField(text, "References")
    .split(" ")
    .filter((name) => name !== "");
  // Nix reads the references into a sorted set.
  const ordered = isLegacy ? references : [...new Set(references)].sort();
  if (ordered.length * store.length > limits.signedBytesMax) return undefined;
  const referenceList = ordered.map((name) => `${store}/${name}`).join(",");
  return utf8(`1;${path};${hash};${size};${referenceList}`);
}

const nix: SignatureFormat = async function* (file, key) {
  const text = unsignedNarinfo(decodeNarinfo(await file.text()), key.name);
  const message = nixMessage(text, key);
  if (message === undefined)
    throw new UnsignableError(
      file.path,
      "it lacks StorePath, NarHash or NarSize in the format that nix writes, or has too many references",
    );
  const signature = singleSignature(yield [message]);
  return new Map([[file.path, utf8(`${text}Sig: ${key.name}:${toBase64(signature)}\n`)]]);
};

// ── signed notes (C2SP) ──

const noteId = ({ name, publicKey }: Key): Uint8Array =>
  sha256(utf8(`${name}\n`), Uint8Array.of(1), publicKey).subarray(0, 4);

/** The verifier key in the format of signed notes. */
function noteKey(key: Key): string {
  const id = Buffer.from(noteId(key)).toString("hex");
  return `${key.name}+${id}+${toBase64(concatBytes([Uint8Array.of(1), key.publicKey]))}\n`;
}

/** The signature line of a note. */
export function noteLine(key: Key, signature: Uint8Array): string {
  return `— ${key.name} ${toBase64(concatBytes([noteId(key), signature]))}\n`;
}

const note: SignatureFormat = async function* (file, key) {
  const text = await readPlainText(file, key);
  if (!key.isLegacy && text.some((byte) => byte < 32 && byte !== 10))
    throw new UnsignableError(
      file.path,
      "a signed note cannot contain tabs or carriage returns; remove them",
    );
  const signature = singleSignature(yield [text]);
  return new Map([
    [`${file.path}.note`, concatBytes([text, utf8(`\n${noteLine(key, signature)}`)])],
  ]);
};

/** The implementation of each signature format. */
export const signatureFormats: Readonly<Record<SignatureForm, SignatureFormat>> = {
  openpgp,
  ssh,
  minisign,
  signify,
  nix,
  note,
  pacman,
};

/** The bytes by which a signature identifies its key. */
const keyIdentifiers: Readonly<
  Record<Exclude<SignatureForm, "nix">, (key: DatedKey) => Uint8Array>
> = {
  openpgp: fingerprintOf,
  pacman: fingerprintOf,
  ssh: ({ publicKey }) => publicKey,
  note: noteId,
  minisign: keyId,
  signify: keyId,
};
type DatedKey = Key & Pick<Signatory, "createdS">;

/** Nix identifies a key only by its name, which an earlier key may have had, so the signature must be verified. */
function isSignedForNix(text: string, key: Key): boolean {
  const { name, publicKey } = key;
  const message = nixMessage(text, key);
  const [, signature = ""] = text.split(`\nSig: ${name}:`, 2);
  const bytes = fromBase64(signature.split("\n", 1)[0]?.trim() ?? "");
  return (
    message !== undefined &&
    bytes?.length === 64 &&
    verifier.verify(toHex(publicKey) as PublicKey, message, bytes)
  );
}

/**
 * Whether the end of a file (for Nix, the whole file) names a key as its signer. The signature itself is verified only
 * for Nix.
 */
export function isSignedBy(form: SignatureForm, content: Uint8Array, key: DatedKey): boolean {
  if (form === "nix") return isSignedForNix(decodeNarinfo(content), key);
  const text = Buffer.from(content).toString("latin1");
  if (form === "pacman")
    return Buffer.from(content).includes(Buffer.from(keyIdentifiers[form](key)));
  const kind = { openpgp: "PGP", ssh: "SSH", minisign: "", signify: "", note: "" }[form];
  const start = kind === "" ? -1 : text.lastIndexOf(`-----BEGIN ${kind} SIGNATURE-----`);
  const end = text.indexOf("-----END", Math.max(0, start));
  const lines = (start < 0 ? text : text.slice(start, end < 0 ? undefined : end)).split("\n");
  const encoded =
    start < 0
      ? lines.map((line) => line.slice(line.lastIndexOf(" ") + 1))
      : // Without its first line, its headers and its checksum.
        [lines.filter((line) => !/^[-=]|: /.test(line)).join("")];
  const identifier = Buffer.from(keyIdentifiers[form](key));
  return encoded.some((base64) => Buffer.from(base64, "base64").includes(identifier));
}

/** Formats a public key for other programs. OpenPGP is missing, because its keys need a self-signature. */
export const publicKeyFormatters: Readonly<
  Record<Exclude<SignatureForm, "openpgp" | "pacman">, (key: Key) => string>
> = {
  ssh: sshKey,
  minisign: signifyKey,
  signify: signifyKey,
  nix: nixKey,
  note: noteKey,
};
