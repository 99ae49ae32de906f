import { type Author, assert, limits } from "../base/index.ts";
import { type Ref, refKey, type VerifiedBlock } from "./block.ts";
import type { CommitVotes } from "./commit-votes.ts";
import type { DropCode } from "./effects.ts";
import type { Entry } from "./entry.ts";
import type { Graph } from "./graph.ts";
import type { Ordering } from "./ordering.ts";
import type { RoundClock } from "./pacing.ts";
import type { SuspendedBlocks } from "./suspended-blocks.ts";
import type { Tips } from "./tips.ts";

interface AdmissionDeps {
  readonly graph: Graph<Entry>;
  readonly suspended: SuspendedBlocks;
  readonly tips: Tips;
  readonly clock: RoundClock;
  readonly votes: CommitVotes;
  readonly ordering: Ordering;
}

/** The verdict on a block. Without a `code` it is accepted. `twin` is the conflicting block that caused a refusal. */
export interface AdmissionVerdict {
  readonly code?: DropCode;
  readonly twin?: VerifiedBlock;
}

/**
 * Decides which blocks this host accepts and which it fetches (`dag.md` §4). These decisions are local: hosts may
 * differ without affecting the order.
 */
export class Admission {
  readonly #deps: AdmissionDeps;

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  judge(block: VerifiedBlock, delivery: "pushed" | "fetched"): AdmissionVerdict {
    const { graph, suspended, clock, ordering } = this.#deps;
    const key = refKey(block.ref);
    assert(ordering.violation === undefined, "a halted host accepts no blocks");
    if (block.ref.round <= ordering.horizon) return { code: "BELOW_HORIZON" };
    if (graph.get(key) !== undefined || suspended.has(key)) return { code: "DUPLICATE" };
    if (this.#lag > limits.commitLagMax) return { code: "COMMIT_LAG" };
    if (!suspended.isWantedByOthers(block.ref)) {
      const twin = this.#blockInSlot(block.ref);
      if (twin !== undefined) return { code: "TWIN_PUSHED", twin };
      if (this.#descendsFromRefused(block)) return { code: "ON_REFUSED" };
    }
    if (delivery === "fetched" || suspended.isWanted(block.ref)) return {};
    // A pushed block far ahead of the round clock would stay permanently: no horizon reaches it (pitfall 2).
    const isFar = block.ref.round > clock.round + limits.roundsAheadMax;
    return isFar ? { code: "FAR_FUTURE" } : {};
  }

  /** Lower bound on the commits that this host is behind an honest writer; negative if it is ahead. */
  get #lag(): number {
    const { votes, ordering } = this.#deps;
    return votes.endorsedIndex - ordering.last.index;
  }

  /** Returns a block of the slot. Twins are refused when pushed, and kept when others reference them (pitfall 3). */
  #blockInSlot({ round, author }: Ref): VerifiedBlock | undefined {
    const { graph, suspended } = this.#deps;
    return graph.atSlot(round, author)[0]?.block ?? suspended.blockAtSlot(round, author);
  }

  /**
   * Whether the author's previous block was refused, so that this one would stay suspended forever. A refused parent by
   * another author does not count: the order needs it, so it is fetched.
   */
  #descendsFromRefused({ ref, header }: VerifiedBlock): boolean {
    const { suspended } = this.#deps;
    const isMissing = (parent: Ref): boolean => this.isMissing(parent);
    const isOwn = (parent: Ref): boolean => parent.author === ref.author;
    return header.parents.some(
      (p) => isOwn(p) && isMissing(p) && suspended.isRefused(p, isMissing),
    );
  }

  /** Whether `ref` is missing: a block that references it is suspended. */
  isMissing(ref: Ref): boolean {
    const { graph, ordering } = this.#deps;
    return ref.round > ordering.horizon && ref.round > 0 && graph.get(refKey(ref)) === undefined;
  }

  /** Returns the blocks to fetch: those that peers reference or advertise, and the tips that this host dropped. */
  missing(): Ref[] {
    // They would be dropped, and delay the commits on the same links.
    if (this.#lag > limits.commitLagMax) return [];
    const { suspended, tips } = this.#deps;
    return [...suspended.missing(), ...tips.all.filter((ref) => this.#isTipWanted(ref))];
  }

  /** The writers that reference or advertise a missing block. */
  claimantsOf(ref: Ref): Author[] {
    return this.#deps.suspended.claimantsOf(ref);
  }

  /** Whether blocks from the last inventory of `peer` have yet to arrive. */
  isFetchingInventory(peer: Author): boolean {
    return this.#deps.suspended.inventories.hasPending(peer);
  }

  /** Whether this host fetches `ref`. */
  isWanted(ref: Ref): boolean {
    return this.#deps.suspended.isWanted(ref) || this.#isTipWanted(ref);
  }

  #isTipWanted(ref: Ref): boolean {
    const { tips, ordering, graph, suspended } = this.#deps;
    if (!tips.has(ref) || this.#lag > limits.commitLagMax) return false;
    const key = refKey(ref);
    return ref.round > ordering.horizon && graph.get(key) === undefined && !suspended.has(key);
  }
}
