import { limits } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { type HostClock, readClocks } from "../../../client/verify/index.ts";
import { every, type Service } from "../../../shared/async/index.ts";
import type { Log, Metrics } from "../../telemetry/index.ts";
import type { SteadyClock } from "./steady-clock.ts";

/** Interval at which a writer compares the clocks, milliseconds. */
const compareEveryMs = 600_000;
/** Delay before the first comparison, since all writers may be starting; milliseconds. */
const firstMs = 15_000;
/** Interval at which a writer whose clock has jumped asks the others, milliseconds. */
const confirmEveryMs = 5000;
/** A clock that is this far from the others is reported, milliseconds. */
const toleranceMs = 1000;

/** A writer's clock, and how far it is ahead of the median. */
interface Deviation {
  readonly name: string;
  readonly aheadMs: number;
}

/** Returns how far each clock is ahead of the median. */
export function deviationsOf(clocks: readonly HostClock[]): readonly Deviation[] {
  const offsets = clocks.flatMap(({ name, offset }) =>
    offset === undefined ? [] : [{ name, atMs: (offset.fromMs + offset.toMs) / 2 }],
  );
  const sorted = offsets.map(({ atMs }) => atMs).sort((a, b) => a - b);
  const median = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
  return offsets.map(({ name, atMs }) => ({ name, aheadMs: atMs - median }));
}

interface ClockWatchDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly clock: SteadyClock;
}

/**
 * Compares the clocks of the writers, because order time follows them. It reports a wrong clock, and never sets one.
 * It confirms a jump of this host's clock to a time that more than f other writers have.
 */
export class ClockWatch implements Service {
  readonly #deps: ClockWatchDeps;
  /** The clocks that are wrong, as of the last comparison. Bound: one per writer. */
  #wrong: readonly Deviation[] = [];

  constructor(deps: ClockWatchDeps) {
    this.#deps = deps;
  }

  /** Describes the wrong clocks; `undefined` if there is none. */
  get note(): string | undefined {
    const descriptions = this.#wrong.map(
      ({ name, aheadMs }) =>
        `the clock of ${name} is ${(Math.abs(aheadMs) / 1000).toFixed(1)} s ${aheadMs > 0 ? "ahead of" : "behind"} the others`,
    );
    return descriptions.length === 0 ? undefined : descriptions.join("; ");
  }

  start(signal: AbortSignal): void {
    const first = setTimeout(() => void this.compare(), firstMs).unref();
    signal.addEventListener("abort", () => clearTimeout(first), { once: true });
    void every(compareEveryMs, signal, () => this.compare());
    void every(confirmEveryMs, signal, () => this.#confirmJump());
    // The clock was right when the epoch began, or administrators have reset the time to it.
    const { network, clock } = this.#deps;
    if (Math.abs(network.startMs - clock.nowMs()) <= limits.clockAheadMs) clock.distrustEarlier();
  }

  async #confirmJump(): Promise<void> {
    const { network, verifier, clock } = this.#deps;
    if (clock.ignoredMs === 0) return;
    const isNear = (ms: number): boolean => Math.abs(ms) <= limits.clockAheadMs;
    const { ignoredMs } = clock;
    const { clocks } = await readClocks({ network, verifier });
    // This host's own response has the time before the jump.
    const agreeing = clocks.filter(({ offset }) => offset && isNear(offset.fromMs)).length;
    const isConfirmed = agreeing > network.faults.f;
    if (isConfirmed && clock.ignoredMs === ignoredMs) clock.confirm();
  }

  async compare(): Promise<void> {
    const { network, verifier, log, metrics } = this.#deps;
    const { clocks } = await readClocks({ network, verifier });
    const deviations = deviationsOf(clocks);
    for (const { name, aheadMs } of deviations)
      metrics.clockAhead.set({ writer: name }, aheadMs / 1000);
    const previousNote = this.note;
    this.#wrong = deviations.filter(({ aheadMs }) => Math.abs(aheadMs) > toleranceMs);
    if (this.note !== undefined && this.note !== previousNote) log.warn({}, this.note);
  }
}
