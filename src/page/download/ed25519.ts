// Lets the synchronous core verify with the browser's asynchronous Ed25519. A curve library would exceed the size limit.

import { CodedError, defined, toHex } from "../../core/base/index.ts";

type Bytes = Uint8Array<ArrayBuffer>;

/** Valid signatures need two runs. Each invalid one may add another. */
const runsMax = 8;

/** Set only while a check runs. */
let verdictOf: ((key: Bytes, message: Bytes, signature: Bytes) => boolean) | undefined;

/** Whether the browser has Ed25519. */
export function hasEd25519(): Promise<boolean> {
  return crypto.subtle.generateKey("Ed25519", false, ["sign"]).then(Boolean, () => false);
}

function verifyInBrowser(key: Bytes, message: Bytes, signature: Bytes): Promise<boolean> {
  return crypto.subtle
    .importKey("raw", key, "Ed25519", false, ["verify"])
    .then((imported) => crypto.subtle.verify("Ed25519", imported, signature, message))
    .catch(() => false);
}

/**
 * Repeats a check without side effects until the browser has judged every signature that it uses. Earlier runs assume
 * that new signatures are valid, only to collect them; their outcome is discarded. Throws WRONG_PROOF.
 */
export async function runCheck<T>(check: () => T): Promise<T> {
  const verdicts = new Map<string, boolean>();
  for (let run = 0; run < runsMax; run++) {
    const unknown = new Map<string, [Bytes, Bytes, Bytes]>();
    verdictOf = (...input) => {
      const id = input.map((bytes) => toHex(bytes)).join();
      if (!verdicts.has(id)) unknown.set(id, input);
      return verdicts.get(id) ?? true;
    };
    try {
      const result = check();
      if (unknown.size === 0) return result;
    } catch (error) {
      if (unknown.size === 0) throw error;
    } finally {
      verdictOf = undefined;
    }
    for (const [id, input] of unknown) verdicts.set(id, await verifyInBrowser(...input));
  }
  throw new CodedError("WRONG_PROOF", "sent invalid signatures");
}

/** Replaces `verify` of `node:crypto`. Throws outside {@link runCheck}. */
export function verify(
  _: null,
  message: Uint8Array,
  { raw }: { readonly raw: Uint8Array },
  signature: Uint8Array,
): boolean {
  return defined(verdictOf, "a running check")(
    new Uint8Array(raw),
    new Uint8Array(message),
    new Uint8Array(signature),
  );
}
