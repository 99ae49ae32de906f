import { createHash } from "node:crypto";
import {
  bigEndian,
  concatBytes,
  fromBase64,
  type PublicKey,
  toBase64,
  toHex,
  utf8,
} from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { type SignatureForm, unsignedNarinfo } from "../../../core/mirror/index.ts";
import { type Form, only, plainText, type Signatory, UnsignableError } from "./form.ts";
import { fingerprintOf, openpgp } from "./openpgp.ts";

type Key = Pick<Signatory, "name" | "publicKey" | "number">;

const verifier = new Ed25519Verifier();

const sha256 = (...parts: readonly Uint8Array[]): Uint8Array =>
  createHash("sha256").update(concatBytes(parts)).digest();

/** The number by which signify and minisign find a key. */
const numberOf = ({ publicKey, number }: Omit<Key, "name">): Uint8Array =>
  number ?? sha256(publicKey).subarray(0, 8);

/** `Ed`: the content is signed, `ED`: its hash is. */
const packed = (algorithm: "Ed" | "ED", key: Omit<Key, "name">, value: Uint8Array): string =>
  toBase64(concatBytes([utf8(algorithm), numberOf(key), value]));

// ── signify (OpenBSD), minisign ──

/** The public key as signify and minisign take it. */
function signifyKey(key: Key): string {
  return `untrusted comment: ${key.name}\n${packed("Ed", key, key.publicKey)}\n`;
}

const signify: Form = async function* (file, by) {
  const value = packed("Ed", by, only(yield [await plainText(file)]));
  const text = `untrusted comment: verify with ${by.name}.pub\n${value}\n`;
  return new Map([[`${file.path}.sig`, utf8(text)]]);
};

const minisign: Form = async function* (file, by) {
  const signature = only(yield [await file.hash("blake2b512")]);
  const comment = `timestamp:${by.timeS}\tfile:${file.path.replace(/^.*\//, "")}\thashed`;
  const whole = only(yield [concatBytes([signature, utf8(comment)])]);
  const lines = [
    `untrusted comment: signature by ${by.name}`,
    packed("ED", by, signature),
    `trusted comment: ${comment}`,
    toBase64(whole),
  ];
  return new Map([[`${file.path}.minisig`, utf8(`${lines.join("\n")}\n`)]]);
};

// ── OpenSSH ──

const long = (bytes: Uint8Array | string): Uint8Array => {
  const value = typeof bytes === "string" ? utf8(bytes) : bytes;
  return concatBytes([bigEndian(value.length, 4), value]);
};

const sshBlob = ({ publicKey }: Pick<Key, "publicKey">): Uint8Array =>
  concatBytes([long("ssh-ed25519"), long(publicKey)]);

/** A line for the file of allowed signers. */
function sshKey(key: Key): string {
  return `${key.name} namespaces="file" ssh-ed25519 ${toBase64(sshBlob(key))}\n`;
}

const ssh: Form = async function* (file, by) {
  const [magic, about] = [utf8("SSHSIG"), [long("file"), long(""), long("sha512")]];
  const digest = await file.hash("sha512");
  const signature = only(yield [concatBytes([magic, ...about, long(digest)])]);
  const value = concatBytes([long("ssh-ed25519"), long(signature)]);
  const blob = [magic, bigEndian(1, 4), long(sshBlob(by)), ...about, long(value)];
  const lines = toBase64(concatBytes(blob)).match(/.{1,70}/g) ?? [];
  const text = ["-----BEGIN SSH SIGNATURE-----", ...lines, "-----END SSH SIGNATURE-----"];
  return new Map([[`${file.path}.sshsig`, utf8(`${text.join("\n")}\n`)]]);
};

// ── Nix ──

/** The key for `trusted-public-keys`. */
function nixKey({ name, publicKey }: Key): string {
  return `${name}:${toBase64(publicKey)}\n`;
}

/** The line of a field in a description of a store path. */
const nixField = (text: string, name: string): string =>
  new RegExp(`^${name}: *(.*)$`, "m").exec(text)?.[1]?.trim() ?? "";

