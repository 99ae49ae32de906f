import {
  assert,
  compareText,
  type Digest,
  fail,
  fromHex,
  hasRule,
  isRegisterName,
  limits,
  ok,
  type PublicKey,
  type Result,
  type RuleContext,
} from "../../base/index.ts";
import {
  encode,
  fields,
  list,
  natural,
  publicKey,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import { isSoundKey, sha256, taggedDigest } from "../../crypto/index.ts";
import { isSigningPattern, noRule, readRule } from "../threshold/signing-rules.ts";
import { isPlainTreeName, isSealedTreeName, parsePath, releasedTreeName } from "../tree/path.ts";
import type { PolicyRecord, UpdateRecord } from "./update.ts";

/** Who may write which trees. It is part of the replicated state. */
export interface Policy {
  /** Grows by one with each change. */
  readonly version: number;
  readonly administrators: readonly PublicKey[];
  /** In key order. */
  readonly publishers: readonly Publisher[];
}

interface Publisher {
  readonly key: PublicKey;
  readonly name: string;
  /**
   * Names of trees, or prefixes that end in `*`; `TREE/PATH` for that path and everything below it. With `import:`
   * before it, a pattern covers only content that writers saw at its source. With `ref:`, it covers names of registers.
   */
  readonly trees: readonly string[];
  /** Updates that are accepted in one hour of order time; `undefined` for `limits.updatesPerHour`. */
  readonly perHour?: number | undefined;
  /** Order time at which the rights end, milliseconds. */
  readonly untilMs?: number | undefined;
  /** Signatures that each update needs, the publisher's own among them. */
  readonly approval?: Approval | undefined;
}

/** Publishers who sign each other's updates: `needs` of the keys in `of`. */
interface Approval {
  readonly needs: number;
  readonly of: readonly PublicKey[];
}

/** Rights that administrators give to publishers. An empty list of trees revokes all rights. */
export interface Grant extends Omit<Publisher, "key" | "approval"> {
  /** Each of them may publish. If `needs` is above 1, that many of them must sign each update. */
  readonly publishers: readonly PublicKey[];
  readonly needs: number;
  /** If set, the {@link patternsDigest} that each of them must have now. */
  readonly replaces?: Digest | undefined;
}

/** Identifies the patterns of a publisher. */
export function patternsDigest(patterns: readonly string[]): Digest {
  return sha256(encode(patterns));
}

/**
 * Indexes the publishers by key, because a policy may have thousands. Bound: weak, so an index is collected with its
 * policy.
 */
const indexes = new WeakMap<readonly Publisher[], ReadonlyMap<PublicKey, Publisher>>();

function findPublisher({ publishers }: Policy, key: PublicKey): Publisher | undefined {
  const index =
    indexes.get(publishers) ?? new Map(publishers.map((publisher) => [publisher.key, publisher]));
  assert(index.size === publishers.length, "publishers have distinct keys");
  indexes.set(publishers, index);
  return index.get(key);
}

/** The publisher with a key, if its rights have not ended at an order time. */
function findActivePublisher(policy: Policy, key: PublicKey, tsMs: number): Publisher | undefined {
  const publisher = findPublisher(policy, key);
  return tsMs < (publisher?.untilMs ?? Number.POSITIVE_INFINITY) ? publisher : undefined;
}

/** Whether a key has rights at an order time. */
export function isActivePublisher(policy: Policy, key: PublicKey, tsMs: number): boolean {
  return findActivePublisher(policy, key, tsMs) !== undefined;
}

/** Number of updates of a publisher that are accepted in an hour. */
export function quotaOf(policy: Policy, key: PublicKey): number {
  return findPublisher(policy, key)?.perHour ?? limits.updatesPerHour;
}

/**
 * If a map of quota counts is full, drops the publishers that are no longer in the policy. Over time there can be more
 * publishers than a policy holds at once, and the map is stored in the state, whose decoder bounds its size.
 */
export function pruneQuotaUsage(counted: Map<PublicKey, number>, { publishers }: Policy): void {
  if (counted.size < limits.publishersMax) return;
  const known = new Set(publishers.map(({ key }) => key));
  for (const key of counted.keys()) if (!known.has(key)) counted.delete(key);
  assert(counted.size < limits.publishersMax, "every publisher of the policy fits");
}

const importOnly = "import:";
const registers = "ref:";

/** Splits a pattern, without `import:`, into tree and path. */
export function splitPattern(pattern: string): {
  readonly tree: string;
  readonly path: string | undefined;
} {
  const name = pattern.startsWith(importOnly) ? pattern.slice(importOnly.length) : pattern;
  const slash = name.indexOf("/");
  return slash < 0
    ? { tree: name, path: undefined }
    : { tree: name.slice(0, slash), path: name.slice(slash + 1) };
}

/**
 * Whether a pattern is valid: a tree's name, a prefix and `*`, or `TREE/PATH`; after `ref:`, a register's name or
 * prefix.
 */
export function isTreePattern(pattern: string): boolean {
  if (pattern.startsWith(registers)) {
    const name = pattern.slice(registers.length);
    return name === "*" || isRegisterName(name.replace(/\/?\*$/, ""));
  }
  const { tree, path } = splitPattern(pattern);
  if (path !== undefined) return isPlainTreeName(tree) && parsePath(path).ok;
  return tree === "*" || isPlainTreeName(tree.endsWith("*") ? tree.slice(0, -1) : tree);
}

/** Whether a pattern covers a name: it is that name, or a prefix of it and `*`. */
function covers(pattern: string, name: string): boolean {
  return pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : pattern === name;
}

/** Whether a pattern covers a tree. A pattern that covers a tree also covers its sealed and staging trees. */
export function treeCovers(pattern: string, tree: string): boolean {
  return covers(pattern, tree) || covers(pattern, releasedTreeName(tree));
}

/** Whether a key may write a register at an order time. */
export function mayRegister(
  policy: Policy,
  { publisher, name }: { readonly publisher: PublicKey; readonly name: string },
  tsMs: number,
): boolean {
  const patterns = findActivePublisher(policy, publisher, tsMs)?.trees ?? [];
  const isCovering = (pattern: string): boolean =>
    pattern.startsWith(registers) && covers(pattern.slice(registers.length), name);
  return isRegisterName(name) && patterns.some(isCovering);
}

/** The patterns of the trees and paths to which a key may write any content at an order time. */
export function writablePatterns(policy: Policy, key: PublicKey, tsMs: number): readonly string[] {
  return (findActivePublisher(policy, key, tsMs)?.trees ?? []).filter(
    (pattern) =>
      isTreePattern(pattern) && !pattern.startsWith(importOnly) && !pattern.startsWith(registers),
  );
}

type WriteRequest = Pick<UpdateRecord, "publisher" | "tree" | "source">;

/** Paths of a record's tree that its publisher may write, given the record's source; `undefined` is the whole tree. */
function permittedPaths(
  policy: Policy,
  { publisher, tree, source }: WriteRequest,
  tsMs: number,
): readonly (string | undefined)[] {
  const trees = findActivePublisher(policy, publisher, tsMs)?.trees ?? [];
  // A threshold key publishes the signatures for any tree that one of its rules names.
  if (trees.some((pattern) => readRule(pattern)?.tree === tree)) return [undefined];
  return (
    trees
      .filter((pattern) => source !== undefined || !pattern.startsWith(importOnly))
      .map(splitPattern)
      .filter((parts) => treeCovers(parts.tree, tree))
      // Only a publisher that may write the whole tree may seal content for it.
      .filter(({ path }) => path === undefined || !isSealedTreeName(tree))
      .map(({ path }) => path)
  );
}

/** Whether the publisher of a record may write its tree, or a part of it, at an order time. */
export function mayWrite(policy: Policy, record: WriteRequest, tsMs: number): boolean {
  return permittedPaths(policy, record, tsMs).length > 0;
}

/** What a grant demands of an update of a tree: the paths to which it is limited, and the approvals. */
export function grantValue(policy: Policy, record: WriteRequest, tsMs: number): Value {
  const granted = permittedPaths(policy, record, tsMs);
  const paths = granted.filter((path) => path !== undefined).sort(compareText);
  const approval = findPublisher(policy, record.publisher)?.approval;
  return [
    granted.includes(undefined) ? null : paths,
    approval === undefined ? null : [approval.needs, approval.of.toSorted(compareText)],
  ];
}

/** The first of `paths` that the publisher of a record may not write; `undefined` if it may write all. */
export function forbiddenPath(
  policy: Policy,
  record: WriteRequest,
  { tsMs, paths }: { readonly tsMs: number; readonly paths: Iterable<string> },
): string | undefined {
  const grantedPaths = permittedPaths(policy, record, tsMs);
  assert(grantedPaths.length > 0, "the publisher may write a part of the tree");
  if (grantedPaths.includes(undefined)) return undefined;
  const allowed = new Set(grantedPaths);
  const longest = Math.max(0, ...grantedPaths.map((granted) => granted?.length ?? 0));
  for (const path of paths) if (!isBelow(path, allowed, longest)) return path;
  return undefined;
}

/**
 * Whether `grantedPaths` has a path or one of its parent directories. `longest` is the length of the longest granted
 * path.
 */
function isBelow(
  path: string,
  grantedPaths: ReadonlySet<string | undefined>,
  longest: number,
): boolean {
  for (let end = path.indexOf("/"); end >= 0 && end <= longest; end = path.indexOf("/", end + 1))
    if (grantedPaths.has(path.slice(0, end))) return true;
  return grantedPaths.has(path);
}

/**
 * Number of signatures that an update still needs. Signatures of publishers whose rights were revoked or have ended do
 * not count.
 */
export function missingApprovals(
  policy: Policy,
  {
    publisher,
    approvedBy,
  }: { readonly publisher: PublicKey; readonly approvedBy: ReadonlySet<PublicKey> },
  at: RuleContext,
): number {
  const approval = findPublisher(policy, publisher)?.approval;
  if (approval === undefined) return 0;
  assert(approval.of.includes(publisher), "a publisher signs its own updates");
  const counts = (approver: PublicKey): boolean =>
    approvedBy.has(approver) && mayApprove(policy, { publisher, approver }, at);
  return Math.max(0, approval.needs - approval.of.filter(counts).length);
}

/** Whether the signature of `approver` counts as an approval of an update of `publisher`. */
export function mayApprove(
  policy: Policy,
  { publisher, approver }: { readonly publisher: PublicKey; readonly approver: PublicKey },
  at: RuleContext,
): boolean {
  const grant = findPublisher(policy, publisher);
  if (grant?.approval?.of.includes(approver) !== true) return false;
  const own = findActivePublisher(policy, approver, at.tsMs)?.trees;
  if (own === undefined || !hasRule("approverRights", at)) return own !== undefined;
  // The publisher's grant still names a key whose own grant was replaced since.
  return grant.trees.every((wanted) =>
    own.some((granted) => granted === wanted || patternIncludes(granted, wanted)),
  );
}

/** Whether the pattern `granted` covers every path that `wanted` covers, with any content. */
export function patternIncludes(granted: string, wanted: string): boolean {
  const isPlain = (pattern: string): boolean =>
    !pattern.startsWith(importOnly) && !pattern.startsWith(registers);
  if (!isTreePattern(wanted) || !isPlain(wanted) || !isPlain(granted)) return false;
  if (granted.includes("/")) return wanted === granted || wanted.startsWith(`${granted}/`);
  return treeCovers(granted, splitPattern(wanted).tree);
}

/**
 * Adds an approval that {@link mayApprove} allows. Grants can change while an update waits. So if the existing
 * approvals have reached the state's limit, those that no longer count are dropped.
 */
export function withApproval(
  policy: Policy,
  update: { readonly publisher: PublicKey; readonly approvedBy: ReadonlySet<PublicKey> },
  { approver, at }: { readonly approver: PublicKey; readonly at: RuleContext },
): ReadonlySet<PublicKey> {
  const { publisher, approvedBy } = update;
  const isFull = approvedBy.size > limits.approversMax;
  const retained = [...approvedBy].filter(
    (key) => key === publisher || !isFull || mayApprove(policy, { publisher, approver: key }, at),
  );
  assert(
    retained.length <= limits.approversMax,
    "a slot is free for an approver that has not signed",
  );
  assert(retained[0] === publisher, "an update's publisher stays its first signer");
  return new Set([...retained, approver]);
}

/**
 * Applies a record with a verified signature, in networks where one administrator alone may grant. Error codes:
 * NOT_ADMINISTRATOR, STALE_POLICY, BAD_GRANT.
 */
export function changePolicy(
  policy: Policy,
  record: PolicyRecord,
  rules?: GrantRules,
): Result<Policy> {
  if (!policy.administrators.includes(record.administrator)) {
    return fail("NOT_ADMINISTRATOR", "the key is not an administrator's");
  }
  if (record.version !== policy.version) {
    return fail(
      "STALE_POLICY",
      `the change is for version ${record.version} of the policy, which is at ${policy.version}`,
    );
  }
  const { publisher, name, trees, perHour } = record;
  return withGrant(policy, { publishers: [publisher], needs: 1, name, trees, perHour }, rules);
}

assert(limits.grantsMax <= limits.grantsTotalMax, "the longest grant fits into a policy");
assert(
  limits.approversMax ** 2 <= limits.approversTotalMax,
  "the largest group of approvers fits into a policy",
);

/** Adds a threshold key as a publisher. It signs nothing until administrators give it a rule. */
export function withThresholdKey(
  policy: Policy,
  { name, key }: Pick<Publisher, "name" | "key">,
): Policy {
  const others = policy.publishers.filter((publisher) => publisher.key !== key);
  const publishers = [...others, { key, name, trees: [noRule] }];
  publishers.sort((a, b) => compareText(a.key, b.key));
  return { ...policy, version: policy.version + 1, publishers };
}

/** What a grant is checked against, besides the policy. */
export interface GrantRules {
  /** Such a key gets signing rules, and no other permissions. */
  readonly isThresholdKey?: (key: PublicKey) => boolean;
  /** Returns a further reason to refuse a well-formed grant, or `undefined`. */
  readonly faultOf?: (grant: Grant) => string | undefined;
  /** Whether a revocation ignores the total of grants, which new threshold keys can exceed. */
  readonly alwaysRevokes?: boolean;
}

/** Replaces the permissions of the publishers that a grant names. Error codes: BAD_GRANT. */
export function withGrant(
  policy: Policy,
  grant: Grant,
  { isThresholdKey = () => false, faultOf, alwaysRevokes = false }: GrantRules = {},
): Result<Policy> {
  const { publishers: keys, needs, name, trees, perHour, untilMs } = grant;
  const [key] = keys;
  const isRule = keys.length === 1 && key !== undefined && isThresholdKey(key);
  const fault = grantFault(grant, isRule) ?? faultOf?.(grant);
  if (fault !== undefined) return fail("BAD_GRANT", fault);
  const isChanged = (one: PublicKey): boolean =>
    patternsDigest(findPublisher(policy, one)?.trees ?? []) !== grant.replaces;
  if (grant.replaces !== undefined && keys.some(isChanged))
    return fail("BAD_GRANT", "its rules have changed since they were read; run the command again");
  const others = policy.publishers.filter(({ key }) => !keys.includes(key));
  const approval = needs > 1 ? { needs, of: keys } : undefined;
  const grantees =
    trees.length === 0 ? [] : keys.map((key) => ({ key, name, trees, perHour, untilMs, approval }));
  const publishers = [...others, ...grantees];
  const excess = alwaysRevokes && trees.length === 0 ? undefined : sizeFault(publishers);
  if (excess !== undefined) return fail("BAD_GRANT", excess);
  publishers.sort((a, b) => compareText(a.key, b.key));
  const areDistinct = publishers.every(
    (publisher, i) => i === 0 || publishers[i - 1]?.key !== publisher.key,
  );
  assert(areDistinct, "a grant replaces the rights that its publishers had");
  return ok({ ...policy, version: policy.version + 1, publishers });
}

function sizeFault(publishers: readonly Publisher[]): string | undefined {
  const total = (count: (publisher: Publisher) => number): number =>
    publishers.reduce((sum, publisher) => sum + count(publisher), 0);
  if (publishers.length > limits.publishersMax) return "too many publishers";
  if (total(({ trees }) => trees.length) > limits.grantsTotalMax) return "too many grants";
  return total(({ approval }) => approval?.of.length ?? 0) > limits.approversTotalMax
    ? "too many publishers who publish together"
    : undefined;
}

function grantFault({ publishers, needs, trees }: Grant, isRule: boolean): string | undefined {
  if (isRule && !trees.every(isSigningPattern))
    return "a threshold key gets signing rules, not trees; run: smalti key sign NAME PATTERN";
  if (!isRule && !trees.every(isTreePattern))
    return "a grant names a tree, a prefix and *, or a tree and a path in it";
  if (!publishers.every(isSoundKey))
    return "a publisher's key is of small order and proves nothing";
  if (needs > 1 && trees.some((pattern) => pattern.startsWith(registers)))
    return "a register is written by one key alone: grant ref: without --needs";
  const isPossible = needs >= 1 && needs <= publishers.length;
  return isPossible && new Set(publishers).size === publishers.length
    ? undefined
    : `${needs} of ${publishers.length} publishers can never sign together`;
}

export function policyValue(policy: Policy): Value {
  return [
    policy.version,
    policy.administrators.map(fromHex),
    policy.publishers.map(publisherValue),
  ];
}

/** Omits absent fields at the end, so that policies without the newer fields keep their encoding. */
function publisherValue({ key, name, trees, perHour, untilMs, approval }: Publisher): Value {
  assert(
    approval === undefined || approval.needs <= approval.of.length,
    "enough publishers can sign together",
  );
  const approved = approval && [approval.needs, approval.of.map(fromHex)];
  const more: Value[] = [perHour ?? null, untilMs ?? null, approved ?? null];
  while (more.at(-1) === null) more.pop();
  return [fromHex(key), name, trees, ...more];
}

const approvalShape: Shape<Approval> = (value, what) => {
  const [needs, approvers] = fields(2)(value, what);
  return {
    needs: natural(limits.approversMax)(needs, `${what}.needs`),
    of: list(publicKey, limits.approversMax)(approvers, `${what}.of`),
  };
};

const publisherShape: Shape<Publisher> = (value, what) => {
  const [key, name, trees, perHour = null, untilMs = null, approval = null] = fields(3, 3)(
    value,
    what,
  );
  return {
    key: publicKey(key, `${what}.key`),
    name: text(limits.treeNameBytesMax)(name, `${what}.name`),
    trees: list(text(limits.grantBytesMax), limits.grantsMax)(trees, `${what}.trees`),
    ...(perHour === null ? {} : { perHour: natural()(perHour, `${what}.perHour`) }),
    ...(untilMs === null ? {} : { untilMs: natural()(untilMs, `${what}.untilMs`) }),
    ...(approval === null ? {} : { approval: approvalShape(approval, `${what}.approval`) }),
  };
};

export const policyStateShape: Shape<Policy> = (value, what) => {
  const [version, administrators, publishers] = fields(3)(value, what);
  return {
    version: natural()(version, `${what}.version`),
    administrators: list(publicKey, limits.grantsMax)(administrators, `${what}.administrators`),
    publishers: list(publisherShape, limits.publishersMax)(publishers, `${what}.publishers`),
  };
};

/** Digest of a policy, as a state names it. */
export function policyDigest(policy: Policy): Digest {
  return taggedDigest("policy", encode(policyValue(policy)));
}

/** Says that a key's grant has expired, and how to renew it; `undefined` if that is not why it may not write. */
export function expiryText(policy: Policy, key: PublicKey, tsMs: number): string | undefined {
  const { untilMs = Infinity } = policy.publishers.find((one) => one.key === key) ?? {};
  if (untilMs > tsMs) return undefined;
  return `the grant of this key expired at ${new Date(untilMs).toISOString()}; to renew it, an administrator runs: smalti publisher grant ${key} TREE --until 90d`;
}
