import {
  judge,
  mayBeFramed,
  rulesBeforeV5,
  type SplitPoint,
  splitIdentity,
} from "../accountability/index.ts";
import {
  Author,
  assert,
  type Digest,
  equalBytes,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  require,
  type Shape,
  text,
} from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import { type Signer, sha256, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import { divide, readStatement, type Statement } from "../opinion/index.ts";
import { verifyLastCheckpoint } from "../proof/index.ts";

/** The last state that both new groups share: the newest checkpoint that the old group certified, or its first one. */
export interface SplitParent {
  readonly group: Digest;
  readonly epoch: number;
  /** Number of leaves and root of the log. */
  readonly size: number;
  readonly root: Uint8Array;
  readonly note: string;
  readonly height: number;
  /** The commit at which the checkpoint was due. Both groups continue the order after it. */
  readonly commit: { readonly index: number; readonly digest: Digest };
  /** Order time at that commit, milliseconds. */
  readonly tsMs: number;
}

/** A proposed split to which members agree: the two groups, the checkpoint at which they begin, and the reasons. */
export interface SplitPlan {
  readonly id: Digest;
  readonly parent: SplitParent;
  readonly sides: readonly [readonly Author[], readonly Author[]];
  /** Signed opinions that make up the conflict graph. */
  readonly statements: readonly Uint8Array[];
  /** Proofs against the writers that are in neither group. */
  readonly evidence: readonly Uint8Array[];
  readonly wire: Uint8Array;
}

/** Encodes a plan and adds its identity. */
export function encodePlan(plan: Omit<SplitPlan, "id" | "wire">): SplitPlan {
  const { parent, sides, statements, evidence } = plan;
  const wire = encode([
    1,
    [
      fromHex(parent.group),
      parent.epoch,
      parent.size,
      parent.root,
      parent.note,
      parent.height,
      [parent.commit.index, fromHex(parent.commit.digest)],
      parent.tsMs,
    ],
    sides,
    statements,
    evidence,
  ]);
  return { ...plan, id: planId(wire), wire };
}

/** Identity of a plan with these bytes, valid or not. */
export function planId(wire: Uint8Array): Digest {
  return sha256(wire);
}

/** Greatest length of one signed opinion, in bytes. */
const opinionBytes = 160;
assert(
  (limits.committeeWritersMax ** 2 / 2) * opinionBytes < limits.splitPlanBytesMax,
  "the opinions of two halves that consider each other dead fit a plan",
);

const authorShape: Shape<Author> = (value, what) =>
  Author(natural(limits.committeeWritersMax - 1)(value, what));

/** Longest checkpoint note in a plan, in characters. A cosignature takes at most 256. */
const noteMax = 32_768;
assert(
  limits.committeeWritersMax * 256 < noteMax,
  "the cosignatures of the largest committee fit a plan",
);

const parentShape: Shape<SplitParent> = (value, what) => {
  const [group, epoch, size, root, note, height, commit, tsMs] = fields(8)(value, what);
  const [index, hash] = fields(2)(commit, `${what}.commit`);
  return {
    group: digest(group, `${what}.group`),
    epoch: natural(2 ** 32 - 1)(epoch, `${what}.epoch`),
    size: natural()(size, `${what}.size`),
    root: exactBytes(32)(root, `${what}.root`),
    note: text(noteMax)(note, `${what}.note`),
    height: natural()(height, `${what}.height`),
    commit: { index: natural()(index, `${what}.index`), digest: digest(hash, `${what}.digest`) },
    tsMs: natural(2 ** 48 - 1)(tsMs, `${what}.tsMs`),
  };
};

const planShape: Shape<Omit<SplitPlan, "id" | "wire">> = (value, what) => {
  const [version, parent, sides, statements, evidence] = fields(5)(value, what);
  require(version === 1, `${what} is of version 1`);
  const [first, second] = fields(2)(sides, `${what}.sides`);
  const side = list(authorShape, limits.committeeWritersMax);
  const wires = list(bytes(limits.evidenceBytesMax), limits.committeeWritersMax ** 2);
  return {
    parent: parentShape(parent, `${what}.parent`),
    sides: [side(first, `${what}.sides[0]`), side(second, `${what}.sides[1]`)],
    statements: wires(statements, `${what}.statements`),
    evidence: wires(evidence, `${what}.evidence`),
  };
};

/**
 * Reads and verifies a plan from any source against the network that would split. Error codes: TOO_LONG, MALFORMED_*,
 * WRONG_GROUP, NO_QUORUM and other faults of the checkpoint, WRONG_SIDES if the opinions do not justify these groups.
 */
export function readPlan(wire: Uint8Array, trust: PlanTrust): Result<SplitPlan> {
  if (wire.length > limits.splitPlanBytesMax) return fail("TOO_LONG", "the plan is too long");
  const decoded = read(wire, planShape, "plan");
  if (!decoded.ok) return decoded;
  const plan: SplitPlan = { ...decoded.value, id: planId(wire), wire };
  const { network, verifier } = trust;
  const { parent } = plan;
  const n = network.writers.length;
  // Checked before anything is verified, because each item costs at least one signature check.
  if (plan.statements.length > n * (n - 1) || plan.evidence.length > n)
    return fail("TOO_LONG", "the plan has more opinions or proofs than the writers can have made");
  if (parent.group !== network.group || parent.epoch !== network.epoch)
    return fail("WRONG_GROUP", "the plan is for another network");
  const certified = verifyLastCheckpoint({ network, verifier }, parent.note);
  if (!certified.ok) return certified;
  const { size, root } = certified.value.checkpoint;
  if (size !== parent.size || !equalBytes(root, parent.root))
    return fail("WRONG_SIDES", "the checkpoint is not the one that the plan names");
  const fault = sidesFault(plan, trust);
  assert(
    fault !== undefined || plan.sides.every(({ length }) => length > 0),
    "a split makes two groups",
  );
  return fault === undefined ? ok(plan) : fail("WRONG_SIDES", fault);
}

/** Why the opinions do not justify the two groups. */
function sidesFault(plan: SplitPlan, trust: PlanTrust): string | undefined {
  const convicted = convictedWriters(plan, trust);
  if (typeof convicted === "string") return convicted;
  const dead = deadStatements(plan, trust);
  if (typeof dead === "string") return dead;
  const { quorum, writers } = trust.network;
  const members = writers.map(({ index }) => index).filter((index) => !convicted.has(index));
  assert(members.length + convicted.size === writers.length, "evidence convicts writers only");
  const listed = plan.sides.flat();
  const isPartition =
    listed.length === members.length && members.every((member) => listed.includes(member));
  if (!isPartition)
    return "the two groups do not contain every writer that is not convicted exactly once";
  const hostile = conflictRelation(dead);
  const division = divide({ members, hostile, reaches: () => true, quorum: writers.length + 1 });
  if (division.kind === "refused") return division.detail;
  const clash = plan.sides.some((side) => side.some((a) => side.some((b) => hostile(a, b))));
  if (clash) return "one member of a group considers another one dead";
  const largest = Math.max(...plan.sides.map(({ length }) => length));
  return largest >= quorum ? `a group of ${largest} has the quorum already` : undefined;
}

interface PlanTrust {
  readonly network: Network;
  readonly verifier: Verifier;
  /**
   * Whether the caller already follows a group of this split. Its documents must stay valid, also if they leave out a
   * writer because of a false blame.
   */
  readonly isFollowed?: boolean;
}

/** The writers that the plan's evidence convicts, or why a proof is invalid. */
function convictedWriters(plan: SplitPlan, trust: PlanTrust): ReadonlySet<Author> | string {
  const context = { network: trust.network, verifier: trust.verifier, ordered: rulesBeforeV5 };
  const convicted = new Set<Author>();
  for (const wire of plan.evidence) {
    const verdict = judge(wire, context);
    if (!verdict.ok || verdict.value.author === undefined) return "a proof convicts no writer";
    if (trust.isFollowed !== true && mayBeFramed(wire, context))
      return "a writer is left out that may have been framed";
    convicted.add(verdict.value.author);
  }
  return convicted;
}

/** The statements that declare a writer dead, or why a statement is invalid. */
function deadStatements(plan: SplitPlan, trust: PlanTrust): readonly Statement[] | string {
  const dead: Statement[] = [];
  for (const wire of plan.statements) {
    const read = readStatement(wire, trust.network, trust.verifier);
    if (!read.ok) return read.error.detail;
    if (read.value.statement.opinion === "dead") dead.push(read.value.statement);
  }
  return dead;
}

/** Returns the conflict relation: at least one of the two writers considers the other dead. */
export function conflictRelation(dead: readonly Statement[]): (a: Author, b: Author) => boolean {
  const edges = new Set(dead.map(({ by, about }) => `${by}/${about}`));
  return (a, b) => edges.has(`${a}/${b}`) || edges.has(`${b}/${a}`);
}

// ── joining ──

/** 0 or 1: which of a plan's two groups. */
export type SideIndex = 0 | 1;

/** The side of a plan to which a writer belongs, if any. */
export function sideOf(plan: SplitPlan, author: Author): SideIndex | undefined {
  assert(
    !(plan.sides[0].includes(author) && plan.sides[1].includes(author)),
    "a writer is on one side",
  );
  if (plan.sides[0].includes(author)) return 0;
  return plan.sides[1].includes(author) ? 1 : undefined;
}

/** Identifies one side of a plan in its members' signatures. */
export function splitBody(plan: Pick<SplitPlan, "id">, side: SideIndex): Digest {
  return sha256(encode([fromHex(plan.id), side]));
}

function splitPoint({ parent }: Pick<SplitPlan, "parent">): SplitPoint {
  return { group: parent.group, size: parent.size };
}

function joinBytes(plan: SplitPlan, side: SideIndex): Uint8Array {
  return signingBytes("split", splitIdentity(splitPoint(plan), splitBody(plan, side)));
}

/** Signs with a member's node key that it joins a side. */
export function signJoin(
  plan: SplitPlan,
  side: SideIndex,
  signer: Pick<Signer, "sign">,
): Uint8Array {
  return signer.sign(joinBytes(plan, side));
}

/** Whether a member signed that it joins its side of the plan. */
export function isJoinSigned(
  plan: SplitPlan,
  join: { readonly author: Author; readonly signature: Uint8Array },
  trust: { readonly network: Network; readonly verifier: Verifier },
): boolean {
  const key = trust.network.writers[join.author]?.nodeKey;
  const side = sideOf(plan, join.author);
  if (key === undefined || side === undefined) return false;
  return trust.verifier.verify(key, joinBytes(plan, side), join.signature);
}

/** One side of a plan that all its members signed: a new group. */
export interface SplitGroup {
  /** Identity of the new group. */
  readonly group: Digest;
  readonly plan: SplitPlan;
  readonly side: SideIndex;
  readonly members: readonly Author[];
  readonly wire: Uint8Array;
}

/** Identity of the group that one side of a plan founds. */
export function groupIdentity(plan: SplitPlan, side: SideIndex): Digest {
  const identity = splitIdentity(splitPoint(plan), splitBody(plan, side));
  return taggedDigest("split-group", fromHex(identity));
}

/** Encodes the founding document of a group: its plan and every member's signature. */
export function encodeGroup(
  plan: SplitPlan,
  side: SideIndex,
  signatures: ReadonlyMap<Author, Uint8Array>,
): Uint8Array {
  const members = plan.sides[side];
  assert(members.length > 0, "a group has members");
  return encode([1, plan.wire, side, members.map((member) => signatures.get(member) ?? null)]);
}

const groupShape = (
  value: Parameters<Shape<unknown>>[0],
  what: string,
): { plan: Uint8Array; side: SideIndex; signatures: readonly Uint8Array[] } => {
  const [version, plan, side, signatures] = fields(4)(value, what);
  require(version === 1, `${what} is of version 1`);
  return {
    plan: bytes(limits.splitPlanBytesMax)(plan, `${what}.plan`),
    side: natural(1)(side, `${what}.side`) as SideIndex,
    signatures: list(exactBytes(64), limits.committeeWritersMax)(signatures, `${what}.signatures`),
  };
};

/** Reads and verifies the founding document of a group. Error codes: those of {@link readPlan}, and NOT_JOINED. */
export function readGroup(wire: Uint8Array, trust: PlanTrust): Result<SplitGroup> {
  const decoded = read(wire, groupShape, "group");
  if (!decoded.ok) return decoded;
  const { side, signatures } = decoded.value;
  const verified = readPlan(decoded.value.plan, trust);
  if (!verified.ok) return verified;
  const plan = verified.value;
  const members = plan.sides[side];
  const isFullySigned =
    members.length > 0 &&
    members.length === signatures.length &&
    members.every((author, i) =>
      isJoinSigned(plan, { author, signature: signatures[i] ?? new Uint8Array(0) }, trust),
    );
  if (!isFullySigned) return fail("NOT_JOINED", "not all members of the group have signed it");
  const group = groupIdentity(plan, side);
  assert(group !== trust.network.group, "a split founds another group");
  return ok({ group, plan, side, members, wire });
}
