import { fromHex, toHex } from "../../../core/base/index.ts";
import { isCovered, type MirrorState, signingRules } from "../../../core/mirror/index.ts";
import { fingerprintOf, openpgpKey } from "../../shared/signatures/index.ts";
import type { SigningKey } from "../gateway/index.ts";

/** Returns the OpenPGP key with which the writers sign a file, once it has its self-signature. */
export function signingKeyOf(
  { policy, thresholdKeys }: Pick<MirrorState, "policy" | "thresholdKeys">,
  { tree, path }: Readonly<Record<"tree" | "path", string>>,
): SigningKey | undefined {
  const { name = "" } =
    signingRules(policy).find(
      ({ rule }) => rule.tree === tree && rule.form === "openpgp" && isCovered(rule, path),
    ) ?? {};
  const { publicKey, createdS = 0, certificate } = thresholdKeys.get(name) ?? {};
  if (publicKey === undefined || certificate === undefined) return undefined;
  const key = { name, publicKey: fromHex(publicKey), createdS };
  return {
    armoured: openpgpKey(key, certificate),
    fingerprint: toHex(fingerprintOf(key)).toUpperCase(),
  };
}
