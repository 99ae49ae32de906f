import { uptime } from "node:os";
import { limits } from "../../../../core/base/index.ts";

/** The clocks of a machine, milliseconds. */
export interface MachineClocks {
  readonly wallMs: () => number;
  /** Monotonic, and cheap to read. It stands still while the machine is suspended. */
  readonly elapsedMs: () => number;
  /** Monotonic, and includes suspension. */
  readonly uptimeMs: () => number;
}

const systemClocks: MachineClocks = {
  wallMs: () => Date.now(),
  elapsedMs: () => performance.now(),
  uptimeMs: () => 1000 * uptime(),
};

/** A change of the wall clock by less than this is drift, milliseconds. */
const driftMs = 1000;

/**
 * The time that a writer signs. It is that of the wall clock, unless the wall clock has jumped far ahead: what was signed
 * cannot be taken back. It then goes on from the time before, until the jump is undone or confirmed.
 */
export class SteadyClock {
  readonly #clocks: MachineClocks;
  /** Wall clock minus monotonic clock: when it was last read, and when it was last followed. */
  #readOffsetMs: number;
  #followedOffsetMs: number;
  /** The latest time at which the machine may have booted. A clock that was set back may return to it. */
  #bootMs: number;

  constructor(clocks: MachineClocks = systemClocks) {
    this.#clocks = clocks;
    this.#readOffsetMs = clocks.wallMs() - clocks.elapsedMs();
    this.#followedOffsetMs = this.#readOffsetMs;
    this.#bootMs = clocks.wallMs() - clocks.uptimeMs();
  }

  /** POSIX milliseconds. */
  nowMs(): number {
    const wallMs = this.#clocks.wallMs();
    return wallMs - this.#ignoredAt(wallMs);
  }

  /** How far the wall clock is ahead of this one, milliseconds; 0 while it is followed. */
  get ignoredMs(): number {
    return this.#ignoredAt(this.#clocks.wallMs());
  }

  /** Follows the wall clock from its present time on. */
  confirm(): void {
    this.#readOffsetMs = this.#clocks.wallMs() - this.#clocks.elapsedMs();
    this.#followedOffsetMs = this.#readOffsetMs;
    this.distrustEarlier();
  }

  /** Makes a return to a time that the wall clock showed earlier count as a jump. */
  distrustEarlier(): void {
    this.#bootMs = this.nowMs() - this.#clocks.uptimeMs();
  }

  #ignoredAt(wallMs: number): number {
    const offsetMs = wallMs - this.#clocks.elapsedMs();
    if (Math.abs(offsetMs - this.#readOffsetMs) >= driftMs) {
      this.#readOffsetMs = offsetMs;
      const bootMs = wallMs - this.#clocks.uptimeMs();
      if (bootMs <= this.#bootMs + limits.clockAheadMs) {
        this.#bootMs = Math.max(this.#bootMs, bootMs);
        this.#followedOffsetMs = offsetMs;
      }
    }
    return Math.round(this.#readOffsetMs - this.#followedOffsetMs);
  }
}
