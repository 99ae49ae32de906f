/** Rounds from a block until its submitters learn that it is ordered, and so send more. */
const pipelineRounds = 4;
/** Payload up to this size, in bytes, is never held back, and does not count as load. */
const lightBytesMax = 32_768;
/** A burst is not spread if the last three rounds took less than this, in milliseconds: the CPU is the likely limit. */
const fastRoundsMs = 200;
/** Under load, the leader timeout grows to at most this multiple. */
const timeoutFactorMax = 4;

/**
 * Adapts a writer's rounds to the payload of its own recent blocks.
 *
 * Clients send more when a commit answers them, so payload arrives in bursts. If one block took a whole burst, the links
 * would idle during the empty rounds that commit it, and that commit would cause the next burst.
 */
export class BlockLoad {
  /** Payload sizes and times of the own blocks that are probably not ordered yet. Bound: below `pipelineRounds`. */
  #recent: readonly { readonly bytes: number; readonly atMs: number }[] = [];

  onSigned(payloadBytes: number, nowMs: number): void {
    this.#recent = [...this.#recent, { bytes: payloadBytes, atMs: nowMs }].slice(
      1 - pipelineRounds,
    );
  }

  /** The payload size at which the next block takes no further submission: an even share of all unordered payload. */
  targetBytes(queuedBytes: number, nowMs: number): number {
    const oldest = this.#recent.at(1 - pipelineRounds);
    if (oldest !== undefined && nowMs - oldest.atMs < fastRoundsMs) return Number.POSITIVE_INFINITY;
    return Math.max(lightBytesMax, (queuedBytes + this.#recentBytes) / pipelineRounds);
  }

  /**
   * The leader timeout of a round whose quorum took `quorumMs` from the own block. On full links the last block of a
   * round is often that much later again, and a leader that some writers skip delays all commits by several rounds.
   */
  leaderTimeoutMs(configuredMs: number, quorumMs: number): number {
    if (this.#recentBytes <= lightBytesMax) return configuredMs;
    return Math.min(timeoutFactorMax * configuredMs, configuredMs + 2 * Math.max(0, quorumMs));
  }

  get #recentBytes(): number {
    return this.#recent.reduce((sum, { bytes }) => sum + bytes, 0);
  }
}
