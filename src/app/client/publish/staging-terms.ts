import { hasRule, limits, type PublicKey } from "../../../core/base/index.ts";
import {
  divisibleSources,
  isCovered,
  isSignature,
  isTreeName,
  missingApprovals,
  quotaOf,
  signedFile,
  signingRules,
  stagingTreeName,
  type UpdateSource,
} from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { certifiedPolicy } from "./policy-version.ts";
import { fetchRuleContext } from "./rule-context.ts";

/** Whether an update can be staged in parts, and how. */
export type StagingTerms =
  | {
      readonly kind: "possible";
      /** Whether the writers sign a path. Such a change must be part of the switch. */
      readonly isSigned: (path: string) => boolean;
    }
  /** `reason` completes the sentence "It cannot be sent in parts, because …". */
  | { readonly kind: "impossible"; readonly reason: string };

/** Each part counts as an update. With fewer an hour, a stage could fail every time where one list succeeds. */
const quotaMin = 1000;

interface Intent {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly publisher: PublicKey;
  readonly tree: string;
  readonly source?: UpdateSource | undefined;
}

/** Finds out from the writers whether a publisher can stage an update of a tree. */
export async function fetchStagingTerms(intent: Intent): Promise<StagingTerms> {
  const { trust, writers, publisher, tree, source } = intent;
  const impossible = (reason: string): StagingTerms => ({ kind: "impossible", reason });
  if (!isTreeName(stagingTreeName(tree, "0000000")))
    return impossible(`the name of its tree is longer than ${limits.treeNameBytesMax - 9}`);
  if (source !== undefined && !divisibleSources.includes(source.kind))
    return impossible(`the writers check a source of the kind ${source.kind} as a whole`);
  const [at, policy] = await Promise.all([
    fetchRuleContext(trust, writers),
    certifiedPolicy(trust, writers),
  ]);
  if (!hasRule("staging", at))
    return impossible("the network's protocol version is below 3; see: smalti epoch upgrade");
  if (policy === undefined) return { kind: "possible", isSigned: () => false };
  if (missingApprovals(policy, { publisher, approvedBy: new Set([publisher]) }, at) > 0)
    return impossible("other publishers must approve it");
  const quota = quotaOf(policy, publisher);
  if (quota < quotaMin) return impossible(`its grant allows only ${quota} updates an hour`);
  const rules = signingRules(policy).filter(({ rule }) => rule.tree === tree);
  const isSigned = (path: string): boolean =>
    rules.some(
      ({ rule }) =>
        isCovered(rule, path) || (isSignature(path) && isCovered(rule, signedFile(path))),
    );
  return { kind: "possible", isSigned };
}
