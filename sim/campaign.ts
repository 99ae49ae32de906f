import { protocolVersions } from "../src/core/base/index.ts";
import { describePlan, type PlanOptions, planOf } from "./consensus/plan.ts";
import { runInThreads } from "./threads.ts";

/** A seed, and the parts of its plan that are fixed instead of drawn at random. */
export interface Job {
  readonly seed: number;
  readonly options: PlanOptions;
}

/** What a worker thread reports about a seed. */
export interface SeedReport {
  readonly failure: string | undefined;
  readonly simulatedMs: number;
  readonly messages: number;
  readonly heights: number;
  readonly trace: string;
  readonly reached: readonly string[];
  readonly misbehaviours: readonly string[];
}

/** The result of one seed. */
export interface SeedResult extends Job, SeedReport {
  readonly plan: string;
  readonly isRealCrypto: boolean;
}

export interface CampaignResult {
  readonly seeds: number;
  readonly simulatedS: number;
  readonly wallS: number;
  readonly failures: readonly SeedResult[];
  /** State → number of seeds that reached it. */
  readonly reached: ReadonlyMap<string, number>;
  readonly misbehaviours: ReadonlyMap<string, number>;
}

/** A job to run. The second run of a seed carries the trace of the first. */
interface Run extends Job {
  readonly firstTrace?: string;
}

/**
 * Whether a seed runs a second time, usually in another thread: it must produce the same trace. The divisor is prime, so
 * that {@link seedsFrom} gives such seeds to every kind of world.
 */
export function runsTwice(seed: number): boolean {
  return seed % 59 === 0;
}

/** Runs jobs on all cores until none is left or the time is up. */
export async function campaign(options: {
  readonly jobs: Iterator<Job>;
  /** No new job starts after this many wall-clock milliseconds. */
  readonly forMs?: number;
  /** Called with every seed, and again if its second run differs. */
  readonly onSeed?: (result: SeedResult, done: number) => void;
}): Promise<CampaignResult> {
  const startedMs = performance.now();
  const endMs = startedMs + (options.forMs ?? Number.POSITIVE_INFINITY);
  const tally = new Tally();
  const nextRun = (): Run | undefined => {
    const rerun = tally.reruns.pop();
    if (rerun !== undefined || performance.now() > endMs) return rerun;
    const next = options.jobs.next();
    return next.done === true ? undefined : next.value;
  };
  await runInThreads<Run, SeedReport>(nextRun, (run, report) => {
    const result = tally.count(run, toResult(run, report));
    if (result !== undefined) options.onSeed?.(result, tally.seeds);
  });
  const { seeds, simulatedMs, failures, reached, misbehaviours } = tally;
  const wallS = (performance.now() - startedMs) / 1000;
  return {
    seeds,
    simulatedS: simulatedMs / 1000,
    wallS,
    failures,
    reached,
    misbehaviours,
  };
}

/** Defaults for the counters of a report, for worlds that do not count them. */
export const emptyReport = { messages: 0, heights: 0, reached: [], misbehaviours: [] } as const;

function toResult({ seed, options }: Job, report: SeedReport | Error): SeedResult {
  const plan = planOf(seed, options);
  const isPlanned = options.epochs !== true && options.registers !== true;
  const details = {
    seed,
    options,
    isRealCrypto: isPlanned && plan.isRealCrypto,
    plan: isPlanned
      ? describePlan(plan)
      : `${options.epochs ? "epochs" : "registers"}, seed ${seed}`,
  };
  if (!(report instanceof Error)) return { ...details, ...report };
  const failure = `crash of the simulation: ${report.stack}`;
  return { ...details, ...emptyReport, failure, simulatedMs: 0, trace: "" };
}

/** Aggregates the results of seeds, and schedules their second runs. */
class Tally {
  seeds = 0;
  simulatedMs = 0;
  readonly failures: SeedResult[] = [];
  readonly reached = new Map<string, number>();
  readonly misbehaviours = new Map<string, number>();
  readonly reruns: Run[] = [];

  /** Counts a result. Returns it, or undefined if it comes from a second run that is equal to the first. */
  count({ firstTrace }: Run, result: SeedResult): SeedResult | undefined {
    const { seed, options, trace, failure, reached, misbehaviours } = result;
    if (firstTrace === trace && failure === undefined) return undefined;
    if (firstTrace !== undefined) {
      const mismatch = { ...result, failure: failure ?? "D: two runs of the same seed differ" };
      this.failures.push(mismatch);
      return mismatch;
    }
    this.seeds++;
    this.simulatedMs += result.simulatedMs;
    if (failure !== undefined) this.failures.push(result);
    else if (runsTwice(seed)) this.reruns.push({ seed, options, firstTrace: trace });
    for (const state of reached) this.reached.set(state, (this.reached.get(state) ?? 0) + 1);
    for (const name of misbehaviours)
      this.misbehaviours.set(name, (this.misbehaviours.get(name) ?? 0) + 1);
    return result;
  }
}

function optionsForSeed(seed: number): PlanOptions {
  const stress = seed % 7 < 4 ? {} : ({ stress: true } as const);
  if (seed % 3 === 0) return { epochs: true, ...stress };
  // Register worlds are cheap: many of them cost as much as one of the others.
  if (seed % 5 === 0) return { registers: true };
  if (seed % 3 === 1) return stress;
  return { consensus: seed % 2 === 0 ? "pbft" : "collector", ...stress };
}

/**
 * Yields the seeds from `first` on. A third simulate epoch changes, and some simulate registers. The others have one
 * committee, which in half of them uses an algorithm with a primary. Three in seven worlds with writers are under stress.
 */
export function* seedsFrom(first: number, count = Number.POSITIVE_INFINITY): Generator<Job> {
  for (let seed = first; seed < first + count; seed++)
    yield { seed, options: optionsForSeed(seed) };
}

const defaultWorlds = [4, 4, 4, 4, 7, 7, 7, 13, "epochs", "epochs"] as const;

/** Like {@link seedsFrom}, but all worlds begin with the algorithm and the protocol version of a new network. */
export function* defaultSeedsFrom(first: number, count?: number): Generator<Job> {
  for (const { seed, options } of seedsFrom(first, count)) {
    const world = defaultWorlds[seed % defaultWorlds.length] ?? 4;
    const kind = world === "epochs" ? ({ epochs: true } as const) : { n: world };
    const stress = options.stress && { stress: options.stress };
    yield {
      seed,
      options: { consensus: "pbft", protocol: protocolVersions.newest, ...kind, ...stress },
    };
  }
}
