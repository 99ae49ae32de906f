import { readFile } from "node:fs/promises";
import { certifiedRules, unusableKeys } from "../../app/client/health/index.ts";
import type { LocalLeaf } from "../../app/client/local/index.ts";
import { fetchProtocol, type Plan } from "../../app/client/publish/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { whyUnsignable } from "../../app/shared/signatures/index.ts";
import { isCovered } from "../../core/mirror/index.ts";
import { printStderr } from "../lib/output.ts";

interface Release {
  readonly trust: EpochTrust;
  readonly writers: readonly string[];
  readonly plan: Pick<Plan, "tree" | "changes">;
  readonly local: ReadonlyMap<string, LocalLeaf>;
}

/**
 * Warns if the writers will not be able to sign an embargoed release: they see its files only when the embargo ends.
 * This is not an error, because administrators can still change the rule or replace the key.
 */
export async function warnIfUnsignable({ trust, writers, plan, local }: Release): Promise<void> {
  const all = await certifiedRules(trust, writers).catch((error: unknown) => {
    printStderr(`smalti: cannot check whether the writers can sign this release: ${String(error)}`);
    return [];
  });
  const rules = all.filter(
    ({ rule }) => rule.tree === plan.tree && plan.changes.some(({ path }) => isCovered(rule, path)),
  );
  if (rules.length === 0) return;
  const outcome = rules.every(({ rule }) => rule.timeoutS !== undefined)
    ? "will be published late and unsigned"
    : "will not be published on time";
  for (const { why, next } of await unusableKeys(rules, trust, writers))
    printStderr(`smalti: warning: this release ${outcome}: ${why}\n  ${next}`);
  const files = new Map(
    [...local.values()].flatMap(({ leaf, file }) =>
      leaf.kind === "file" ? [[leaf.digest, file] as const] : [],
    ),
  );
  const why = await whyUnsignable(plan.changes, rules, {
    protocol: await fetchProtocol(trust, writers),
    read: (digest) => readFile(files.get(digest) ?? digest),
  });
  if (why !== undefined)
    printStderr(
      `smalti: warning: this release ${outcome}: ${why}\n  withdraw it (smalti embargo withdraw ID) and publish corrected files, or have an administrator remove the rule before then: smalti key unsign ${rules[0]?.name} PATTERN`,
    );
}
