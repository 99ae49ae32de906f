import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { type HostClock, readClocks } from "../../../client/trees/index.ts";
import { every, type Service } from "../../../shared/async/index.ts";
import type { Log, Metrics } from "../../telemetry/index.ts";

/** Interval at which a writer compares the clocks, milliseconds. */
const compareEveryMs = 600_000;
/** The first time, all writers may be starting. */
const firstMs = 15_000;
/** A clock that is this far from the others is named, milliseconds. */
const namedMs = 1000;

/** A writer's clock, and how far it is ahead of most others. */
interface Deviation {
  readonly name: string;
  readonly aheadMs: number;
}

/** Returns how far each clock is ahead of the middle one. */
export function deviationsOf(clocks: readonly HostClock[]): readonly Deviation[] {
  const read = clocks.flatMap(({ name, offset }) =>
    offset === undefined ? [] : [{ name, atMs: (offset.fromMs + offset.toMs) / 2 }],
  );
  const sorted = read.map(({ atMs }) => atMs).sort((a, b) => a - b);
  const middle = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
  return read.map(({ name, atMs }) => ({ name, aheadMs: atMs - middle }));
}

interface WatchParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly log: Log;
  readonly metrics: Metrics;
}

/** Compares the clocks of the writers, because the order's time follows them. It names a wrong clock, and sets none. */
export class ClockWatch implements Service {
  readonly #of: WatchParts;
  /** The clocks that are wrong, as of the last comparison. Bound: one per writer. */
  #wrong: readonly Deviation[] = [];

  constructor(of: WatchParts) {
    this.#of = of;
  }

  /** Names the wrong clocks; `undefined` if there is none. */
  get note(): string | undefined {
    const told = this.#wrong.map(
      ({ name, aheadMs }) =>
        `the clock of ${name} is ${(Math.abs(aheadMs) / 1000).toFixed(1)} s ${aheadMs > 0 ? "ahead of" : "behind"} the others`,
    );
    return told.length === 0 ? undefined : told.join("; ");
  }

  start(signal: AbortSignal): void {
    const first = setTimeout(() => void this.compare(), firstMs).unref();
    signal.addEventListener("abort", () => clearTimeout(first), { once: true });
    void every(compareEveryMs, signal, () => this.compare());
  }

  async compare(): Promise<void> {
    const { network, verifier, log, metrics } = this.#of;
    const { clocks } = await readClocks({ network, verifier });
    const all = deviationsOf(clocks);
    for (const { name, aheadMs } of all) metrics.clockAhead.set({ writer: name }, aheadMs / 1000);
    const before = this.note;
    this.#wrong = all.filter(({ aheadMs }) => Math.abs(aheadMs) > namedMs);
    if (this.note !== undefined && this.note !== before) log.warn({}, this.note);
  }
}
