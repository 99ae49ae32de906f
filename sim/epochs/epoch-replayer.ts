import type { EpochNode } from "./epoch-world-context.ts";

/** Number of frames that it records in each epoch. */
const recordedMax = 200;

/** A Byzantine writer: with each frame it also replays one from the previous epoch. */
export class EpochReplayer {
  readonly host: EpochNode;
  #epoch = 0;
  #recorded: Uint8Array[] = [];
  #previous: readonly Uint8Array[] = [];
  #next = 0;

  constructor(host: EpochNode) {
    this.host = host;
  }

  /** Returns the old frame to send right after `frame`, if there is one. */
  replayAfter(from: EpochNode, frame: Uint8Array): Uint8Array | undefined {
    if (from !== this.host) return undefined;
    if (from.epoch !== this.#epoch) {
      this.#epoch = from.epoch;
      this.#previous = this.#recorded;
      this.#recorded = [];
    }
    if (this.#recorded.length < recordedMax) this.#recorded.push(frame);
    return this.#previous[this.#next++ % Math.max(1, this.#previous.length)];
  }
}
