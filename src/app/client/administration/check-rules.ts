import type { NamedEntry } from "../../../core/mirror/index.ts";
import { type KeyRule, signingRules, writeRule } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { findObstacle, matchesNothing, overrides } from "../health/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import { patternText } from "./key-rules.ts";
import type { PolicyKey } from "./threshold-keys.ts";

/** How to compare new rules with the published trees. */
export interface TreeSurvey {
  readonly openClient: () => Promise<MirrorClient>;
  readonly warn: (text: string) => void;
}

const ruleText = ({ rule }: KeyRule): string => patternText(writeRule(rule));

/**
 * Checks the `added` patterns against the other rules and the published trees. `keys` already include them, and are in
 * the policy's order. Throws USAGE if a rule would sign nothing.
 */
export async function checkRules(
  keys: readonly PolicyKey[],
  added: readonly string[],
  survey: TreeSurvey | undefined,
): Promise<void> {
  const publishers = keys.map(({ name, publicKey, patterns }) => ({
    name,
    key: publicKey,
    trees: patterns,
  }));
  const all = signingRules({ publishers });
  const fresh = all.filter(({ rule }) => added.includes(writeRule(rule)));
  for (const keyRule of fresh) refuseOverlap(keyRule, all);
  if (survey !== undefined) await surveyTrees(fresh, all, survey);
}

/** A key's first matching rule wins. Between keys, the order of their public keys would decide, so neither may. */
function refuseOverlap(keyRule: KeyRule, all: readonly KeyRule[]): void {
  const position = all.indexOf(keyRule);
  const other = all.find((candidate, i) =>
    candidate.key === keyRule.key
      ? i < position && overrides(candidate, keyRule)
      : overrides(candidate, keyRule) || overrides(keyRule, candidate),
  );
  if (other !== undefined)
    throw new ConfigError(
      "USAGE",
      `cannot sign ${ruleText(keyRule)}: ${other.name} already signs ${ruleText(other)}, and only one rule can write a signature file; first remove that rule with: smalti key unsign ${other.name} PATTERN`,
    );
}

async function surveyTrees(
  fresh: readonly KeyRule[],
  all: readonly KeyRule[],
  { openClient, warn }: TreeSurvey,
): Promise<void> {
  const client = await openClient();
  const trees = await client
    .newestHead()
    .then((head) => client.list(head.trees))
    // Nothing is published yet, or no server responds.
    .catch(() => undefined);
  if (trees === undefined) return;
  const notes = new Set<string>();
  for (const keyRule of fresh) {
    const { tree, path } = keyRule.rule;
    const top = trees.find(({ name }) => name === tree)?.entry;
    if (top === undefined)
      notes.add(`there is no tree ${tree} yet; its files will be signed when they are published`);
    const rules = all.filter(({ rule }) => rule.tree === tree);
    const why = top && (await findObstacle(keyRule.rule, { client, top, rules }));
    if (why === undefined) continue;
    // A wildcard may also match files that can be signed, now or later.
    if (!path.join("/").includes("*"))
      throw new ConfigError("USAGE", `cannot sign ${ruleText(keyRule)}: ${why}`);
    notes.add(
      `smalti: warning: ${ruleText(keyRule)} matches a path that gets no signature: ${why}`,
    );
  }
  await noteUnmatched(fresh, { client, trees }, warn);
  for (const note of notes) warn(note);
}

async function noteUnmatched(
  fresh: readonly KeyRule[],
  { client, trees }: { readonly client: MirrorClient; readonly trees: readonly NamedEntry[] },
  warn: TreeSurvey["warn"],
): Promise<void> {
  for (const keyRule of fresh) {
    const top = trees.find(({ name }) => name === keyRule.rule.tree)?.entry;
    if (top && (await matchesNothing(keyRule.rule, client, top)))
      warn(
        `note: ${ruleText(keyRule)} matches no file yet; check it with: smalti ls ${keyRule.rule.tree}`,
      );
  }
}
