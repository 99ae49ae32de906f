import { CodedError } from "../../../core/base/index.ts";

/** A file that the writers sign. */
export interface SignedFile {
  readonly path: string;
  /** Reads the whole content. Throws UNSIGNABLE if it is too large. */
  text(): Promise<Uint8Array>;
  /** Hashes the content followed by the bytes `after`. */
  hash(algorithm: "sha512" | "blake2b512", after?: Uint8Array): Promise<Uint8Array>;
  /** Reads the publisher's signature file at a path, if there is one. Present only if the rule keeps signatures. */
  readonly keptSignature?: ((path: string) => Promise<Uint8Array | undefined>) | undefined;
}

/** A threshold key, and the time and validity of its signature. */
export interface Signatory {
  readonly name: string;
  readonly publicKey: Uint8Array;
  /** The 8-byte key ID of minisign and signify, if it differs from the one derived from the public key. */
  readonly number?: Uint8Array | undefined;
  /** POSIX seconds. */
  readonly createdS: number;
  readonly timeS: number;
  /** Days for which the signature is valid; `undefined` if it never expires. */
  readonly days?: number | undefined;
  /** Whether to write the bytes of protocol versions 1 to 3, on which writers of earlier releases must agree. */
  readonly isLegacy?: boolean;
  /** Whether a date in the signed text that is far ahead of `timeS` is replaced. */
  readonly capsDates?: boolean;
}

/** The files that signing produces, by path. `undefined` marks a file that must not exist. */
export type GeneratedFiles = ReadonlyMap<string, Uint8Array | undefined>;

/**
 * Produces the files of one signature format. The generator yields the messages to sign, and is resumed with their
 * signatures.
 */
export type SignatureFormat = (
  file: SignedFile,
  signatory: Signatory,
) => AsyncGenerator<readonly Uint8Array[], GeneratedFiles, readonly Uint8Array[]>;

/** Returns the signature of the single message that was yielded. */
export function singleSignature([signature]: readonly Uint8Array[]): Uint8Array {
  if (signature === undefined) throw new CodedError("INTERNAL", "each message gets a signature");
  return signature;
}

/**
 * Lengths of the digests that OpenPGP verifiers accept, whichever the writers use. About one SHA-256 digest in 2^42 is a
 * line of text, so a publisher could search for one. This applies to every key: it may get an OpenPGP rule later.
 */
const digestLengths: readonly number[] = [20, 28, 32, 48, 64];
const legacyDigestLengths: readonly number[] = [64];

/**
 * Reads a file whose content is signed directly. It must be text that cannot be mistaken for anything else that the key
 * signs: otherwise its publisher could obtain a signature for another file, for an update, or for the transparency log.
 * Throws UNSIGNABLE.
 */
export async function readPlainText(
  file: SignedFile,
  { isLegacy }: Pick<Signatory, "isLegacy">,
): Promise<Uint8Array> {
  const content = await file.text();
  const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  const isText = (): boolean => {
    try {
      // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it looks for
      return !/[\x00-\x08\x0b\x0c\x0e-\x1f]/.test(decoder.decode(content));
    } catch {
      return false;
    }
  };
  const isAmbiguous = Buffer.from(content).indexOf("smalti/") === 0;
  if (content.at(-1) !== 10 || isAmbiguous || !isText())
    throw new UnsignableError(
      file.path,
      "this form requires text that ends with a newline and does not begin with smalti/",
    );
  if ((isLegacy ? legacyDigestLengths : digestLengths).includes(content.length))
    throw new UnsignableError(
      file.path,
      `a text of exactly ${content.length} bytes could be the hash of another file; add a character to it`,
    );
  return content;
}

/** A file does not meet the requirements of its signature format. */
export class UnsignableError extends CodedError {
  constructor(path: string, reason: string) {
    super("UNSIGNABLE", `${path} cannot be signed: ${reason}`);
  }
}
