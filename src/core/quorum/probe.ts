import { assert } from "../base/index.ts";
import type { Members, QuorumSystem } from "./system.ts";

/**
 * Chooses whom to ask until a quorum has answered. Silent members are replaced, and may still answer late. `order`
 * lists all members, those to ask first at the front.
 */
export class Probe {
  readonly #system: QuorumSystem;
  readonly #order: readonly number[];
  /** Bound: one request: the members of one quorum system. */
  readonly #asked = new Set<number>();
  /** Bound: one request: the members that answered. */
  readonly #answered = new Set<number>();
  /** Bound: one request: the members that did not answer. */
  readonly #silent = new Set<number>();

  constructor(system: QuorumSystem, order: readonly number[]) {
    assert(order.length === system.n, "the order names every member");
    assert(new Set(order).size === order.length, "the order names no member twice");
    this.#system = system;
    this.#order = order;
  }

  get answered(): Members {
    return this.#answered;
  }

  /** Whether the members that answered form a quorum. */
  get isDone(): boolean {
    return this.#system.isQuorum(this.#answered);
  }

  /** Whether every quorum has a silent member, so that only late answers can complete one. */
  get isHopeless(): boolean {
    return !this.isDone && this.#choose() === undefined;
  }

  #choose(): readonly number[] | undefined {
    const [avoid, prefer] = [this.#silent, this.#answered];
    return this.#system.choose({ order: this.#order, avoid, prefer });
  }

  /**
   * Members to ask now, each only once: those missing from a quorum without silent members. If there is no such quorum,
   * all that are left.
   */
  next(): readonly number[] {
    const wanted = this.isDone ? [] : (this.#choose() ?? this.#order);
    const now = wanted.filter((member) => !this.#asked.has(member));
    for (const member of now) this.#asked.add(member);
    assert(this.#asked.size <= this.#system.n, "every member is asked once");
    return now;
  }

  onAnswer(member: number): void {
    this.#silent.delete(member);
    this.#answered.add(member);
    this.#assertInvariants();
  }

  /** Marks a member as silent: it did not answer in time, or its answer is of no use. */
  onSilence(member: number): void {
    if (!this.#answered.has(member)) this.#silent.add(member);
    this.#assertInvariants();
  }

  #assertInvariants(): void {
    const { n, size } = this.#system;
    assert(
      this.#answered.size + this.#silent.size <= n,
      "a member answered or is silent, not both",
    );
    assert(!this.isDone || this.#answered.size >= size, "a quorum has its least size");
  }
}
