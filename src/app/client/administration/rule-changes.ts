import { CodedError, hasRule, limits } from "../../../core/base/index.ts";
import type { CommitteeChange } from "../../../core/committee/index.ts";
import { formatClash, logRule, noRule, patternsDigest } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { fetchProtocol } from "../publish/index.ts";
import { checkRules, type TreeSurvey } from "./check-rules.ts";
import {
  buildSigningRule,
  hasSameTarget,
  patternText,
  ruleFilePattern,
  type SigningTerms,
} from "./key-rules.ts";
import type { Sources } from "./sources.ts";
import { fetchPolicyKeys, type PolicyKey } from "./threshold-keys.ts";

/** Returns the rules by which a key signs the files of some patterns, and perhaps the log. Throws USAGE. */
export function buildRules(
  name: string,
  patterns: readonly string[],
  options: SigningTerms & { readonly log?: true },
): readonly string[] {
  const rules = [
    ...patterns.map((pattern) => buildSigningRule(name, pattern, options)),
    ...(options.log === true ? [logRule] : []),
  ];
  if (rules.length === 0)
    throw new ConfigError(
      "USAGE",
      "pass a pattern of the files to sign, such as 'debian/dists/*/Release'",
    );
  return rules;
}

/** Returns the change that adds rules to a key. Throws USAGE if they conflict with others. */
export async function addRules(
  key: PolicyKey,
  rules: readonly string[],
  { sources, survey }: { readonly sources: Sources; readonly survey: TreeSurvey | undefined },
): Promise<CommitteeChange> {
  const { name } = key;
  const keys = await fetchPolicyKeys(sources);
  for (const other of keys) {
    const taken =
      other.name === name ? [] : other.patterns.filter((pattern) => hasSameTarget(pattern, rules));
    if (taken.length > 0)
      throw new ConfigError(
        "USAGE",
        `${other.name} already signs ${taken.map(patternText).join(", ")}, and a file gets one signature per format; remove that rule with: smalti key unsign ${other.name} ${taken.includes(logRule) ? "--log" : "PATTERN"}`,
      );
  }
  // New terms take the position of the old ones, because the first matching rule wins.
  const replaced = key.patterns
    .filter((pattern) => pattern !== noRule)
    .map((pattern) => rules.find((rule) => hasSameTarget(pattern, [rule])) ?? pattern);
  const changed = { ...key, patterns: [...new Set([...replaced, ...rules])] };
  if (changed.patterns.length > limits.grantsMax)
    throw new ConfigError(
      "USAGE",
      `a key can have at most ${limits.grantsMax} patterns; combine them with * and **, or create another key`,
    );
  const clash = formatClash(changed.patterns, key.patterns);
  if (clash !== undefined)
    throw new ConfigError(
      "USAGE",
      `cannot add this rule: ${name} would be ${clash}; use another key: smalti key create NAME`,
    );
  await checkRules(
    keys.map((other) => (other.name === name ? changed : other)),
    rules,
    survey,
  );
  return replaceRules(key, changed.patterns, sources);
}

/** Returns the change that removes rules from a key. Throws NOT_FOUND. */
export function removeRules(
  key: PolicyKey,
  { patterns, isLog }: { readonly patterns: readonly string[]; readonly isLog: boolean },
  sources: Sources,
): Promise<CommitteeChange> {
  const remaining = key.patterns.filter((pattern) => {
    const files = ruleFilePattern(pattern);
    return files === undefined ? !(pattern === logRule && isLog) : !patterns.includes(files);
  });
  const known = key.patterns.flatMap((pattern) => ruleFilePattern(pattern) ?? []);
  const unknown = patterns.filter((pattern) => !known.includes(pattern));
  if (unknown.length > 0 || remaining.length === key.patterns.length)
    throw new CodedError(
      "NOT_FOUND",
      `${key.name} does not sign ${unknown.join(", ") || "the log"}; see: smalti key ls`,
    );
  return replaceRules(key, remaining.length === 0 ? [noRule] : remaining, sources);
}

/** The change replaces all rules of the key, so it holds only while they are the ones that were read. */
async function replaceRules(
  { name, publicKey, patterns }: PolicyKey,
  trees: readonly string[],
  { trust, servers }: Sources,
): Promise<CommitteeChange> {
  const protocol = await fetchProtocol(trust, servers);
  const replaces = hasRule("conditionalGrants", { protocol })
    ? patternsDigest(patterns)
    : undefined;
  return { kind: "grant", publishers: [publicKey], needs: 1, name, trees, replaces };
}
