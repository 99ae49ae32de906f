import type { EpochNode } from "./epoch-realm.ts";

/** Frames that it remembers of each epoch. */
const keptMax = 200;

/** A cheating writer: with each frame it also sends one from the epoch before. */
export class Turncoat {
  readonly host: EpochNode;
  #epoch = 0;
  #said: Uint8Array[] = [];
  #old: readonly Uint8Array[] = [];
  #next = 0;

  constructor(host: EpochNode) {
    this.host = host;
  }

  /** Returns the old frame that goes out right after `frame`, if there is one. */
  beside(from: EpochNode, frame: Uint8Array): Uint8Array | undefined {
    if (from !== this.host) return undefined;
    if (from.epoch !== this.#epoch) {
      this.#epoch = from.epoch;
      this.#old = this.#said;
      this.#said = [];
    }
    if (this.#said.length < keptMax) this.#said.push(frame);
    return this.#old[this.#next++ % Math.max(1, this.#old.length)];
  }
}
