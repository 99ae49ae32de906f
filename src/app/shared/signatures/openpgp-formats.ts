import { concatBytes, utf8 } from "../../../core/base/index.ts";
import { armour, SignatureDraft, signaturePackets, types } from "./openpgp.ts";
import { signRelease } from "./release-signatures.ts";
import { type SignatureFormat, singleSignature } from "./signature-format.ts";

/** A detached signature in `FILE.EXTENSION`. `encode` receives the body of its packet. */
function detached(extension: string, encode: (body: Uint8Array) => Uint8Array): SignatureFormat {
  return async function* (file, signatory) {
    const draft = new SignatureDraft({ type: types.binary }, signatory);
    const digest = await file.hash("sha512", draft.trailer);
    const body = draft.finish(digest, singleSignature(yield [digest]));
    return new Map([[`${file.path}.${extension}`, encode(body)]]);
  };
}

const armoured = detached("asc", (body) => utf8(armour("SIGNATURE", signaturePackets([body]))));

/** Signs a `Release` file as apt expects, and any other file with a detached signature, which cannot expire. */
export const openpgp: SignatureFormat = async function* (file, signatory) {
  if (/(^|\/)Release$/.test(file.path)) return yield* signRelease(file, signatory);
  if (signatory.days === undefined) return yield* armoured(file, signatory);
  return new Map([[`${file.path}.gpg`, undefined]]);
};

/** A binary detached signature. It has the legacy packet header, which gpg writes and every version of pacman parses. */
export const pacman: SignatureFormat = detached("sig", (body) =>
  concatBytes([Uint8Array.of(0x88, body.length), body]),
);
