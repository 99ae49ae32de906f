import type { Author } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import { type Verifier, verifyCosignature } from "../crypto/index.ts";
import type { SizedCosignature } from "./cosigning.ts";
import type { Executor } from "./executor.ts";

/**
 * Detects that a quorum of the other writers has a different log from this host's. Such logs differ in their sizes too,
 * so their cosignatures need not be for any checkpoint that this host has open.
 */
export class DivergenceDetector {
  readonly #network: Network;
  readonly #verifier: Verifier;
  readonly #executor: Executor;
  /**
   * Each writer's oldest cosignature for a size that this host has not reached. The oldest suffices, because logs that
   * differ never agree again. Bound: one per writer.
   */
  readonly #ahead = new Map<Author, SizedCosignature>();
  /** Bound: one per writer. */
  readonly #dissenters = new Set<Author>();
  #certifiedSize: number;

  constructor(network: Network, verifier: Verifier, executor: Executor) {
    this.#network = network;
    this.#verifier = verifier;
    this.#executor = executor;
    this.#certifiedSize = network.parent?.at.size ?? 0;
  }

  /** Whether so many writers cosigned another log that they certify it without this host. */
  get hasDiverged(): boolean {
    return this.#dissenters.size >= this.#network.quorum;
  }

  onCosignature(author: Author, cosignature: SizedCosignature): void {
    if (cosignature.size <= this.#executor.state.log.size) this.#compare(author, cosignature);
    else if (!this.#ahead.has(author)) this.#ahead.set(author, cosignature);
  }

  /** Compares the cosignatures that execution has reached. */
  onExecuted(): void {
    for (const [author, cosignature] of this.#ahead) {
      if (cosignature.size > this.#executor.state.log.size) continue;
      this.#ahead.delete(author);
      this.#compare(author, cosignature);
    }
  }

  /** A quorum cosigned this host's own log of this size. */
  onCertified(size: number): void {
    this.#certifiedSize = size;
    this.#dissenters.clear();
  }

  #compare(author: Author, { size, root, timeS, signature }: SizedCosignature): void {
    if (size <= this.#certifiedSize || this.#dissenters.has(author)) return;
    const { origin, epoch, cosigners } = this.#network;
    const cosigner = cosigners[author];
    if (cosigner === undefined || this.#executor.hasComputed({ size, root })) return;
    const isSigned = verifyCosignature(
      { origin, epoch, size, root },
      { name: cosigner.name, timeS, signature },
      { cosigner, verifier: this.#verifier },
    );
    if (isSigned) this.#dissenters.add(author);
  }
}
