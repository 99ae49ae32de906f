import { createHash } from "node:crypto";
import {
  concatBytes,
  type PublicKey,
  readBigEndian,
  trimEndChars,
  utf8,
} from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { signatureFilePaths } from "../../../core/mirror/index.ts";
import { readSignatureFile, type SignatureFile } from "./kept-signatures.ts";
import {
  armour,
  fingerprintOf,
  SignatureDraft,
  sha512,
  signaturePackets,
  trailerOf,
  types,
} from "./openpgp.ts";
import {
  canonical,
  dashEscaped,
  decodeLatin1,
  encodeLatin1,
  withDateUpTo,
  withValidity,
} from "./openpgp-text.ts";
import {
  type Signatory,
  type SignatureFormat,
  type SignedFile,
  singleSignature,
  UnsignableError,
} from "./signature-format.ts";

/** The hash algorithms that both apt and Ed25519 accept, by their OpenPGP ID. */
const hashNames: Readonly<Record<number, string>> = {
  8: "SHA256",
  9: "SHA384",
  [sha512]: "SHA512",
};
/** Total size of the kept signatures in one file, bytes. Renewals must find the whole block in its last 8 KiB. */
const keptBytesMax = 4096;

/** The publisher's signatures at a path. There may be none. */
interface Kept extends SignatureFile {
  readonly path: string;
}

/** A signature in progress: the digest to sign, and the function that builds the file from its signature. */
interface PendingSignature {
  readonly digest: Uint8Array;
  readonly finish: (signature: Uint8Array) => Uint8Array;
}

/**
 * Signs a `Release` file, after the publisher's signatures if the rule keeps them. If the signature is valid for some
 * days only, `InRelease` carries `Valid-Until`, and `Release.gpg`, which could not, is removed.
 */
export const signRelease: SignatureFormat = async function* (file, signatory) {
  const { days, timeS } = signatory;
  const text = decodeLatin1(file.path, await file.text());
  const [inlinePath = "", detachedPath = ""] = signatureFilePaths("openpgp", file.path);
  const inline = await readKept(file, inlinePath, signatory);
  const detached = await readKept(file, detachedPath, signatory);
  if (inline.signatures.length === 0 && detached.signatures.length > 0)
    throw new UnsignableError(
      file.path,
      "apt prefers InRelease, which would lack the signature that Release.gpg has; also create InRelease, with gpg --clearsign",
    );
  // A kept signature covers the date.
  const lasting = signatory.capsDates && !inline.text ? withDateUpTo(text, timeS) : text;
  const first = cleartextSignature(
    days === undefined ? lasting : withValidity({ path: file.path, text }, days, timeS),
    inline,
    signatory,
  );
  const second = days === undefined ? detachedSignature(text, detached, signatory) : undefined;
  const signatures = yield second === undefined ? [first.digest] : [first.digest, second.digest];
  return new Map([
    [inlinePath, first.finish(singleSignature(signatures))],
    [detachedPath, second?.finish(singleSignature(signatures.slice(1)))],
  ]);
};

/** Reads the signatures of other keys at a path. Throws UNSIGNABLE. */
async function readKept(file: SignedFile, path: string, signatory: Signatory): Promise<Kept> {
  const none = { path, text: undefined, signatures: [] };
  const bytes = await file.keptSignature?.(path);
  if (bytes === undefined) return none;
  const parsed = readSignatureFile(bytes);
  if (parsed === undefined)
    throw new UnsignableError(
      path,
      "it is not an OpenPGP signature of version 4; create it again with gpg",
    );
  const own = Buffer.from(fingerprintOf(signatory));
  const signatures = parsed.signatures.filter(({ head }) => !Buffer.from(head).includes(own));
  if (signaturePackets(signatures.map(({ body }) => body)).length > keptBytesMax)
    throw new UnsignableError(
      path,
      `its signatures exceed ${keptBytesMax} bytes; sign with fewer keys`,
    );
  return signatures.length === 0 ? none : { path, text: parsed.text, signatures };
}

const staleError = ({ path }: Kept): UnsignableError =>
  new UnsignableError(
    path,
    "it is not a signature of the Release file beside it; sign that file again with your own key",
  );

