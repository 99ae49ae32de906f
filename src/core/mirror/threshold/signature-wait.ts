import type { PublicKey, Steps } from "../../base/index.ts";
import type { MirrorState } from "../state.ts";
import type { Change, ChangeList } from "../tree/changes.ts";
import { type KeyRule, rulesFor, signingRules } from "./signing-rules.ts";

/** Whether the writers hold a key together. */
export function isJointKey({ jointKeys }: Pick<MirrorState, "jointKeys">, key: PublicKey): boolean {
  return [...jointKeys.values()].some(({ publicKey }) => publicKey === key);
}

/** The rules for files of a tree, by keys that the writers have. A split or a refounding can lose one. */
export function rulesInForce(
  state: Pick<MirrorState, "jointKeys" | "policy">,
  tree: string,
): readonly KeyRule[] {
  const rules = signingRules(state.policy).filter(({ rule }) => rule.tree === tree);
  return rules.filter(({ key }) => isJointKey(state, key));
}

/** Until when an update may wait for signatures; 0 if for as long as it takes, `undefined` if it needs none. */
export function* unsignedUntil(
  state: Pick<MirrorState, "jointKeys" | "policy" | "tsMs">,
  { tree, changes }: Pick<ChangeList, "tree" | "changes">,
): Steps<number | undefined> {
  const rules = yield* rulesFor(rulesInForce(state, tree), changes);
  if (rules.length === 0) return undefined;
  const patience = rules.flatMap(({ rule }) => rule.patienceS ?? []);
  return patience.length < rules.length ? 0 : state.tsMs + 1000 * Math.max(...patience);
}

/**
 * Whether the conflicts of a signed update are the writers' own: they expected a signature that they remove, and have
 * renewed it meanwhile. `signed` is their list, `asked` that of the publisher.
 */
export function* isOwnConflict(
  paths: readonly string[],
  { signed, asked }: { readonly signed: ChangeList; readonly asked: ChangeList },
): Steps<boolean> {
  const conflicts = new Set(paths);
  const atConflicts = ({ changes }: ChangeList): ReadonlyMap<string, Change> =>
    new Map(changes.filter(({ path }) => conflicts.has(path)).map((one) => [one.path, one]));
  const own = atConflicts(signed);
  yield signed.changes.length;
  const theirs = atConflicts(asked);
  yield asked.changes.length;
  return paths.every((path) => {
    const change = own.get(path);
    const isRemoval = change !== undefined && change.leaf === undefined;
    return isRemoval && change.expect !== (theirs.get(path)?.expect ?? "anything");
  });
}
