import { existsSync } from "node:fs";
import { join } from "node:path";
import { messageOf, type PublicKey } from "../../../core/base/index.ts";
import type { Policy } from "../../../core/mirror/index.ts";
import { loadKeyFile, lostKeyAdvice } from "../../../io/files/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";

const roles = ["administrator", "publisher"] as const;
type Role = (typeof roles)[number];

function whyRefused(role: Role, key: PublicKey, policy: Policy): HealthFinding | undefined {
  const isAccepted =
    role === "administrator"
      ? policy.administrators.includes(key)
      : policy.publishers.some((one) => one.key === key && one.trees.length > 0);
  if (isAccepted) return undefined;
  return role === "administrator"
    ? conclusion(
        "key-unusable",
        `the administrator's key in this home, ${key.slice(0, 16)}, is not one of this network`,
        lostKeyAdvice(role),
      )
    : conclusion(
        "key-unusable",
        `the publisher's key in this home, ${key.slice(0, 16)}, may write no tree`,
        `restore the earlier key; or an administrator runs: smalti publisher grant ${key} TREE`,
      );
}

/** Reports the keys in a home that its commands could not use. `isSole` says that its host is the only writer. */
export async function keyFindings(
  home: string,
  { policy, isSole }: { readonly policy: Policy; readonly isSole: boolean },
): Promise<readonly HealthFinding[]> {
  const examine = async (role: Role): Promise<HealthFinding | undefined> => {
    const paths = ["config/keys", "keys"].map((keys) => join(home, keys, `${role}.json`));
    const path = paths.find((one) => existsSync(one));
    // An operator may keep a key elsewhere.
    if (path === undefined)
      return isSole && existsSync(join(home, "watch"))
        ? conclusion(
            "key-absent",
            `this home has no ${role}'s key`,
            `if you do not keep it elsewhere: ${lostKeyAdvice(role)}`,
          )
        : undefined;
    return loadKeyFile(path, role).then(
      ({ publicKey }) => whyRefused(role, publicKey, policy),
      (error: unknown) =>
        conclusion(
          "key-unusable",
          messageOf(error),
          `correct that; if the key is lost: ${lostKeyAdvice(role)}`,
        ),
    );
  };
  return (await Promise.all(roles.map(examine))).filter((finding) => finding !== undefined);
}
