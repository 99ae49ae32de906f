import { type Author, assert, limits } from "../../../core/base/index.ts";
import type { FollowerInput, HostInput } from "../../../core/replica/index.ts";

/** The inputs of a writer's or a follower's loop. */
export type LoopInput = HostInput | FollowerInput;

/**
 * Most inputs that one loop iteration takes from this host and from each peer. The rest wait for the next iteration.
 */
const inputsPerIterationMax = { local: 512, peer: 64 };

/** A FIFO queue. `#head` is the index of the next input. */
class InputQueue<Input extends LoopInput> {
  /**
   * Bound: `peerInboxBytesMax` per peer, after which the host stops reading that peer's socket. The host's own inputs
   * have no limit, but each iteration takes 512.
   */
  #inputs: Input[] = [];
  #head = 0;
  bytes = 0;

  get isEmpty(): boolean {
    return this.#head === this.#inputs.length;
  }

  push(input: Input): void {
    this.#inputs.push(input);
    this.bytes += queuedCost(input);
  }

  take(max: number): Input[] {
    const taken = this.#inputs.slice(this.#head, this.#head + max);
    this.#head += taken.length;
    for (const input of taken) this.bytes -= queuedCost(input);
    assert(this.bytes >= 0, "the queued bytes are never negative");
    // Dropping taken inputs only once they are half of the array keeps the cost per input constant.
    if (2 * this.#head >= this.#inputs.length) {
      this.#inputs = this.#inputs.slice(this.#head);
      this.#head = 0;
    }
    return taken;
  }
}

/**
 * Queues the inputs of a loop: one queue for each peer, and one for this host itself. The queues are served
 * round-robin, one input each, so no peer delays another however much it sends. A frame is charged for its overhead in
 * memory as well as its length.
 */
export class Inbox<Input extends LoopInput> {
  readonly #local = new InputQueue<Input>();
  /** Bound: one queue per writer; it stays when the link is gone. */
  readonly #peers = new Map<Author, InputQueue<Input>>();

  get isEmpty(): boolean {
    return this.#queues().every((queue) => queue.isEmpty);
  }

  #queues(): InputQueue<Input>[] {
    return [this.#local, ...this.#peers.values()];
  }

  #queueFor(input: Input): InputQueue<Input> {
    if (!("peer" in input)) return this.#local;
    const queue = this.#peers.get(input.peer) ?? new InputQueue<Input>();
    this.#peers.set(input.peer, queue);
    return queue;
  }

  push(input: Input): void {
    this.#queueFor(input).push(input);
  }

  /** Bytes of a peer's queued frames, with the overhead of each frame. */
  queuedBytes(peer: Author): number {
    return this.#peers.get(peer)?.bytes ?? 0;
  }

  /** Takes the inputs of one iteration, round-robin over the queues. Inputs of the same queue stay in order. */
  take(): Input[] {
    const batches = this.#queues().map((queue) =>
      queue.take(queue === this.#local ? inputsPerIterationMax.local : inputsPerIterationMax.peer),
    );
    const taken: Input[] = [];
    const longest = Math.max(...batches.map(({ length }) => length));
    for (let i = 0; i < longest; i++)
      for (const inputs of batches) {
        const input = inputs[i];
        if (input !== undefined) taken.push(input);
      }
    return taken;
  }
}

/** Memory that a queued input takes. A frame costs its overhead too, however short it is (pitfall 37e). */
function queuedCost(input: LoopInput): number {
  return input.type === "message" ? limits.frameOverheadBytes + input.frame.length : 0;
}
