import { defined } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import {
  append,
  type Checkpoint,
  type Cosignature,
  cosign,
  emptyFrontier,
  type Frontier,
  rootOf,
  type Signer,
  writeNote,
} from "../../src/core/crypto/index.ts";

/** The writers of a network, with their cosigning keys. */
export interface Committee {
  readonly network: Network;
  cosigner(writer: number): Signer;
}

/** A transparency log whose checkpoints the writers cosign. */
export class Log {
  readonly #committee: Committee;
  frontier: Frontier = emptyFrontier;
  readonly #hashes = new Map<string, Uint8Array>();

  constructor(committee: Committee) {
    this.#committee = committee;
  }

  add(leaf: Uint8Array): number {
    const { frontier, stored } = append(this.frontier, leaf);
    for (const { level, index, hash } of stored) this.#hashes.set(`${level}/${index}`, hash);
    this.frontier = frontier;
    return frontier.size - 1;
  }

  readonly read = (level: number, index: number): Uint8Array =>
    defined(this.#hashes.get(`${level}/${index}`), "the hash of a complete subtree");

  get checkpoint(): Checkpoint {
    const { origin, epoch } = this.#committee.network;
    return { origin, epoch, size: this.frontier.size, root: rootOf(this.frontier) };
  }

  /** Signs the current checkpoint as one writer. */
  signature(writer: number, timeS: number): Cosignature {
    const { network } = this.#committee;
    const name = network.cosigners[writer]?.name ?? "";
    return cosign(this.checkpoint, { name, signer: this.#committee.cosigner(writer), timeS });
  }

  note(
    writers: readonly number[] = [0, 1, 2],
    timeOf: (writer: number) => number = (writer) => 100 + writer,
  ): string {
    const signatures = writers.map((writer) => this.signature(writer, timeOf(writer)));
    return writeNote(this.checkpoint, signatures, this.#committee.network.cosigners);
  }
}
