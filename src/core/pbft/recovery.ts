import { type Author, equalBytes } from "../base/index.ts";
import type { RoundState } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import type { Status } from "./messages.ts";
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
 * With f = 0 they cannot. But then every certificate has the votes of all writers, so one intact writer prevents a fork.
 * The writer only waits until it has reached the heights that all peers report.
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

  /** Whether the writer waits for a request of its own to be ordered. */
  get needsRequest(): boolean {
    return this.isActive && this.#config.f > 0;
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

  /** Ends the recovery if the writer may vote above the height `decided`. Returns whether it did. */
  tryEnd(decided: number, peers: readonly Pick<Status, "decided" | "isRecovering">[]): boolean {
    const hasReachedAll =
      peers.length === this.#config.keys.length - 1 &&
      peers.every((peer) => peer.decided <= decided) &&
      peers.some(({ isRecovering }) => !isRecovering);
    const isSafe = this.#config.f > 0 ? this.#isNonceOrdered : hasReachedAll;
    if (!this.isActive || !isSafe) return false;
    this.#phase = "recovered";
    return true;
  }
}
