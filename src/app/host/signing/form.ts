import { CodedError } from "../../../core/base/index.ts";

/** A file that the writers sign. */
export interface SignedFile {
  readonly path: string;
  /** The whole content. Throws if it is too long for that. */
  text(): Promise<Uint8Array>;
  /** The hash of the content and of what follows it. */
  hash(algorithm: "sha512" | "blake2b512", after?: Uint8Array): Promise<Uint8Array>;
}

/** A joint key, and when it signs. */
export interface Signatory {
  readonly name: string;
  readonly publicKey: Uint8Array;
  /** The 8 bytes by which minisign and signify find the key, if it has others than its digest gives. */
  readonly number?: Uint8Array | undefined;
  /** POSIX seconds. */
  readonly createdS: number;
  readonly timeS: number;
  /** Days for which the signature counts; `undefined` if it always does. */
  readonly days?: number | undefined;
}

/** Files that signing brings, by path; `undefined`: one that must not be there. */
export type MadeFiles = ReadonlyMap<string, Uint8Array | undefined>;

/** Makes the files of one form of signatures. It yields what is to be signed, and gets the signatures. */
export type Form = (
  file: SignedFile,
  by: Signatory,
) => AsyncGenerator<readonly Uint8Array[], MadeFiles, readonly Uint8Array[]>;

/** The signature for the only message that was yielded. */
export function only([signature]: readonly Uint8Array[]): Uint8Array {
  if (signature === undefined) throw new CodedError("INTERNAL", "each message gets a signature");
  return signature;
}

/** Length of the hashes that other forms sign. */
const hashBytes = 64;

/**
 * The content of a file that is signed as it is. It must be a text that is nothing else that the key signs: otherwise its
 * publisher could get a signature for another file, for an update, or for the log. Throws UNSIGNABLE.
 */
export async function plainText(file: SignedFile): Promise<Uint8Array> {
  const content = await file.text();
  const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  const isText = (): boolean => {
    try {
      // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it looks for
      return !/[\x00-\x08\x0b\x0c\x0e-\x1f]/.test(text.decode(content));
    } catch {
      return false;
    }
  };
  const isOther = content.length === hashBytes || Buffer.from(content).indexOf("smalti/") === 0;
  if (content.at(-1) !== 10 || isOther || !isText())
    throw new UnsignableError(
      file.path,
      "this form takes texts that end with a newline, have another length than 64 bytes and do not begin with smalti/",
    );
  return content;
}

/** A file is not what its form of signatures needs. */
export class UnsignableError extends CodedError {
  constructor(path: string, why: string) {
    super("UNSIGNABLE", `${path} cannot be signed: ${why}`);
  }
}
