import { type Evidence, judgeForOrder } from "../accountability/index.ts";
import {
  type Author,
  assert,
  type Digest,
  defined,
  equalBytes,
  fail,
  KeyedRateLimiter,
  limits,
  ok,
  type Result,
  type RuleContext,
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

/** The split in which this host joined a new group. It joins only one, ever. Durable before its signature is sent. */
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

/** Returns the checkpoint that corresponds to a state. */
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
  /** Broadcasts a message to all writers. */
  | { readonly type: "broadcast-host-message"; readonly message: HostMessage }
  /** Sends a message to one writer. */
  | { readonly type: "send-host-message"; readonly peer: Author; readonly message: HostMessage }
  | { readonly type: "guard-split"; readonly record: JoinRecord }
  /** All members of a side have signed, which founds its group. */
  | { readonly type: "split"; readonly wire: Uint8Array; readonly isMine: boolean }
  /** This host detected misbehaviour. */
  | { readonly type: "misbehaviour-seen"; readonly evidence: Evidence }
  /** A certified checkpoint from a plan. It may be new to this host. */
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
interface PlanState {
  readonly plan: SplitPlan;
  readonly joining: Set<Author>;
  readonly signatures: Map<Author, Uint8Array>;
  readonly founded: Set<SideIndex>;
  /** The peer that sent it first; `undefined` for this host's operator. */
  readonly from: Author | undefined;
}

/** Plans remembered from each peer, and from the operator, so that no source can evict the plans of others. */
const plansMax = 4;
/** Rate limit for verifying a peer's unknown plans, each of which takes many signature checks. */
const verificationRate = { everyMs: 1000, burst: plansMax };

/**
 * Agrees on a split with the other writers (`dag.md` §15). Operators consent first, which is not binding. Once all
 * members of a side have consented, each of them signs, irrevocably. All their signatures found the group.
 */
export class Splitting {
  readonly #network: Network;
  readonly #self: Author;
  readonly #signer: Pick<Signer, "sign">;
  readonly #verifier: Verifier;
  readonly #ordered: RuleContext;
  /**
   * Bound: `plansMax` (4) per peer and for the operator, each up to `splitPlanBytesMax`; the oldest without consent is
   * evicted.
   */
  readonly #plans = new Map<Digest, PlanState>();
  readonly #verificationLimit = new KeyedRateLimiter<Author>(verificationRate);
  #joined: JoinRecord | undefined;
  /** Bound: emptied by every call of `poll`. */
  #effects: SplitEffect[] = [];

  constructor(options: {
    readonly network: Network;
    readonly author: Author;
    readonly hostSigner: Pick<Signer, "sign">;
    readonly verifier: Verifier;
    /** The rules by which the evidence in a plan is judged. */
    readonly ordered: RuleContext;
    readonly joined: JoinRecord | undefined;
  }) {
    this.#network = options.network;
    this.#self = options.author;
    this.#signer = options.hostSigner;
    this.#verifier = options.verifier;
    this.#ordered = options.ordered;
    this.#joined = options.joined?.group === options.network.group ? options.joined : undefined;
    if (this.#joined?.wire !== undefined) this.#resume(this.#joined.wire);
  }

  /** Restores the signature that this host made before a restart. */
  #resume(wire: Uint8Array): void {
    const plan = this.addPlan(wire);
    const state = plan.ok ? this.#plans.get(plan.value.id) : undefined;
    const side = plan.ok ? sideOf(plan.value, this.#self) : undefined;
    if (state === undefined || side === undefined) return;
    // The file has no checksum. Signing a corrupted plan would put this host's signature on a second one.
    if (state.plan.id !== this.#joined?.plan) return;
    state.joining.add(this.#self);
    state.signatures.set(this.#self, signJoin(state.plan, side, this.#signer));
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
   * Verifies and remembers a plan from the operator or a peer. A known plan costs no more than a hash. Error codes: those of
   * {@link readPlan}; NOT_ORDERABLE; TOO_MANY_PLANS if the peer exceeds its rate limit, or the source has too many open plans.
   */
  addPlan(
    wire: Uint8Array,
    from?: { readonly peer: Author; readonly atMs: number },
  ): Result<SplitPlan> {
    const repeated = this.#plans.get(planId(wire));
    if (repeated !== undefined) return ok(repeated.plan);
    if (from !== undefined && !this.#verificationLimit.take(from.peer, from.atMs))
      return fail("TOO_MANY_PLANS", "another plan from this peer was verified a moment ago");
    const read = readPlan(wire, { network: this.#network, verifier: this.#verifier });
    if (!read.ok) return read;
    const plan = read.value;
    const context = { network: this.#network, verifier: this.#verifier, ordered: this.#ordered };
    for (const evidence of plan.evidence) {
      const verdict = judgeForOrder(evidence, context);
      if (!verdict.ok)
        return fail("NOT_ORDERABLE", `the plan leaves out a writer: ${verdict.error.detail}`);
    }
    if (!this.#reserveSlot(from?.peer))
      return fail("TOO_MANY_PLANS", `${plansMax} plans from this source are open already`);
    this.#plans.set(plan.id, {
      plan,
      joining: new Set(),
      signatures: new Map(),
      founded: new Set(),
      from: from?.peer,
    });
    this.#effects.push({ type: "checkpoint", note: plan.parent.note });
    const max = plansMax * (this.#network.writers.length + 1);
    assert(this.#plans.size <= max, "each source has its share of plans");
    return ok(plan);
  }

  /**
   * Returns whether a source may add another plan, after evicting its oldest one without consent if necessary. Plans
   * with a consent stay, because a peer also forwards the plans of others.
   */
  #reserveSlot(from: Author | undefined): boolean {
    const fromSource = [...this.#plans.values()].filter((state) => state.from === from);
    assert(fromSource.length <= plansMax, "no source has more plans than its share");
    if (fromSource.length < plansMax) return true;
    const idle = fromSource.find(({ joining, signatures }) => joining.size + signatures.size === 0);
    if (idle !== undefined) this.#plans.delete(idle.plan.id);
    return idle !== undefined;
  }

  /** Returns why this host may not sign a plan; `undefined` if it may. */
  signingObstacle(id: Digest, certified: CertifiedPoint | undefined): string | undefined {
    const state = this.#plans.get(id);
    if (state === undefined) return "this host knows no such plan";
    const { plan } = state;
    if (sideOf(plan, this.#self) === undefined) return "this host is in neither of its groups";
    // Not even at a later checkpoint: the host could then be in both groups.
    if (this.#joined !== undefined && this.#joined.plan !== id)
      return "this host has joined another group, and cannot join a second one";
    if (certified === undefined) return "this host has no certified checkpoint yet";
    if (certified.size > plan.parent.size)
      return `the plan begins at ${plan.parent.size} leaves, but ${certified.size} are certified on this host: propose a new plan`;
    if (certified.size < plan.parent.size)
      return `the plan begins at ${plan.parent.size} leaves, but only ${certified.size} are certified on this host: wait until it has caught up`;
    return isSamePoint(certified, plan.parent)
      ? undefined
      : "this host has a different state at that checkpoint: the plan is wrong, or this host is damaged";
  }

  /** Records the operator's consent, and broadcasts it. */
  join(id: Digest): void {
    const state = this.#plans.get(id);
    if (state === undefined) return;
    state.joining.add(this.#self);
    this.#effects.push({ type: "broadcast-host-message", message: this.#positionMessage(state) });
  }

  /**
   * The messages for a peer that connects: this host's position on plans of its own operator, on plans that this host
   * has consented to, and on plans that the peer had consented to, in case it has lost them.
   */
  handshakeMessages(peer: Author): readonly HostMessage[] {
    const concerns = ({ from, joining }: PlanState): boolean =>
      from === undefined || joining.has(this.#self) || joining.has(peer);
    return [...this.#plans.values()].filter(concerns).map((state) => this.#positionMessage(state));
  }

  /** This host's position on a plan. */
  #positionMessage({ plan, joining, signatures }: PlanState): HostMessage {
    const signature = signatures.get(this.#self) ?? null;
    const isJoined = signature === null || this.#joined?.plan === plan.id;
    assert(isJoined, "a host signs only the plan that it joined");
    const wire = encode([plan.wire, joining.has(this.#self), signature]);
    return { type: "split", wire };
  }

  /** Handles a peer's position on a plan. Error codes: those of {@link addPlan}, BAD_SIGNATURE. */
  onMessage(peer: Author, wire: Uint8Array, atMs: number): Result<void> {
    const position = read(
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
    if (!position.ok) return position;
    const before = new Set(this.#plans.keys());
    const plan = this.addPlan(position.value.plan, { peer, atMs });
    if (!plan.ok) return plan;
    const state = this.#plans.get(plan.value.id);
    // The peer may still count a consent that this host gave before a restart, so send it the current position.
    if (state !== undefined && !before.has(plan.value.id))
      this.#effects.push({
        type: "send-host-message",
        peer,
        message: this.#positionMessage(state),
      });
    if (state === undefined || sideOf(plan.value, peer) === undefined) return ok(undefined);
    // A peer that has forgotten its consent, as in a restart, has not consented.
    if (position.value.isJoining) state.joining.add(peer);
    else state.joining.delete(peer);
    const { signature } = position.value;
    if (signature === undefined) return ok(undefined);
    const trust = { network: this.#network, verifier: this.#verifier };
    if (!isJoinSigned(plan.value, { author: peer, signature }, trust))
      return fail("BAD_SIGNATURE", "the signature on the plan is invalid");
    this.#addSignature(state, peer, signature);
    return ok(undefined);
  }

  /** Records a signature. Two signatures of one writer on plans at one checkpoint prove misbehaviour. */
  #addSignature(state: PlanState, author: Author, signature: Uint8Array): void {
    assert(sideOf(state.plan, author) !== undefined, "only members sign a plan");
    state.signatures.set(author, signature);
    for (const other of this.#plans.values()) {
      const earlier = other.signatures.get(author);
      const isSamePoint = other.plan.parent.size === state.plan.parent.size;
      if (other === state || earlier === undefined || !isSamePoint) continue;
      const signedBody = (signedPlan: PlanState, signed: Uint8Array) => ({
        body: splitBody(signedPlan.plan, sideOf(signedPlan.plan, author) ?? 0),
        signature: signed,
      });
      const first = signedBody(other, earlier);
      const second = signedBody(state, signature);
      assert(first.body !== second.body, "a writer that signed twice joined two groups");
      const { size } = state.plan.parent;
      const evidence: Evidence = { kind: "double-split", author, size, first, second };
      this.#effects.push({ type: "misbehaviour-seen", evidence });
    }
  }

  /** Signs the plan that all have consented to, and founds groups that all have signed. Called after every input. */
  poll(
    certified: CertifiedPoint | undefined,
    reachable?: ReadonlySet<Author>,
  ): readonly SplitEffect[] {
    for (const state of this.#plans.values()) {
      this.#reconsider(state, certified);
      const isSideReachable = this.#isSideReachable(state.plan, reachable);
      if (isSideReachable && this.#maySign(state, certified)) this.#sign(state);
      for (const side of [0, 1] as const) this.#foundGroup(state, side);
    }
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  /**
   * Withdraws this host's consent if a later checkpoint has been certified. It will never sign such a plan, and members
   * that had signed it would wait forever.
   */
  #reconsider(state: PlanState, certified: CertifiedPoint | undefined): void {
    const { plan, joining, signatures } = state;
    if (!joining.has(this.#self) || signatures.has(this.#self)) return;
    if ((certified?.size ?? 0) <= plan.parent.size) return;
    joining.delete(this.#self);
    this.#effects.push({ type: "broadcast-host-message", message: this.#positionMessage(state) });
  }

  /** Whether all members of this host's side are connected. One that is not may have forgotten its consent. */
  #isSideReachable(plan: SplitPlan, reachable: ReadonlySet<Author> | undefined): boolean {
    const side = sideOf(plan, this.#self);
    if (reachable === undefined || side === undefined) return side !== undefined;
    return plan.sides[side].every((member) => member === this.#self || reachable.has(member));
  }

  #maySign(
    { plan, joining, signatures }: PlanState,
    certified: CertifiedPoint | undefined,
  ): boolean {
    if (!joining.has(this.#self) || signatures.has(this.#self)) return false;
    const side = sideOf(plan, this.#self);
    if (side === undefined || !plan.sides[side].every((member) => joining.has(member)))
      return false;
    return this.signingObstacle(plan.id, certified) === undefined;
  }

  /** Joins this host's side of a plan, permanently. */
  #sign(state: PlanState): void {
    const { plan } = state;
    const { group, size } = plan.parent;
    const isFree = this.#joined === undefined || this.#joined.plan === plan.id;
    assert(isFree, "a host joins one group only");
    assert(group === this.#network.group, "a host leaves its own group");
    const side = defined(sideOf(plan, this.#self), "this host's side");
    const isAgreed = plan.sides[side].every((member) => state.joining.has(member));
    assert(isAgreed, "all members of the side have consented");
    this.#joined = { group, size, plan: plan.id, wire: plan.wire };
    this.#effects.push({ type: "guard-split", record: this.#joined });
    state.signatures.set(this.#self, signJoin(plan, side, this.#signer));
    this.#effects.push({ type: "broadcast-host-message", message: this.#positionMessage(state) });
  }

  /** Founds the group of a side once all its members have signed. */
  #foundGroup({ plan, signatures, founded }: PlanState, side: SideIndex): void {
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
