import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey, type VerifiedBlock } from "./block.ts";
import { Inventories } from "./inventories.ts";
import { type SuspendedBlock, SuspensionQuotas } from "./suspension-quotas.ts";

/** A refused block: a twin, or a descendant of a refused block by the same author (`refusedParent`). */
export interface RefusedBlock {
  readonly ref: Ref;
  readonly refusedParent: Ref | undefined;
}

/** Missing parents requested at a time on behalf of one author. */
const missingMax = (): number => 4 * limits.fetchRefsMax;

/**
 * Holds suspended blocks: those whose parents are still missing (`dag.md` §5). Every block is charged to the peers that
 * caused it (pitfalls 1, 4, 29, 37c). A block is always charged to its author, together with everything fetched
 * to complete it. A block that an honest writer needs is charged to that writer, regardless of its author, so junk from
 * its author cannot push it out. A full quota evicts its highest rounds first: they depend on the lower ones, so the
 * history of an honest writer always makes progress from below.
 */
export class SuspendedBlocks {
  /**
   * Bound: `suspendedBlocksMax` + 8*n* blocks, and `suspendedBytesMax` + *n* full payloads, per charged writer; the
   * highest rounds are evicted.
   */
  readonly #blocks = new Map<string, SuspendedBlock>();
  /** Missing parent → blocks that reference it. Bound: at most *n* missing parents per suspended block. */
  readonly #dependants = new Map<string, { readonly ref: Ref; readonly keys: Set<string> }>();
  readonly inventories: Inventories = new Inventories();
  readonly #quotas: SuspensionQuotas;
  /** The suspended blocks by round and author. Bound: as `#blocks`. */
  readonly #slots = new Map<string, Set<SuspendedBlock>>();
  /**
   * Author → its refused blocks and their descendants, oldest first. Bound: `suspendedBlocksMax` per author; the oldest
   * is evicted, and the horizon removes them.
   */
  readonly #refused = new Map<Author, Map<string, RefusedBlock>>();
  readonly #onEvicted: (ref: Ref) => void;

