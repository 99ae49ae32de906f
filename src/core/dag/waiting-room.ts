import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey, type VerifiedBlock } from "./block.ts";
import { Inventories } from "./inventories.ts";
import { type Waiting, WaitingShares } from "./waiting-shares.ts";

/** A refused block: a twin, or a descendant of a refused block by the same author (`upon`). */
export interface Refused {
  readonly ref: Ref;
  readonly upon: Ref | undefined;
}

/** Missing parents requested at a time on behalf of one author. */
const missingMax = 4 * limits.fetchRefsMax;

/**
 * Holds blocks whose parents are still missing (`dag.md` §5). Every block is charged to the peers that caused it
 * (pitfalls 1, 4, 29, 37c). An unsolicited block is charged to its sender, together with everything fetched to complete
 * it. A block that an honest writer needs is charged to that writer, whoever authored it, so junk from its author cannot
 * push it out. A full share evicts its highest rounds first: the lower ones are what they depend on, so the history of an
 * honest writer always makes progress from below.
 */
export class WaitingRoom {
  /**
   * Bound: `suspendedBlocksMax` + 8*n* blocks, and `suspendedBytesMax` + *n* full payloads, per charged writer; the
   * highest rounds are evicted.
   */
  readonly #waiting = new Map<string, Waiting>();
  /**
   * Missing parent → blocks that reference it. Bound: one per missing parent of the blocks of `#waiting`, at most *n*
   * per block.
   */
  readonly #waiters = new Map<string, { readonly ref: Ref; readonly keys: Set<string> }>();
  readonly #inventories = new Inventories();
  readonly #shares: WaitingShares;
  /** Bound: the blocks of `#waiting`, by round and author. */
  readonly #slots = new Map<string, Set<Waiting>>();
  /**
   * Author → its refused blocks and their descendants, oldest first; the oldest make room. Bound: `suspendedBlocksMax`
   * per author; the oldest is dropped, and the horizon removes them.
   */
  readonly #refused = new Map<Author, Map<string, Refused>>();
  readonly #noRoomFor: (ref: Ref) => void;

