import type { PublicKey, Steps } from "../../base/index.ts";
import type { MirrorState, SignatureWait } from "../state.ts";
import type { Change, ChangeList } from "../tree/changes.ts";
import { type KeyRule, rulesForChanges, signingRules } from "./signing-rules.ts";

/** Whether a public key is one of the network's threshold keys. */
export function isThresholdKey(
  { thresholdKeys }: Pick<MirrorState, "thresholdKeys">,
  key: PublicKey,
): boolean {
  return [...thresholdKeys.values()].some(({ publicKey }) => publicKey === key);
}

/** The signing rules of a tree whose keys still exist. A split or a refounding can lose a key. */
export function rulesInForce(
  state: Pick<MirrorState, "thresholdKeys" | "policy">,
  tree: string,
): readonly KeyRule[] {
  const rules = signingRules(state.policy).filter(({ rule }) => rule.tree === tree);
  return rules.filter(({ key }) => isThresholdKey(state, key));
}

/** Whether a wait for signatures still holds its update back at an order time. */
export function isWaitingAt(wait: SignatureWait | undefined, tsMs: number): boolean {
  return wait?.kind === "indefinite" || (wait?.kind === "deadline" && wait.untilMs > tsMs);
}

/** Returns the wait that the signing rules impose on a change list; `undefined` if it needs no signatures. */
export function* requiredWait(
  state: Pick<MirrorState, "thresholdKeys" | "policy" | "tsMs">,
  { tree, changes }: Pick<ChangeList, "tree" | "changes">,
): Steps<SignatureWait | undefined> {
  const rules = yield* rulesForChanges(rulesInForce(state, tree), changes);
  if (rules.length === 0) return undefined;
  const timeoutsS = rules.flatMap(({ rule }) => rule.timeoutS ?? []);
  if (timeoutsS.length < rules.length) return { kind: "indefinite" };
  return { kind: "deadline", untilMs: state.tsMs + 1000 * Math.max(...timeoutsS) };
}

/**
 * Whether only the writers' own changes cause the conflicts of a signature update: it removes a signature file that
 * they have since renewed. `signed` is the writers' change list, and `requested` is the publisher's.
 */
export function* isOwnConflict(
  paths: readonly string[],
  { signed, requested }: { readonly signed: ChangeList; readonly requested: ChangeList },
): Steps<boolean> {
  const conflicts = new Set(paths);
  const atConflicts = ({ changes }: ChangeList): ReadonlyMap<string, Change> =>
    new Map(
      changes.filter(({ path }) => conflicts.has(path)).map((change) => [change.path, change]),
    );
  const own = atConflicts(signed);
  yield signed.changes.length;
  const theirs = atConflicts(requested);
  yield requested.changes.length;
  return paths.every((path) => {
    const change = own.get(path);
    const isRemoval = change !== undefined && change.leaf === undefined;
    return isRemoval && change.expect !== (theirs.get(path)?.expect ?? "anything");
  });
}
