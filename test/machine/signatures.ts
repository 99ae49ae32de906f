import crypto, { type KeyObject } from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import { LRUCache } from "lru-cache";
import sodium from "sodium-native";

/**
 * Has this process check each Ed25519 signature once. All simulated hosts and clients check the same ones, which took a
 * seventh of a walk's time.
 */
export function rememberSignatures(): void {
  const verify = crypto.verify as (...args: unknown[]) => boolean;
  const names = new WeakMap<KeyObject, string>();
  const verdicts = new LRUCache<string, boolean>({ max: 100_000 });
  const remembered = (...args: unknown[]): boolean => {
    const [, message, key, signature] = args;
    const isPlain = args.length === 4 && message instanceof Uint8Array;
    const isEd25519 = key instanceof crypto.KeyObject && key.asymmetricKeyType === "ed25519";
    if (!isPlain || !isEd25519 || !(signature instanceof Uint8Array)) return verify(...args);
    const name = names.get(key) ?? String(key.export({ format: "jwk" }).x);
    names.set(key, name);
    const question = `${name} ${signature.length} ${crypto.hash("sha256", Buffer.concat([signature, message]))}`;
    const verdict = verdicts.get(question) ?? verify(...args);
    verdicts.set(question, verdict);
    return verdict;
  };
  crypto.verify = remembered as typeof crypto.verify;
  syncBuiltinESMExports();
  const accepts = sodium.crypto_sign_verify_detached;
  sodium.crypto_sign_verify_detached = (signature, message, key) => {
    const question = crypto.hash("sha256", Buffer.concat([key, signature, message]));
    const verdict = verdicts.get(question) ?? accepts(signature, message, key);
    verdicts.set(question, verdict);
    return verdict;
  };
}
