import type { Evidence } from "../accountability/index.ts";
import {
  Allowance,
  type Author,
  assert,
  type Digest,
  defined,
  equalBytes,
  fail,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import { bytes, encode, exactBytes, fields, optional, read, require } from "../codec/index.ts";
import type { Network } from "../committee/index.ts";
import { rootOf, type Signer, type Verifier } from "../crypto/index.ts";
import type { MirrorState } from "../mirror/index.ts";
import {
  encodeGroup,
  isJoinSigned,
  planId,
  readPlan,
  type SideIndex,
  type SplitParent,
  type SplitPlan,
  sideOf,
  signJoin,
  splitBody,
} from "../split/index.ts";
import type { HostMessage } from "./messages.ts";

/** The split in which this host joined a new group: one only, for ever. Durable before its signature leaves. */
export interface JoinRecord {
  /** The group that splits. */
  readonly group: Digest;
  /** Log size at which the new groups begin. */
  readonly size: number;
  readonly plan: Digest;
  /** The plan itself, so that a restart before the group is founded loses nothing. */
  readonly wire?: Uint8Array | undefined;
}

/** A certified checkpoint, and the state there. */
export type CertifiedPoint = Pick<SplitParent, "size" | "root" | "height" | "commit" | "tsMs">;

/** Returns the checkpoint at which a state stands. */
export function certifiedPointOf(state: MirrorState): CertifiedPoint {
  const { log, height, commit, tsMs } = state;
  return { size: log.size, root: rootOf(log), height, commit, tsMs };
}

/**
 * Whether two points are the same state. Cosignatures cover no more than size and root, so every member compares the
 * rest before it signs a plan.
 */
function isSamePoint(a: CertifiedPoint, b: CertifiedPoint): boolean {
  return (
    equalBytes(a.root, b.root) &&
    a.height === b.height &&
    a.commit.index === b.commit.index &&
    a.commit.digest === b.commit.digest &&
    a.tsMs === b.tsMs
  );
}

export type SplitEffect =
  | { readonly type: "say"; readonly message: HostMessage }
  | { readonly type: "tell"; readonly peer: Author; readonly message: HostMessage }
  | { readonly type: "guard-split"; readonly record: JoinRecord }
  /** All members of a side have signed, which founds its group. */
  | { readonly type: "split"; readonly wire: Uint8Array; readonly isMine: boolean }
  | { readonly type: "saw"; readonly evidence: Evidence }
  /** A certified checkpoint from a plan. It may be news to this host. */
  | { readonly type: "checkpoint"; readonly note: string };

/** A plan to split, as operators see it. */
export interface PlanView {
  readonly plan: SplitPlan;
  /** Members whose operators consented. */
  readonly joining: readonly Author[];
  readonly signed: readonly Author[];
  /** Sides whose group is founded. */
  readonly founded: readonly SideIndex[];
}

/** A plan that this host has verified. */
interface Known {
  readonly plan: SplitPlan;
  readonly joining: Set<Author>;
  readonly signatures: Map<Author, Uint8Array>;
  readonly founded: Set<SideIndex>;
  /** The peer that brought it first; `undefined` for this host's operator. */
  readonly from: Author | undefined;
}

/** Plans remembered from each peer, and from the operator, so that nobody can crowd out the plans of others. */
const plansMax = 4;
/** How often a peer may have an unknown plan verified, which takes many signature checks. */
const verified = { everyMs: 1000, atOnce: plansMax };

/**
 * Agrees on a split with the other writers (`dag.md` §15). Operators consent first, which binds nobody. Once all
 * members of a side have consented, each of them signs, once and for ever. All signatures together found the group.
 */
export class Splitting {
  readonly #network: Network;
  readonly #self: Author;
  readonly #signer: Pick<Signer, "sign">;
  readonly #verifier: Verifier;
  /**
   * Bound: `plansMax` (4) per peer and for the operator, each up to `splitPlanBytesMax`; the oldest without consent
   * makes room.
   */
  readonly #plans = new Map<Digest, Known>();
  readonly #verified = new Allowance<Author>(verified);
  #joined: JoinRecord | undefined;
  /** Bound: one call: the caller takes them. */
  #effects: SplitEffect[] = [];

  constructor(options: {
    readonly network: Network;
    readonly author: Author;
    readonly hostSigner: Pick<Signer, "sign">;
    readonly verifier: Verifier;
    readonly joined: JoinRecord | undefined;
  }) {
    this.#network = options.network;
    this.#self = options.author;
    this.#signer = options.hostSigner;
    this.#verifier = options.verifier;
    this.#joined = options.joined?.group === options.network.group ? options.joined : undefined;
    if (this.#joined?.wire !== undefined) this.#resume(this.#joined.wire);
  }

  /** Restores the signature that this host made before a restart. */
  #resume(wire: Uint8Array): void {
    const plan = this.learn(wire);
    const known = plan.ok ? this.#plans.get(plan.value.id) : undefined;
    const side = plan.ok ? sideOf(plan.value, this.#self) : undefined;
    if (known === undefined || side === undefined) return;
    // The file has no checksum. A plan that the disk has altered would be a second one with this host's signature.
    if (known.plan.id !== this.#joined?.plan) return;
    known.joining.add(this.#self);
    known.signatures.set(this.#self, signJoin(known.plan, side, this.#signer));
  }

  /** Whether this host has joined a new group. If so, it signs nothing of this one any more. */
  get hasLeft(): boolean {
    return this.#joined !== undefined;
  }

  get plans(): readonly PlanView[] {
    return [...this.#plans.values()].map(({ plan, joining, signatures, founded }) => ({
      plan,
      joining: [...joining].sort((a, b) => a - b),
      signed: [...signatures.keys()].sort((a, b) => a - b),
      founded: [...founded],
    }));
  }

  /**
   * Verifies and remembers a plan from the operator or a peer. A known plan costs no more than a hash. Faults: those of
   * {@link readPlan}; TOO_MANY_PLANS if the peer just had another plan verified, or has no room for one more.
   */
  learn(
    wire: Uint8Array,
    from?: { readonly peer: Author; readonly atMs: number },
  ): Result<SplitPlan> {
    const repeated = this.#plans.get(planId(wire));
    if (repeated !== undefined) return ok(repeated.plan);
    if (from !== undefined && !this.#verified.take(from.peer, from.atMs))
      return fail("TOO_MANY_PLANS", "another plan from this peer was verified a moment ago");
    const read = readPlan(wire, { network: this.#network, verifier: this.#verifier });
    if (!read.ok) return read;
    const plan = read.value;
    if (!this.#makeRoom(from?.peer))
      return fail("TOO_MANY_PLANS", `${plansMax} plans from this source are open already`);
    this.#plans.set(plan.id, {
      plan,
      joining: new Set(),
      signatures: new Map(),
      founded: new Set(),
      from: from?.peer,
    });
    this.#effects.push({ type: "checkpoint", note: plan.parent.note });
    const most = plansMax * (this.#network.writers.length + 1);
    assert(this.#plans.size <= most, "each source has its share of plans");
    return ok(plan);
  }

  /**
   * Returns whether a source has room for another plan, after dropping its oldest one without consent if need be. Plans
   * with a consent stay: a peer passes on those of others too.
   */
  #makeRoom(from: Author | undefined): boolean {
    const fromThere = [...this.#plans.values()].filter((known) => known.from === from);
    assert(fromThere.length <= plansMax, "no source has more plans than its share");
    if (fromThere.length < plansMax) return true;
    const idle = fromThere.find(({ joining, signatures }) => joining.size + signatures.size === 0);
    if (idle !== undefined) this.#plans.delete(idle.plan.id);
    return idle !== undefined;
  }

  /** Returns why this host may not sign a plan; `undefined` if it may. */
  whyNot(id: Digest, certified: CertifiedPoint | undefined): string | undefined {
    const known = this.#plans.get(id);
    if (known === undefined) return "no such plan is known here";
    const { plan } = known;
    if (sideOf(plan, this.#self) === undefined) return "this host is in neither of its groups";
    // Not even at a later checkpoint: it could be in both groups then.
    if (this.#joined !== undefined && this.#joined.plan !== id)
      return "this host has joined another group, and a host joins one only";
    if (certified === undefined) return "nothing is certified here yet";
    if (certified.size > plan.parent.size)
      return `the plan begins at ${plan.parent.size} leaves, but ${certified.size} are certified here: propose anew`;
    if (certified.size < plan.parent.size)
      return `the plan begins at ${plan.parent.size} leaves, but only ${certified.size} are certified here: wait until this host has caught up`;
    return isSamePoint(certified, plan.parent)
      ? undefined
      : "the state at that checkpoint is another one here: the plan is wrong, or this host is damaged";
  }

  /** Records the operator's consent, and tells the other writers. */
  join(id: Digest): void {
    const known = this.#plans.get(id);
    if (known === undefined) return;
    known.joining.add(this.#self);
    this.#effects.push({ type: "say", message: this.#stateOf(known) });
  }

  /**
   * What a peer should know when it connects: this host's position on plans of its own operator, on plans that this
   * host has consented to, and on plans that the peer had consented to, in case it has forgotten.
   */
  greetings(peer: Author): readonly HostMessage[] {
    const concerns = ({ from, joining }: Known): boolean =>
      from === undefined || joining.has(this.#self) || joining.has(peer);
    return [...this.#plans.values()].filter(concerns).map((known) => this.#stateOf(known));
  }

  /** This host's position on a plan. */
  #stateOf({ plan, joining, signatures }: Known): HostMessage {
    const signature = signatures.get(this.#self) ?? null;
    const isJoined = signature === null || this.#joined?.plan === plan.id;
    assert(isJoined, "a host signs only the plan that it joined");
    const wire = encode([plan.wire, joining.has(this.#self), signature]);
    return { type: "split", wire };
  }

  /** Takes a peer's position on a plan. Faults: those of {@link learn}, BAD_SIGNATURE. */
  hear(peer: Author, wire: Uint8Array, atMs: number): Result<void> {
    const said = read(
      wire,
      (value, what) => {
        const [plan, isJoining, signature] = fields(3)(value, what);
        require(typeof isJoining === "boolean", `${what}.isJoining is a boolean`);
        return {
          plan: bytes(limits.splitPlanBytesMax)(plan, `${what}.plan`),
          isJoining,
          signature: optional(exactBytes(64))(signature, `${what}.signature`) ?? undefined,
        };
      },
      "split",
    );
    if (!said.ok) return said;
    const before = new Set(this.#plans.keys());
    const plan = this.learn(said.value.plan, { peer, atMs });
    if (!plan.ok) return plan;
    const known = this.#plans.get(plan.value.id);
    // The peer may believe that this host has consented, if it had before a restart: tell it the present position.
    if (known !== undefined && !before.has(plan.value.id))
      this.#effects.push({ type: "tell", peer, message: this.#stateOf(known) });
    if (known === undefined || sideOf(plan.value, peer) === undefined) return ok(undefined);
    // A peer that has forgotten its consent, as in a restart, has not consented.
    if (said.value.isJoining) known.joining.add(peer);
    else known.joining.delete(peer);
    const { signature } = said.value;
    if (signature === undefined) return ok(undefined);
    const by = { network: this.#network, verifier: this.#verifier };
    if (!isJoinSigned(plan.value, { author: peer, signature }, by))
      return fail("BAD_SIGNATURE", "the signature on the plan is invalid");
    this.#remember(known, peer, signature);
    return ok(undefined);
  }

  /** Records a signature. Two signatures of one writer on plans at one checkpoint prove that it cheats. */
  #remember(known: Known, author: Author, signature: Uint8Array): void {
    assert(sideOf(known.plan, author) !== undefined, "only members sign a plan");
    known.signatures.set(author, signature);
    for (const other of this.#plans.values()) {
      const earlier = other.signatures.get(author);
      const isSamePoint = other.plan.parent.size === known.plan.parent.size;
      if (other === known || earlier === undefined || !isSamePoint) continue;
      const half = (of: Known, signed: Uint8Array) => ({
        body: splitBody(of.plan, sideOf(of.plan, author) ?? 0),
        signature: signed,
      });
      const [first, second] = [half(other, earlier), half(known, signature)];
      assert(first.body !== second.body, "a writer that signed twice joined two groups");
      const { size } = known.plan.parent;
      const evidence: Evidence = { kind: "double-split", author, size, first, second };
      this.#effects.push({ type: "saw", evidence });
    }
  }

  /** Signs the plan that all have consented to, and founds groups that all have signed. Called after every input. */
  look(
    certified: CertifiedPoint | undefined,
    reachable?: ReadonlySet<Author>,
  ): readonly SplitEffect[] {
    for (const known of this.#plans.values()) {
      this.#reconsider(known, certified);
      const isTogether = this.#isTogether(known.plan, reachable);
      if (isTogether && this.#maySign(known, certified)) this.#sign(known);
      for (const side of [0, 1] as const) this.#found(known, side);
    }
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  /**
   * Withdraws this host's consent if more has been certified since. It will never sign such a plan, and members that had
   * signed it would wait for ever.
   */
  #reconsider(known: Known, certified: CertifiedPoint | undefined): void {
    const { plan, joining, signatures } = known;
    if (!joining.has(this.#self) || signatures.has(this.#self)) return;
    if ((certified?.size ?? 0) <= plan.parent.size) return;
    joining.delete(this.#self);
    this.#effects.push({ type: "say", message: this.#stateOf(known) });
  }

  /** Whether all members of this host's side are connected. One that is not may have forgotten its consent. */
  #isTogether(plan: SplitPlan, reachable: ReadonlySet<Author> | undefined): boolean {
    const side = sideOf(plan, this.#self);
    if (reachable === undefined || side === undefined) return side !== undefined;
    return plan.sides[side].every((member) => member === this.#self || reachable.has(member));
  }

  #maySign({ plan, joining, signatures }: Known, certified: CertifiedPoint | undefined): boolean {
    if (!joining.has(this.#self) || signatures.has(this.#self)) return false;
    const side = sideOf(plan, this.#self);
    if (side === undefined || !plan.sides[side].every((member) => joining.has(member)))
      return false;
    return this.whyNot(plan.id, certified) === undefined;
  }

  /** Joins this host's side of a plan, for good. */
  #sign(known: Known): void {
    const { plan } = known;
    const { group, size } = plan.parent;
    const isFree = this.#joined === undefined || this.#joined.plan === plan.id;
    assert(isFree, "a host joins one group only");
    assert(group === this.#network.group, "a host leaves its own group");
    const side = defined(sideOf(plan, this.#self), "this host's side");
    const isAgreed = plan.sides[side].every((member) => known.joining.has(member));
    assert(isAgreed, "all members of the side have consented");
    this.#joined = { group, size, plan: plan.id, wire: plan.wire };
    this.#effects.push({ type: "guard-split", record: this.#joined });
    known.signatures.set(this.#self, signJoin(plan, side, this.#signer));
    this.#effects.push({ type: "say", message: this.#stateOf(known) });
  }

  /** Founds the group of a side once all its members have signed. */
  #found({ plan, signatures, founded }: Known, side: SideIndex): void {
    const members = plan.sides[side];
    if (founded.has(side) || members.length === 0) return;
    if (!members.every((member) => signatures.has(member))) return;
    founded.add(side);
    const isMine = members.includes(this.#self);
    assert(
      !isMine || this.#joined?.plan === plan.id,
      "a host becomes a member only of what it joined",
    );
    this.#effects.push({ type: "split", wire: encodeGroup(plan, side, signatures), isMine });
  }
}