  /**
   * Each of the `n` writers gets a quota that holds eight rounds of the whole committee. `onEvicted` is called for
   * every evicted block, because its sender does not push it again.
   */
  constructor(n: number, onEvicted: (ref: Ref) => void) {
    assert(n > 0, "a committee has writers");
    this.#onEvicted = onEvicted;
    this.#quotas = new SuspensionQuotas({
      blocks: limits.suspendedBlocksMax + 8 * n,
      bytes: limits.suspendedBytesMax + n * limits.payloadBytesMax,
    });
  }

  #assertInvariants(): void {
    const isEmpty = this.#blocks.size === 0;
    assert(isEmpty === (this.#dependants.size === 0), "every suspended block lacks a parent");
    assert(isEmpty === this.#quotas.isEmpty, "every suspended block is charged to a writer");
    assert(isEmpty === (this.#slots.size === 0), "every suspended block is in its slot");
    assert(this.#slots.size <= this.#blocks.size, "every slot has a suspended block");
  }

  get size(): number {
    return this.#blocks.size;
  }

  has(key: string): boolean {
    return this.#blocks.has(key);
  }

  blockAtSlot(round: number, author: Author): VerifiedBlock | undefined {
    const [first] = this.#slots.get(`${round}:${author}`) ?? [];
    return first?.block;
  }

  /** Fill level of the fullest quota, 0 to 1, for metrics and for tests of the bound. */
  get fullness(): number {
    return this.#quotas.fullness;
  }

  /** Whether `ref` is still missing and either a suspended block references it or a peer advertised it. */
  isWanted(ref: Ref): boolean {
    const key = refKey(ref);
    return this.#dependants.has(key) || this.inventories.advertisers(key).length > 0;
  }

  /**
   * Records the blocks that `peer` advertises and this host lacks. They are charged to the peer and replace what it
   * advertised before.
   */
  advertise(refs: readonly Ref[], peer: Author): void {
    this.inventories.advertise(
      refs.filter((ref) => !this.has(refKey(ref))),
      peer,
    );
    for (const ref of refs) {
      const suspended = this.#blocks.get(refKey(ref));
      if (suspended !== undefined) this.#charge(suspended, new Set([peer]));
    }
    this.#enforceQuota(peer);
    assert(this.#quotas.fullness <= 1, "every quota is within its bound");
    this.#assertInvariants();
  }

  /** Whether another writer builds on a block or advertises it. An author cannot vouch for its own twins. */
  isWantedByOthers(ref: Ref): boolean {
    const key = refKey(ref);
    const builders = this.#suspendedDescendants(key).map(({ block }) => block.ref.author);
    return [...builders, ...this.#causesOf(key)].some((writer) => writer !== ref.author);
  }

  /** All suspended descendants of a block. */
  #suspendedDescendants(first: string): SuspendedBlock[] {
    const seen = new Map<string, SuspendedBlock>();
    const stack = [first];
    for (let key = stack.pop(); key !== undefined; key = stack.pop()) {
      for (const childKey of this.#dependants.get(key)?.keys ?? []) {
        const suspended = this.#blocks.get(childKey);
        if (suspended === undefined || seen.has(childKey)) continue;
        seen.set(childKey, suspended);
        stack.push(childKey);
      }
    }
    assert(!seen.has(first), "no block descends from itself");
    return [...seen.values()];
  }

  /**
   * Drops all suspended descendants of a refused block, since they can never be completed. Dropping only its children
   * would let the grandchildren request them again, forever.
   */
  refuse(block: RefusedBlock): void {
    const refused = [block];
    for (let next = refused.pop(); next !== undefined; next = refused.pop()) {
      const { ref } = next;
      this.#recordRefused(next);
      this.inventories.arrived(refKey(ref));
      for (const key of [...(this.#dependants.get(refKey(ref))?.keys ?? [])]) {
        const suspended = this.#blocks.get(key);
        if (suspended === undefined) continue;
        this.#evict(suspended);
        refused.push({ ref: suspended.block.ref, refusedParent: ref });
      }
      assert(!this.#dependants.has(refKey(ref)), "no block waits for a refused one");
    }
    this.#assertInvariants();
  }

  #recordRefused(block: RefusedBlock): void {
    const { ref } = block;
    const refused = this.#refused.get(ref.author) ?? new Map<string, RefusedBlock>();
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
  isRefused(ref: Ref, isMissing: (ref: Ref) => boolean): boolean {
    const refused = this.#refused.get(ref.author);
    let block = refused?.get(refKey(ref));
    if (block === undefined) return false;
    while (block?.refusedParent !== undefined) {
      if (!isMissing(block.refusedParent)) return false;
      block = refused?.get(refKey(block.refusedParent));
    }
    return true;
  }

  /**
   * Suspends a block until its `missing` parents arrive, unless no quota can hold it. Returns the parents that no block
   * was waiting for yet: the caller requests them.
   */
  suspend(block: VerifiedBlock, missing: readonly Ref[]): Ref[] {
    const key = refKey(block.ref);
    assert(missing.length > 0, "a block with all its parents is not suspended");
    assert(!this.#blocks.has(key), "a block is suspended once");
    const suspended = {
      block,
      key,
      missingParents: new Set(missing.map(refKey)),
      causes: new Set<Author>(),
    };
    this.#blocks.set(key, suspended);
    const slot = `${block.ref.round}:${block.ref.author}`;
    this.#slots.set(slot, (this.#slots.get(slot) ?? new Set<SuspendedBlock>()).add(suspended));
    const newlyMissing: Ref[] = [];
    for (const ref of missing) {
      const parentKey = refKey(ref);
      const dependants = this.#dependants.get(parentKey);
      if (dependants !== undefined) dependants.keys.add(key);
      else {
        this.#dependants.set(parentKey, { ref, keys: new Set([key]) });
        if (!this.#blocks.has(parentKey)) newlyMissing.push(ref);
      }
    }
    const causes = this.#causesOf(key).add(block.ref.author);
    this.inventories.arrived(key);
    this.#charge(suspended, causes);
    for (const cause of causes) this.#enforceQuota(cause);
    assert(this.#quotas.fullness <= 1, "every quota is within its bound");
    this.#assertInvariants();
    return this.#blocks.has(key) ? newlyMissing : [];
  }

  /** The writers that have a missing block, unless they are faulty. */
  claimantsOf(ref: Ref): Author[] {
    const key = refKey(ref);
    const children = [...(this.#dependants.get(key)?.keys ?? [])];
    return [
      ...this.#causesOf(key),
      ...children.flatMap((child) => this.#blocks.get(child)?.block.ref.author ?? []),
    ];
  }

  /** Writers to charge for a block: those that advertise it, and those charged for its suspended children. */
  #causesOf(key: string): Set<Author> {
    const causes = new Set<Author>(this.inventories.advertisers(key));
    for (const childKey of this.#dependants.get(key)?.keys ?? [])
      for (const cause of this.#blocks.get(childKey)?.causes ?? []) causes.add(cause);
    return causes;
  }

  /** Charges a block and its suspended ancestors to `causes`. */
  #charge(first: SuspendedBlock, causes: ReadonlySet<Author>): void {
    assert(causes.size > 0, "some writer is charged for every suspended block");
    const stack = [first];
    for (let suspended = stack.pop(); suspended !== undefined; suspended = stack.pop()) {
      if (!this.#quotas.charge(suspended, causes)) continue;
      for (const parentKey of suspended.missingParents) {
        const parent = this.#blocks.get(parentKey);
        if (parent !== undefined) stack.push(parent);
      }
    }
  }

  /** Evicts the highest rounds from a quota until it is within its bound. */
  #enforceQuota(cause: Author): void {
    for (
      let victim = this.#quotas.nextToEvict(cause);
      victim !== undefined;
      victim = this.#quotas.nextToEvict(cause)
    ) {
      this.#quotas.uncharge(victim, cause);
      if (victim.causes.size > 0) continue;
      this.#evict(victim);
      this.#onEvicted(victim.block.ref);
    }
  }

  /** Marks a parent as present. Returns the blocks that it completes. */
  arrived(key: string): VerifiedBlock[] {
    const ready: VerifiedBlock[] = [];
    this.inventories.arrived(key);
    for (const childKey of this.#dependants.get(key)?.keys ?? []) {
      const suspended = this.#blocks.get(childKey);
      suspended?.missingParents.delete(key);
      if (suspended === undefined || suspended.missingParents.size > 0) continue;
      this.#forget(suspended);
      ready.push(suspended.block);
    }
    this.#dependants.delete(key);
    assert(
      ready.every((block) => !this.has(refKey(block.ref))),
      "a complete block is no longer suspended",
    );
    this.#assertInvariants();
    return ready;
  }

  /** Drops blocks at or below the new horizon. Parents there count as present; returns the blocks this completes. */
  onHorizon(horizon: number): VerifiedBlock[] {
    this.inventories.onHorizon(horizon);
    for (const refused of this.#refused.values())
      for (const [key, { ref }] of refused) if (ref.round <= horizon) refused.delete(key);
    for (const suspended of [...this.#blocks.values()]) {
      if (suspended.block.ref.round <= horizon) this.#evict(suspended);
    }
    const released: VerifiedBlock[] = [];
    for (const [key, { ref }] of [...this.#dependants]) {
      if (ref.round <= horizon) released.push(...this.arrived(key));
    }
    assert(
      released.every(({ ref }) => ref.round > horizon),
      "released blocks are above the horizon",
    );
    return released;
  }

  /**
   * Parents to fetch: those neither stored nor suspended. The charged writers are served round-robin, each with its
   * lowest rounds first and at most {@link missingMax} blocks per list.
   */
  missing(): Ref[] {
    // An honest writer has all that it advertises, but ancestors below its horizon may be invented. So it gets two lists.
    const lists = [...this.#missingByCause(), ...this.inventories.lists()];
    for (const list of lists) list.sort((a, b) => a.round - b.round);
    const refs = new Map<string, Ref>();
    for (let i = 0; i < missingMax(); i++)
      for (const list of lists) {
        const ref = list[i];
        if (ref !== undefined) refs.set(refKey(ref), ref);
      }
    return [...refs.values()];
  }

  #missingByCause(): Iterable<Ref[]> {
    const lists = new Map<Author, Ref[]>();
    for (const [key, { ref }] of this.#dependants) {
      if (this.#blocks.has(key)) continue;
      for (const cause of this.#causesOf(key)) {
        const list = lists.get(cause) ?? [];
        lists.set(cause, list);
        list.push(ref);
      }
    }
    return lists.values();
  }

  remove(key: string): void {
    const suspended = this.#blocks.get(key);
    if (suspended !== undefined) this.#evict(suspended);
    this.#assertInvariants();
  }

  #evict(suspended: SuspendedBlock): void {
    this.#forget(suspended);
    for (const parentKey of suspended.missingParents) {
      const dependants = this.#dependants.get(parentKey);
      dependants?.keys.delete(suspended.key);
      if (dependants?.keys.size === 0) this.#dependants.delete(parentKey);
    }
  }

  #forget(suspended: SuspendedBlock): void {
    const wasWaiting = this.#blocks.delete(suspended.key);
    assert(wasWaiting, "only a suspended block is forgotten");
    const { round, author } = suspended.block.ref;
    const slot = this.#slots.get(`${round}:${author}`);
    slot?.delete(suspended);
    if (slot?.size === 0) this.#slots.delete(`${round}:${author}`);
    for (const cause of [...suspended.causes]) this.#quotas.uncharge(suspended, cause);
    assert(suspended.causes.size === 0, "no writer is charged for a removed block");
  }
}
