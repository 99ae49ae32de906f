import type { KeyRule } from "../../../core/mirror/index.ts";
import { signingRules } from "../../../core/mirror/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import type { EpochTrust } from "../verify/index.ts";
import type { SecretFinding } from "./secret-findings.ts";
import { keyFindings } from "./secret-findings.ts";

/** A key that cannot sign at present, and the tree whose files it must sign. */
export interface UnusableKey extends SecretFinding {
  readonly tree: string;
}

/** The signing rules of the certified policy. */
export async function certifiedRules(
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly KeyRule[]> {
  return signingRules((await certifiedPolicy(trust, servers)) ?? { publishers: [] });
}

/** The keys of these rules that are lost, or that the current writers have no shares of. */
export async function unusableKeys(
  rules: readonly KeyRule[],
  { network }: EpochTrust,
  servers: readonly string[],
): Promise<readonly UnusableKey[]> {
  if (rules.length === 0) return [];
  const findings = await keyFindings({ network, servers });
  return findings
    .filter(({ kind }) => kind === "lost" || kind === "not-received")
    .flatMap((finding) => {
      const trees = rules.flatMap(({ name, rule }) => (name === finding.subject ? rule.tree : []));
      return [...new Set(trees)].map((tree) => ({ ...finding, tree }));
    });
}