/** What nix signs of a description; `undefined` if it is none. */
function nixMessage(text: string): Uint8Array | undefined {
  const [path = "", hash = "", size = ""] = ["StorePath", "NarHash", "NarSize"].map((name) =>
    nixField(text, name),
  );
  if (!path.startsWith("/") || !/^sha256:[0-9a-z]{52}$/.test(hash) || size === "") return undefined;
  const store = path.slice(0, path.lastIndexOf("/"));
  const references = nixField(text, "References")
    .split(" ")
    .filter((name) => name !== "");
  const listed = references.map((name) => `${store}/${name}`).join(",");
  return utf8(`1;${path};${hash};${size};${listed}`);
}

const nix: Form = async function* (file, by) {
  const text = unsignedNarinfo(new TextDecoder().decode(await file.text()), by.name);
  const message = nixMessage(text);
  if (message === undefined)
    throw new UnsignableError(
      file.path,
      "it has no StorePath, NarHash and NarSize as nix writes them",
    );
  const signature = only(yield [message]);
  return new Map([[file.path, utf8(`${text}Sig: ${by.name}:${toBase64(signature)}\n`)]]);
};

// ── signed notes (C2SP) ──

const noteId = ({ name, publicKey }: Key): Uint8Array =>
  sha256(utf8(`${name}\n`), Uint8Array.of(1), publicKey).subarray(0, 4);

/** The key as programs for signed notes take it. */
function noteKey(key: Key): string {
  const id = Buffer.from(noteId(key)).toString("hex");
  return `${key.name}+${id}+${toBase64(concatBytes([Uint8Array.of(1), key.publicKey]))}\n`;
}

/** The line that signs a note. */
export function noteLine(key: Key, signature: Uint8Array): string {
  return `— ${key.name} ${toBase64(concatBytes([noteId(key), signature]))}\n`;
}

const note: Form = async function* (file, by) {
  const text = await plainText(file);
  const signature = only(yield [text]);
  return new Map([
    [`${file.path}.note`, concatBytes([text, utf8(`\n${noteLine(by, signature)}`)])],
  ]);
};

/** How each form signs a file. */
export const forms: Readonly<Record<SignatureForm, Form>> = {
  ...{ openpgp, ssh, minisign, signify, nix, note },
};

/** The bytes by which a signature names its key. */
const marks: Readonly<Record<Exclude<SignatureForm, "nix">, (by: NamedBy) => Uint8Array>> = {
  ...{ openpgp: fingerprintOf, ssh: ({ publicKey }) => publicKey, note: noteId },
  ...{ minisign: numberOf, signify: numberOf },
};
type NamedBy = Key & Pick<Signatory, "createdS">;

/** Nix names a key by a name that another one may have had before, so its signature must be right. */
function isSignedForNix(text: string, { name, publicKey }: Key): boolean {
  const message = nixMessage(text);
  const [, signature = ""] = text.split(`\nSig: ${name}:`, 2);
  const bytes = fromBase64(signature.split("\n", 1)[0]?.trim() ?? "");
  return (
    message !== undefined &&
    bytes?.length === 64 &&
    verifier.verify(toHex(publicKey) as PublicKey, message, bytes)
  );
}

/**
 * Whether the end of a file, or the whole of one for nix, names a key as its signer. The signature itself is checked for nix
 * only.
 */
export function isSignedBy(form: SignatureForm, content: Uint8Array, by: NamedBy): boolean {
  const text = Buffer.from(content).toString("latin1");
  if (form === "nix") return isSignedForNix(text, by);
  const kind = { openpgp: "PGP", ssh: "SSH", minisign: "", signify: "", note: "" }[form];
  const start = kind === "" ? -1 : text.lastIndexOf(`-----BEGIN ${kind} SIGNATURE-----`);
  const end = text.indexOf("-----END", Math.max(0, start));
  const lines = (start < 0 ? text : text.slice(start, end < 0 ? undefined : end)).split("\n");
  const coded =
    start < 0
      ? lines.map((line) => line.slice(line.lastIndexOf(" ") + 1))
      : // Without its first line, its headers and its checksum.
        [lines.filter((line) => !/^[-=]|: /.test(line)).join("")];
  const mark = Buffer.from(marks[form](by));
  return coded.some((one) => Buffer.from(one, "base64").includes(mark));
}

/** The public key as other programs take it. `undefined` for OpenPGP, which needs a signature of the key's own. */
export const keyTexts: Readonly<Record<Exclude<SignatureForm, "openpgp">, (key: Key) => string>> = {
  ...{ ssh: sshKey, minisign: signifyKey, signify: signifyKey, nix: nixKey, note: noteKey },
};