/**
 * Drafts the armoured block of the kept signatures and the writers' one. All have the same type and hash algorithm,
 * because gpgv may otherwise check only the first. Throws UNSIGNABLE.
 */
function signatureBlock(
  { content, type }: { readonly content: Uint8Array; readonly type: number },
  kept: Kept,
  signatory: Signatory,
): PendingSignature & { readonly hashName: string } {
  const hashId = kept.signatures[0]?.hashId ?? sha512;
  const hashName = hashNames[hashId];
  if (hashName === undefined || kept.signatures.some((other) => other.hashId !== hashId))
    throw new UnsignableError(
      kept.path,
      "its signatures must all use the same one of SHA-256, SHA-384 and SHA-512; sign with gpg --digest-algo SHA512",
    );
  const hashed = createHash(hashName).update(content);
  const digestWith = (trailer: Uint8Array): Buffer => hashed.copy().update(trailer).digest();
  // The writers lack the publisher's public key, but the prefix of the digest reveals a signature of another text.
  for (const other of kept.signatures)
    if (
      other.type !== type ||
      !digestWith(trailerOf(other.head)).subarray(0, 2).equals(other.digestPrefix)
    )
      throw staleError(kept);
  const draft = new SignatureDraft({ type, hashId }, signatory);
  const digest = digestWith(draft.trailer);
  const bodies = kept.signatures.map(({ body }) => body);
  const finish = (signature: Uint8Array): Uint8Array =>
    utf8(armour("SIGNATURE", signaturePackets([...bodies, draft.finish(digest, signature)])));
  return { digest, finish, hashName };
}

/** Whether two texts differ at most in trailing whitespace, which programs treat differently when they sign. */
function isSameText(a: string, b: string): boolean {
  const normalised = (text: string): Uint8Array =>
    canonical(encodeLatin1(trimEndChars(text, " \t\r\n")));
  return a === b || Buffer.compare(normalised(a), normalised(b)) === 0;
}

/** A cleartext signature, as in `InRelease`. */
function cleartextSignature(release: string, kept: Kept, signatory: Signatory): PendingSignature {
  const text = kept.text ?? release;
  if (!isSameText(text, release)) throw staleError(kept);
  const block = signatureBlock(
    { content: canonical(encodeLatin1(text)), type: types.text },
    kept,
    signatory,
  );
  const start = utf8(`-----BEGIN PGP SIGNED MESSAGE-----\nHash: ${block.hashName}\n\n`);
  const escaped = dashEscaped(encodeLatin1(text.replace(/\r?\n$/, "")));
  return {
    digest: block.digest,
    finish: (signature) => concatBytes([start, escaped, utf8("\n"), block.finish(signature)]),
  };
}

/** A detached signature, as in `Release.gpg`. */
function detachedSignature(release: string, kept: Kept, signatory: Signatory): PendingSignature {
  const isText = kept.signatures[0]?.type === types.text;
  const content = encodeLatin1(isText ? release.replace(/\r?\n/g, "\r\n") : release);
  return signatureBlock({ content, type: isText ? types.text : types.binary }, kept, signatory);
}

/** Whether a signature file has a valid signature by an Ed25519 key. `detached` is what it covers, unless it has a text. */
export function isValidSignature(
  { text, signatures }: SignatureFile,
  detached: Uint8Array | undefined,
  key: PublicKey,
): boolean {
  const content = text ?? Buffer.from(detached ?? []).toString("latin1");
  const asText =
    text === undefined
      ? encodeLatin1(content.replace(/\r?\n/g, "\r\n"))
      : canonical(encodeLatin1(text));
  return signatures.some(({ type, hashId, head, integers }) => {
    const hash = createHash(hashNames[hashId] ?? "SHA512");
    hash.update(type === types.text ? asText : encodeLatin1(content)).update(trailerOf(head));
    const length = Math.ceil(readBigEndian(integers.subarray(0, 2)) / 8);
    const halves = [integers.subarray(2, 2 + length), integers.subarray(4 + length)];
    if (halves.some((half) => half.length > 32)) return false;
    const padded = halves.flatMap((half) => [new Uint8Array(32 - half.length), half]);
    return new Ed25519Verifier().verify(key, hash.digest(), concatBytes(padded));
  });
}
