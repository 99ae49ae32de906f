import {
  FieldReader,
  readPackets,
  readSignaturePacket,
} from "../../app/shared/signatures/index.ts";
import { CodedError, concatBytes, readBigEndian, toHex } from "../../core/base/index.ts";
import { dateText, type ImportedPrivateKey } from "./imported-key.ts";

/** OpenPGP constants (RFC 9580). */
const openpgp = {
  signature: 2,
  secretKey: 5,
  secretSubkey: 7,
  noPassphrase: 0,
  eddsa: 22,
  keyFlags: 27,
  created: 2,
  keyEnd: 9,
  maySign: 2,
  /** Of a key, and of a subkey. */
  revocations: [0x20, 0x28],
};

/** A primary key or a subkey, with the terms of its newest self-signature. */
interface ExportedKey {
  readonly body: Uint8Array;
  signedS: number;
  maySign: boolean;
  /** POSIX seconds; infinite if it never expires. */
  expiresS: number;
  isRevoked: boolean;
}

function applySignature(key: ExportedKey, body: Uint8Array): void {
  const signature = readSignaturePacket(body);
  if (signature === undefined) return;
  key.isRevoked ||= openpgp.revocations.includes(signature.type);
  const seconds = (type: number): number =>
    readBigEndian(signature.subpackets.get(type)?.subarray(0, 4) ?? Uint8Array.of(0));
  // Only self-signatures have key flags.
  const [flags] = signature.subpackets.get(openpgp.keyFlags) ?? [];
  if (flags === undefined || seconds(openpgp.created) < key.signedS) return;
  key.signedS = seconds(openpgp.created);
  key.maySign = (flags & openpgp.maySign) !== 0;
  key.expiresS = readBigEndian(key.body.subarray(1, 5)) + (seconds(openpgp.keyEnd) || Infinity);
}

/** Reads the keys of an export. A subkey expires and is revoked with its primary key. */
function readKeys(bytes: Uint8Array): readonly ExportedKey[] {
  const families: ExportedKey[][] = [];
  for (const [tag, body] of readPackets(bytes)) {
    if (tag === openpgp.secretKey) families.push([]);
    const family = families.at(-1) ?? [];
    const last = family.at(-1);
    if (tag === openpgp.secretKey || tag === openpgp.secretSubkey)
      family.push({ body, signedS: 0, maySign: true, expiresS: Infinity, isRevoked: false });
    else if (tag === openpgp.signature && last !== undefined) applySignature(last, body);
  }
  return families.flatMap((family) =>
    family.map((key) => {
      const [primary = key] = family;
      return {
        ...key,
        expiresS: Math.min(key.expiresS, primary.expiresS),
        isRevoked: key.isRevoked || primary.isRevoked,
      };
    }),
  );
}

/**
 * Returns the newest key of an OpenPGP export that may sign today and has no passphrase. It is often a subkey. Throws
 * KEY_MALFORMED if the signing keys have expired, are revoked or use another algorithm.
 */
export function fromOpenpgp(bytes: Uint8Array): ImportedPrivateKey | undefined {
  const keys = readKeys(bytes);
  const signing = keys.filter(({ maySign }) => maySign);
  if (signing.length > 0 && signing.every(({ body }) => body[5] !== openpgp.eddsa))
    throw new CodedError(
      "KEY_MALFORMED",
      "this OpenPGP key is not an Ed25519 key of version 4, so the writers cannot share it. Create a new key instead; a rule with --keep-signatures lets an apt archive carry both signatures while its users change keys",
    );
  const readable = signing
    .flatMap((terms) => {
      const key = readSecretKey(new FieldReader(terms.body));
      return key === undefined ? [] : [{ ...terms, key }];
    })
    .sort((a, b) => (b.key.createdS ?? 0) - (a.key.createdS ?? 0));
  const usable = readable.find(
    ({ isRevoked, expiresS }) => !isRevoked && expiresS > Date.now() / 1000,
  );
  if (usable !== undefined)
    return { ...usable.key, openpgp: { expiresS: usable.expiresS, hasOtherKeys: keys.length > 1 } };
  const [newest] = readable;
  if (newest === undefined) return undefined;
  throw new CodedError(
    "KEY_MALFORMED",
    newest.isRevoked
      ? "this OpenPGP key is revoked; create a new key instead"
      : `this OpenPGP key expired on ${dateText(newest.expiresS)}; extend it with gpg --quick-set-expire, and export it again`,
  );
}

function readSecretKey(body: FieldReader): ImportedPrivateKey | undefined {
  const version = body.take(1);
  const created = body.take(4);
  const algorithm = body.take(1);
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