  /**
   * Each of the `n` writers gets a share that holds eight rounds of the whole committee. `noRoomFor` is called for every
   * evicted block, because its sender does not push it again.
   */
  constructor(n: number, noRoomFor: (ref: Ref) => void) {
    assert(n > 0, "a committee has writers");
    this.#noRoomFor = noRoomFor;
    this.#shares = new WaitingShares({
      blocks: limits.suspendedBlocksMax + 8 * n,
      bytes: limits.suspendedBytesMax + n * limits.payloadBytesMax,
    });
  }

  #assertInvariants(): void {
    const isEmpty = this.#waiting.size === 0;
    assert(isEmpty === (this.#waiters.size === 0), "every waiting block lacks a parent");
    assert(isEmpty === this.#shares.isEmpty, "every waiting block is charged to a writer");
    assert(isEmpty === (this.#slots.size === 0), "every waiting block is in its slot");
    assert(this.#slots.size <= this.#waiting.size, "every slot has a waiting block");
  }

  get size(): number {
    return this.#waiting.size;
  }

  has(key: string): boolean {
    return this.#waiting.has(key);
  }

  blockAtSlot(round: number, author: Author): VerifiedBlock | undefined {
    const [first] = this.#slots.get(`${round}:${author}`) ?? [];
    return first?.block;
  }

  /** Fill level of the fullest share, 0 to 1, for metrics and for tests of the bound. */
  get fullness(): number {
    return this.#shares.fullness;
  }

  /** Whether `ref` is still missing and either a waiting block references it or a peer advertised it. */
  isWanted(ref: Ref): boolean {
    const key = refKey(ref);
    return this.#waiters.has(key) || this.#inventories.advertisers(key).length > 0;
  }

  /**
   * Records the blocks that `peer` advertises and this host lacks. They are charged to the peer and replace what it
   * advertised before.
   */
  advertise(refs: readonly Ref[], peer: Author): void {
    for (const ref of this.#inventories.advertise(refs, peer)) {
      const waiting = this.#waiting.get(refKey(ref));
      if (waiting !== undefined) this.#charge(waiting, new Set([peer]));
    }
    this.#enforceShare(peer);
    assert(this.#shares.fullness <= 1, "every share is within its bound");
    this.#assertInvariants();
  }

  /**
   * How writers other than the author of `ref` depend on it: `block` if a waiting block of theirs descends from it, `name`
   * if they only advertise it or a descendant. An author's own blocks cannot vouch for its twins.
   */
  wantedByOthers(ref: Ref): "block" | "name" | undefined {
    const isOther = (author: Author | undefined): boolean => author !== ref.author;
    const chain = this.#waitingDescendants(refKey(ref));
    if (chain.some(({ block }) => isOther(block.ref.author))) return "block";
    const keys = [refKey(ref), ...chain.map(({ key }) => key)];
    return keys.some((key) => this.#inventories.advertisers(key).some(isOther))
      ? "name"
      : undefined;
  }

  /** All waiting descendants of a block. */
  #waitingDescendants(first: string): Waiting[] {
    const seen = new Map<string, Waiting>();
    const stack = [first];
    for (let key = stack.pop(); key !== undefined; key = stack.pop()) {
      for (const waiter of this.#waiters.get(key)?.keys ?? []) {
        const waiting = this.#waiting.get(waiter);
        if (waiting === undefined || seen.has(waiter)) continue;
        seen.set(waiter, waiting);
        stack.push(waiter);
      }
    }
    assert(!seen.has(first), "no block descends from itself");
    return [...seen.values()];
  }

  /**
   * Drops all waiting descendants of a refused block, since they can never be completed. Dropping only its children would
   * let the grandchildren request them again, for ever.
   */
  refuse(block: Refused): void {
    const refused = [block];
    for (let next = refused.pop(); next !== undefined; next = refused.pop()) {
      const { ref } = next;
      this.#noteRefused(next);
      for (const key of [...(this.#waiters.get(refKey(ref))?.keys ?? [])]) {
        const waiting = this.#waiting.get(key);
        if (waiting === undefined) continue;
        this.#evict(waiting);
        refused.push({ ref: waiting.block.ref, upon: ref });
      }
      assert(!this.#waiters.has(refKey(ref)), "no block waits for a refused one");
    }
    this.#assertInvariants();
  }

  #noteRefused(block: Refused): void {
    const { ref } = block;
    const refused = this.#refused.get(ref.author) ?? new Map<string, Refused>();
    this.#refused.set(ref.author, refused.set(refKey(ref), block));
    if (refused.size <= limits.suspendedBlocksMax) return;
    assert(
      refused.size === limits.suspendedBlocksMax + 1,
      "refused blocks are recorded one by one",
    );
    for (const oldest of refused.keys()) return void refused.delete(oldest);
  }

  /**
   * Whether the block was refused and the reason still holds. The reason lapses once the refused ancestor was accepted
   * after all because another author's block needs it.
   */
  isRefused(ref: Ref, lacks: (ref: Ref) => boolean): boolean {
    const refused = this.#refused.get(ref.author);
    let block = refused?.get(refKey(ref));
    if (block === undefined) return false;
    while (block?.upon !== undefined) {
      if (!lacks(block.upon)) return false;
      block = refused?.get(refKey(block.upon));
    }
    return true;
  }

  /**
   * Holds a block until its `missing` parents arrive, unless no share has room for it. Returns the parents that no block
   * waited for so far: the caller requests them.
   */
  park(block: VerifiedBlock, missing: readonly Ref[]): Ref[] {
    const key = refKey(block.ref);
    assert(missing.length > 0, "a block with all its parents does not wait");
    assert(!this.#waiting.has(key), "a block waits once");
    const waiting = { block, key, lacks: new Set(missing.map(refKey)), causes: new Set<Author>() };
    this.#waiting.set(key, waiting);
    const slot = `${block.ref.round}:${block.ref.author}`;
    this.#slots.set(slot, (this.#slots.get(slot) ?? new Set<Waiting>()).add(waiting));
    const fresh: Ref[] = [];
    for (const ref of missing) {
      const parentKey = refKey(ref);
      const waiters = this.#waiters.get(parentKey);
      if (waiters !== undefined) waiters.keys.add(key);
      else {
        this.#waiters.set(parentKey, { ref, keys: new Set([key]) });
        if (!this.#waiting.has(parentKey)) fresh.push(ref);
      }
    }
    const causes = this.#causesOf(key);
    if (causes.size === 0) causes.add(block.ref.author);
    this.#charge(waiting, causes);
    for (const cause of causes) this.#enforceShare(cause);
    assert(this.#shares.fullness <= 1, "every share is within its bound");
    this.#assertInvariants();
    return this.#waiting.has(key) ? fresh : [];
  }

  /** Writers to charge for a block: those that advertise it, and those charged for its waiting children. */
  #causesOf(key: string): Set<Author> {
    const causes = new Set<Author>(this.#inventories.advertisers(key));
    for (const waiter of this.#waiters.get(key)?.keys ?? [])
      for (const cause of this.#waiting.get(waiter)?.causes ?? []) causes.add(cause);
    return causes;
  }

  /** Charges a block and its waiting ancestors to `causes`. */
  #charge(first: Waiting, causes: ReadonlySet<Author>): void {
    assert(causes.size > 0, "somebody is charged for every waiting block");
    const stack = [first];
    for (let waiting = stack.pop(); waiting !== undefined; waiting = stack.pop()) {
      if (!this.#shares.charge(waiting, causes)) continue;
      for (const parentKey of waiting.lacks) {
        const parent = this.#waiting.get(parentKey);
        if (parent !== undefined) stack.push(parent);
      }
    }
  }

  /** Evicts the highest rounds from a share until it is within its bound. */
  #enforceShare(cause: Author): void {
    for (
      let leaving = this.#shares.nextToEvict(cause);
      leaving !== undefined;
      leaving = this.#shares.nextToEvict(cause)
    ) {
      this.#shares.uncharge(leaving, cause);
      if (leaving.causes.size > 0) continue;
      this.#evict(leaving);
      this.#noRoomFor(leaving.block.ref);
    }
  }

  /** Marks a parent as present. Returns the blocks that it completes. */
  arrived(key: string): VerifiedBlock[] {
    const ready: VerifiedBlock[] = [];
    this.#inventories.arrived(key);
    for (const waiterKey of this.#waiters.get(key)?.keys ?? []) {
      const waiting = this.#waiting.get(waiterKey);
      waiting?.lacks.delete(key);
      if (waiting === undefined || waiting.lacks.size > 0) continue;
      this.#forget(waiting);
      ready.push(waiting.block);
    }
    this.#waiters.delete(key);
    assert(
      ready.every((block) => !this.has(refKey(block.ref))),
      "a complete block waits no longer",
    );
    this.#assertInvariants();
    return ready;
  }

  /** Drops blocks at or below the new horizon. Parents there count as present; returns the blocks this completes. */
  onHorizon(horizon: number): VerifiedBlock[] {
    this.#inventories.onHorizon(horizon);
    for (const refused of this.#refused.values())
      for (const [key, { ref }] of refused) if (ref.round <= horizon) refused.delete(key);
    for (const waiting of [...this.#waiting.values()]) {
      if (waiting.block.ref.round <= horizon) this.#evict(waiting);
    }
    const released: VerifiedBlock[] = [];
    for (const [key, { ref }] of [...this.#waiters]) {
      if (ref.round <= horizon) released.push(...this.arrived(key));
    }
    assert(
      released.every(({ ref }) => ref.round > horizon),
      "released blocks are above the horizon",
    );
    return released;
  }

  /**
   * Parents to fetch: those neither stored nor waiting. Causes take turns, each with its lowest rounds first and at most
   * {@link missingMax} blocks.
   */
  missing(): Ref[] {
    const lists = this.#missingByCause();
    for (const list of lists) list.sort((a, b) => a.round - b.round);
    const refs = new Map<string, Ref>();
    for (let i = 0; i < missingMax; i++)
      for (const list of lists) {
        const ref = list[i];
        if (ref !== undefined) refs.set(refKey(ref), ref);
      }
    return [...refs.values()];
  }

  #missingByCause(): Ref[][] {
    const lists = new Map<Author, Ref[]>();
    const miss = (cause: Author, ref: Ref): void => {
      const list = lists.get(cause);
      if (list === undefined) lists.set(cause, [ref]);
      else list.push(ref);
    };
    for (const [key, { ref }] of this.#waiters)
      if (!this.#waiting.has(key)) for (const cause of this.#causesOf(key)) miss(cause, ref);
    for (const { peer, key, ref } of this.#inventories.entries())
      if (!this.#waiting.has(key) && !this.#waiters.has(key)) miss(peer, ref);
    return [...lists.values()];
  }

  remove(key: string): void {
    const waiting = this.#waiting.get(key);
    if (waiting !== undefined) this.#evict(waiting);
    this.#assertInvariants();
  }

  #evict(waiting: Waiting): void {
    this.#forget(waiting);
    for (const parentKey of waiting.lacks) {
      const waiters = this.#waiters.get(parentKey);
      waiters?.keys.delete(waiting.key);
      if (waiters?.keys.size === 0) this.#waiters.delete(parentKey);
    }
  }

  #forget(waiting: Waiting): void {
    const wasWaiting = this.#waiting.delete(waiting.key);
    assert(wasWaiting, "only a waiting block is forgotten");
    const { round, author } = waiting.block.ref;
    const slot = this.#slots.get(`${round}:${author}`);
    slot?.delete(waiting);
    if (slot?.size === 0) this.#slots.delete(`${round}:${author}`);
    for (const cause of [...waiting.causes]) this.#shares.uncharge(waiting, cause);
    assert(waiting.causes.size === 0, "nobody is charged for a block that left");
  }
}
