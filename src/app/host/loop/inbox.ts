import { type Author, assert, defined, limits } from "../../../core/base/index.ts";
import type { FollowerInput, HostInput } from "../../../core/replica/index.ts";

/** The inputs of a writer's or a follower's loop. */
export type LoopInput = HostInput | FollowerInput;

/** Most inputs and time that one loop iteration spends on this host and on each peer. The rest wait for the next one. */
const iterationMax = { local: { inputs: 512, ms: Infinity }, peer: { inputs: 64, ms: 25 } };

/** A FIFO queue. `#head` is the index of the next input. */
class InputQueue<Input extends LoopInput> {
  /**
   * Bound: `peerInboxBytesMax` per peer, after which the host stops reading that peer's socket. The host's own inputs
   * have no limit, but each iteration takes 512.
   */
  #inputs: Input[] = [];
  #head = 0;
  bytes = 0;

  get length(): number {
    return this.#inputs.length - this.#head;
  }

  push(input: Input): void {
    this.#inputs.push(input);
    this.bytes += queuedCost(input);
  }

  shift(): Input {
    const taken = defined(this.#inputs[this.#head++], "a queued input");
    this.bytes -= queuedCost(taken);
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
    return this.#queues().every(({ length }) => length === 0);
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

  /**
   * Takes the inputs of one iteration, round-robin over the queues. Inputs of the same queue stay in order. The time until
   * the caller asks for the next input is charged to the peer of the last one.
   */
  *take(elapsedMs: () => number = () => 0): Generator<Input> {
    let turns = this.#queues().map((queue) => {
      const { inputs, ms } = iterationMax[queue === this.#local ? "local" : "peer"];
      return { queue, inputs: Math.min(inputs, queue.length), ms };
    });
    while (turns.length > 0) {
      turns = turns.filter(({ inputs, ms }) => inputs > 0 && ms > 0);
      for (const turn of turns) {
        const startedMs = elapsedMs();
        yield turn.queue.shift();
        turn.inputs--;
        turn.ms -= elapsedMs() - startedMs;
      }
    }
  }
}

/** Memory that a queued input takes. A frame costs its overhead too, however short it is (pitfall 37e). */
function queuedCost(input: LoopInput): number {
  return input.type === "message" ? limits.frameOverheadBytes + input.frame.length : 0;
}
