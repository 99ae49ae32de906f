import { isAhead, noProgress } from "../broadcast/index.ts";
import type { SyncPosition } from "./contract.ts";

/** Age of the newest lease at which the hosts that this one hears from may be withholding commits, milliseconds. */
const staleMs = 150_000;
/** How long a host replays towards a later epoch before it also wants that epoch's snapshot, milliseconds. */
const replayMs = 10_000;
/** Pauses between visits that bring nothing, milliseconds. */
const pausesMs = { eager: 3000, current: 20_000, longest: 60_000 };

/**
 * - `behind`: the host has verified that it lacks something.
 * - `stale`: no quorum has lately confirmed that its state is the newest.
 * - `current`: otherwise.
 */
export type Standing = "behind" | "stale" | "current";

/** Derives a host's standing from its verified position, and from how long that has lasted. */
export class StandingTracker {
  #progress = noProgress;
  #leaseS = 0;
  /** When the lease last grew. Unlike its age, this does not depend on the wall clock. */
  #leasedMs: number | undefined;
  #currentMs: number | undefined;
  #staleSinceMs: number | undefined;
  #laterEpochSinceMs: number | undefined;

  /** Returns whether the host has advanced since the last call. */
  observe(position: SyncPosition, nowMs: number): boolean {
    const { progress, leaseS, laterEpochAfter } = position;
    const hasAdvanced = isAhead(progress, this.#progress);
    if (this.#leasedMs === undefined || leaseS !== this.#leaseS) this.#leasedMs = nowMs;
    [this.#progress, this.#leaseS] = [progress, leaseS];
    if (this.standing(position, nowMs) === "stale") this.#staleSinceMs ??= nowMs;
    else this.#staleSinceMs = undefined;
    if (this.#currentMs === undefined || this.standing(position, nowMs) === "current")
      this.#currentMs = nowMs;
    if (laterEpochAfter === undefined) this.#laterEpochSinceMs = undefined;
    else this.#laterEpochSinceMs ??= nowMs;
    return hasAdvanced;
  }

  standing(position: SyncPosition, nowMs: number): Standing {
    if (position.isBehind || position.laterEpochAfter !== undefined) return "behind";
    return position.leaseAgeMs > staleMs || this.isStarved(nowMs) ? "stale" : "current";
  }

  /** Whether the host has been running for long without getting a newer lease. */
  isStarved(nowMs: number): boolean {
    return nowMs > (this.#leasedMs ?? nowMs) + staleMs;
  }

  /** Whether the host's sources have failed for long to bring it a new lease, or to make it current. */
  isStranded(nowMs: number): boolean {
    return this.isStarved(nowMs) || nowMs > (this.#currentMs ?? nowMs) + staleMs;
  }

  /** Whether replay has had its time to reach the later epoch. */
  isReplayOverdue(nowMs: number): boolean {
    return nowMs >= (this.#laterEpochSinceMs ?? Number.POSITIVE_INFINITY) + replayMs;
  }

  /**
   * The pause between two visits that bring nothing. Readers back off while their lease is stale: when a network halts,
   * all of them turn to the committee.
   */
  pauseMs(position: SyncPosition, { isCommittee, nowMs }: PauseContext): number {
    const standing = this.standing(position, nowMs);
    if (standing === "behind" || position.awaitsSplit) return pausesMs.eager;
    if (standing === "current")
      return position.isWriter && isCommittee ? pausesMs.eager : pausesMs.current;
    if (position.isWriter) return pausesMs.eager;
    const backoffMs = (nowMs - (this.#staleSinceMs ?? nowMs)) / 4;
    return Math.min(pausesMs.longest, Math.max(pausesMs.eager, backoffMs));
  }
}

interface PauseContext {
  readonly isCommittee: boolean;
  readonly nowMs: number;
}

export const eagerPauseMs: number = pausesMs.eager;
