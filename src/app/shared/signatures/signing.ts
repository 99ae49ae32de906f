import { hasCode, type PublicKey } from "../../../core/base/index.ts";
import type { SigningRequest } from "../../../core/mirror/index.ts";

/** A threshold key as the replicated state records it. */
export interface NamedKey {
  readonly name: string;
  readonly publicKey: PublicKey;
  readonly createdS: number;
  readonly number: Uint8Array | undefined;
}

/** A signature is no longer needed. */
export class CancelledError extends Error {}

/** Whether an error says that a file cannot be signed in the format that a rule requires. */
export const isUnsignable = (error: unknown): boolean => hasCode(error, "UNSIGNABLE");

/** Threshold signing, as the services that request signatures see it. */
export interface Signing {
  /** The threshold keys whose DKG has finished, by public key. */
  readonly keys: ReadonlyMap<PublicKey, NamedKey>;
  /** The estimated current order time, POSIX milliseconds. */
  readonly nowMs: number;
  /** Schedules another poll, because a caller that cancelled a request may now need a different one. */
  pollAgain(): void;
  /** Resolves with the signatures, or rejects with a {@link CancelledError} once `isCancelled()` is true. */
  sign(request: SigningRequest, isCancelled: () => boolean): Promise<readonly Uint8Array[]>;
  /** Signs any number of messages, in as many requests as they need. Throws UNSIGNABLE. */
  signMany(
    key: string,
    messages: readonly Uint8Array[],
    isCancelled: () => boolean,
  ): Promise<readonly Uint8Array[]>;
}
