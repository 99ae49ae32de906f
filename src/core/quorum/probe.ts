import { assert } from "../base/index.ts";
import type { Members, QuorumSystem } from "./system.ts";

/**
 * Chooses the members to contact until a quorum has responded. Unresponsive members are replaced, and may still respond
 * late. `order` lists all members, the preferred ones first. A probe lives for one operation.
 */
export class Probe {
  readonly #system: QuorumSystem;
  readonly #order: readonly number[];
  /** Bound: the members of the quorum system. */
  readonly #contacted = new Set<number>();
  /** Bound: the members of the quorum system. */
  readonly #responders = new Set<number>();
  /** Bound: the members of the quorum system. */
  readonly #unresponsive = new Set<number>();

  constructor(system: QuorumSystem, order: readonly number[]) {
    assert(order.length === system.n, "the order names every member");
    assert(new Set(order).size === order.length, "the order names no member twice");
    this.#system = system;
    this.#order = order;
  }

  get responders(): Members {
    return this.#responders;
  }

  /** Whether the members that responded form a quorum. */
  get isDone(): boolean {
    return this.#system.isQuorum(this.#responders);
  }

  /** Whether every quorum has an unresponsive member, so that only late responses can complete one. */
  get isBlocked(): boolean {
    return !this.isDone && this.#choose() === undefined;
  }

  #choose(): readonly number[] | undefined {
    const avoid = this.#unresponsive;
    const prefer = this.#responders;
    return this.#system.choose({ order: this.#order, avoid, prefer });
  }

  /**
   * Returns the members to contact now, each only once: those missing from a quorum without unresponsive members. If
   * there is no such quorum, it returns all remaining members.
   */
  next(): readonly number[] {
    const targets = this.isDone ? [] : (this.#choose() ?? this.#order);
    const pending = targets.filter((member) => !this.#contacted.has(member));
    for (const member of pending) this.#contacted.add(member);
    assert(this.#contacted.size <= this.#system.n, "every member is contacted once");
    return pending;
  }

  onResponse(member: number): void {
    this.#unresponsive.delete(member);
    this.#responders.add(member);
    this.#assertInvariants();
  }

  /** Marks a member as unresponsive: it timed out, or its response is unusable. */
  onFailure(member: number): void {
    if (!this.#responders.has(member)) this.#unresponsive.add(member);
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const { n, size } = this.#system;
    assert(
      this.#responders.size + this.#unresponsive.size <= n,
      "a member has responded or is unresponsive, not both",
    );
    assert(!this.isDone || this.#responders.size >= size, "a quorum has at least the minimum size");
  }
}
