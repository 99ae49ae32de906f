import { type Author, assert, limits } from "../../../core/base/index.ts";
import type { FollowerInput, HostInput } from "../../../core/replica/index.ts";

/** The inputs of a writer's or a follower's loop. */
export type LoopInput = HostInput | FollowerInput;

/** Inputs of this host itself, and of each peer, that one turn takes at most. The others wait for the next turn. */
const turnMax = { own: 512, peer: 64 };

/** A FIFO queue. `#at` is the index of the next input. */
class Line<Input extends LoopInput> {
  /**
   * Bound: per peer: `peerInboxBytesMax`, then the host stops reading its socket. The host's own inputs have no limit,
   * but each turn takes 512.
   */
  #inputs: Input[] = [];
  #at = 0;
  bytes = 0;

  get isEmpty(): boolean {
    return this.#at === this.#inputs.length;
  }

  push(input: Input): void {
    this.#inputs.push(input);
    this.bytes += costOf(input);
  }

  take(most: number): Input[] {
    const taken = this.#inputs.slice(this.#at, this.#at + most);
    this.#at += taken.length;
    for (const input of taken) this.bytes -= costOf(input);
    assert(this.bytes >= 0, "no more is taken than was put in");
    // Dropping taken inputs only once they are half of the array keeps the cost per input constant.
    if (2 * this.#at >= this.#inputs.length) {
      this.#inputs = this.#inputs.slice(this.#at);
      this.#at = 0;
    }
    return taken;
  }
}

/**
 * Queues the inputs of a loop: one queue for each peer, and one for this host itself. Peers take turns, one input each,
 * so none delays another however much it sends. A frame costs its overhead in memory too, not only its length.
 */
export class Inbox<Input extends LoopInput> {
  readonly #own = new Line<Input>();
  /** Bound: one queue per writer; it stays when the link is gone. */
  readonly #peers = new Map<Author, Line<Input>>();

  get isEmpty(): boolean {
    return this.#lines().every((line) => line.isEmpty);
  }

  #lines(): Line<Input>[] {
    return [this.#own, ...this.#peers.values()];
  }

  #lineOf(input: Input): Line<Input> {
    if (!("peer" in input)) return this.#own;
    const line = this.#peers.get(input.peer) ?? new Line<Input>();
    this.#peers.set(input.peer, line);
    return line;
  }

  push(input: Input): void {
    this.#lineOf(input).push(input);
  }

  /** Bytes of a peer's queued frames, with the overhead of each frame. */
  waiting(peer: Author): number {
    return this.#peers.get(peer)?.bytes ?? 0;
  }

  /** Takes the inputs of one turn, one from each queue in rotation. Inputs of the same queue stay in order. */
  take(): Input[] {
    const turns = this.#lines().map((line) =>
      line.take(line === this.#own ? turnMax.own : turnMax.peer),
    );
    const taken: Input[] = [];
    const longest = Math.max(...turns.map(({ length }) => length));
    for (let i = 0; i < longest; i++)
      for (const inputs of turns) {
        const input = inputs[i];
        if (input !== undefined) taken.push(input);
      }
    return taken;
  }
}

/** Memory that a queued input takes. A frame costs its overhead too, however short it is (pitfall 37e). */
function costOf(input: LoopInput): number {
  return input.type === "message" ? limits.frameOverheadBytes + input.frame.length : 0;
}
