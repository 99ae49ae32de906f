import { CodedError, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import type { Want } from "../../../core/mirror/index.ts";
import type { BlobStore, StateStore } from "../../../io/ports/index.ts";
import type { Signal } from "../../shared/async/index.ts";
import type { ChangeLists } from "../content/index.ts";
import type { Role, WriterRole } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

/** A joint key as it stands in the state. */
export interface NamedKey {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly createdS: number;
  readonly number: Uint8Array | undefined;
}

/** What signing needs of its host. */
export interface SignerParts {
  readonly network: Network;
  readonly nodeKey: { readonly publicKey: PublicKey; readonly signer: Signer };
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly role: Role;
  /** The same, if this host is a writer. Others sign nothing, and at most hand over a share that they had. */
  readonly writer: WriterRole | undefined;
  readonly store: { readonly state: StateStore; readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly fetcher: { readonly lists: ChangeLists };
  readonly news: Signal;
  readonly keysDirectory: string;
  readonly log: Log;
}

/** Nobody needs a signature any more. */
export class GoneError extends Error {}

/** Whether a file cannot be signed in the form that a rule names. */
export const isUnsignable = (error: unknown): boolean =>
  error instanceof CodedError && error.code === "UNSIGNABLE";

/** Has things signed by joint keys, as the duties see it that need that. */
export interface Signing {
  /** The joint keys that exist, by their public keys. */
  readonly keys: ReadonlyMap<PublicKey, NamedKey>;
  /** The present time of the order, POSIX milliseconds. */
  readonly nowMs: number;
  /** Finds out anew what is to be signed, since somebody who gave up may want something else now. */
  lookAgain(): void;
  /** Resolves with the signatures, or rejects with a {@link GoneError} once `isGone()` holds. */
  sign(want: Want, isGone: () => boolean): Promise<readonly Uint8Array[]>;
  /** The same for any number of messages, in as many requests as they need. Throws UNSIGNABLE. */
  signMany(
    key: string,
    messages: readonly Uint8Array[],
    isGone: () => boolean,
  ): Promise<readonly Uint8Array[]>;
}
