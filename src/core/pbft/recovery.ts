import { Author, equalBytes } from "../base/index.ts";
import type { RoundState } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import type { Peer } from "./peers.ts";
import type { Request } from "./request.ts";
import { compareVotes, type Vote } from "./vote.ts";

/** Whether a vote is later than all that a writer knows it has signed. */
export function isBeyond(vote: Vote, { last, roundChange, prepare, commit }: RoundState): boolean {
  const actions = [roundChange, prepare, commit].filter((action) => action !== undefined);
  return vote.height > last.index && actions.every((action) => compareVotes(vote, action.vote) > 0);
}

/**
 * Keeps a writer that may have forgotten a vote from contradicting it. Such a writer votes only above the height that
 * orders a request with the nonce of this process. Its former process ended before that nonce existed, so it never
 * decided that height, and never voted above it. The other n−f writers decide the height alone.
 *
 * If more than f writers recover at once, the others are no quorum, and `seconding.ts` applies.
 */
export class Recovery {
  readonly #config: PbftConfig;
  readonly #self: Author;
  readonly #nonce: Uint8Array;
  #phase: "intact" | "recovering" | "recovered" = "intact";
  #isNonceOrdered = false;

  constructor(config: PbftConfig, self: Author, nonce: Uint8Array) {
    this.#config = config;
    this.#self = self;
    this.#nonce = nonce;
  }

  get isActive(): boolean {
    return this.#phase === "recovering";
  }

  /** One recovery covers all that earlier processes have signed, so there is no second one. */
  get mayBegin(): boolean {
    return this.#phase === "intact";
  }

  /** The number of peers on which it depends. */
  get peersNeeded(): number {
    return Math.max(1, Math.min(this.#config.quorum, this.#config.keys.length - 1));
  }

  begin(): void {
    this.#phase = "recovering";
  }

  onOrdered({ author, nonce }: Request): void {
    if (author === this.#self && equalBytes(nonce, this.#nonce)) this.#isNonceOrdered = true;
  }

  /** Ends the recovery if the last batch has the nonce. Returns whether it did. */
  tryEnd(): boolean {
    if (!this.isActive || !this.#isNonceOrdered) return false;
    this.#phase = "recovered";
    return true;
  }

  /**
   * The writers that are not recovering, if they are no quorum, but enough that every quorum has one of them. A writer
   * without a link counts as intact, so nothing is seconded without it.
   */
  intactMinority(peers: readonly Peer[]): readonly Author[] | undefined {
    const { keys, f, quorum } = this.#config;
    const recovering = peers.filter(({ isRecovering }) => isRecovering).map(({ author }) => author);
    if (this.isActive) recovering.push(this.#self);
    if (recovering.length <= f || recovering.length >= quorum) return undefined;
    return keys.map((_, i) => Author(i)).filter((author) => !recovering.includes(author));
  }
}
