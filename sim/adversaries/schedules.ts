import { runInThreads } from "../threads.ts";
import { splitsPerRound, swapCopies, TwinsScenario, twinsConfig } from "./twins.ts";

const rounds = 4;
const schedules = splitsPerRound ** rounds;
const schedulesPerJob = 512;

/** A range of schedules. The digits of a schedule's number are the partitions of its rounds. */
export interface SchedulesJob {
  readonly from: number;
  readonly leaders: number;
  readonly twin: number;
  /** Only one schedule in `every` runs. */
  readonly every: number;
}

export interface SchedulesResult {
  readonly run: number;
  readonly failures: readonly string[];
}

function decodeSchedule(schedule: number): number[] {
  const splits: number[] = [];
  for (let rest = schedule, i = 0; i < rounds; i++) {
    splits.push(rest % splitsPerRound);
    rest = Math.floor(rest / splitsPerRound);
  }
  return splits;
}

function encodeSchedule(splits: readonly number[]): number {
  return splits.reduceRight((number, split) => number * splitsPerRound + split, 0);
}

/** Runs a range of schedules. If two differ only in the order of the two copies, only one of them runs. */
export function runSchedules({ from, leaders, twin, every }: SchedulesJob): SchedulesResult {
  const config = twinsConfig(leaders);
  const failures: string[] = [];
  let run = 0;
  for (let schedule = from; schedule < Math.min(from + schedulesPerJob, schedules); schedule++) {
    const splits = decodeSchedule(schedule);
    if (schedule % every !== 0) continue;
    if (encodeSchedule(splits.map(swapCopies)) < schedule) continue;
    run++;
    const { failure } = new TwinsScenario(config, splits, twin).run();
    if (failure !== undefined)
      failures.push(
        `splits ${splits.join(" ")}, writer ${twin} twice, ${leaders} leaders: ${failure}`,
      );
  }
  return { run, failures };
}

/** Runs every partition of five instances of four writers in each of four rounds, or one schedule in `every`. */
export async function allSchedules(options: Omit<SchedulesJob, "from">): Promise<SchedulesResult> {
  const failures: string[] = [];
  let from = 0;
  let run = 0;
  const nextJob = (): SchedulesJob | undefined => {
    if (from >= schedules) return undefined;
    from += schedulesPerJob;
    return { ...options, from: from - schedulesPerJob };
  };
  await runInThreads<SchedulesJob, SchedulesResult>(nextJob, (_, result) => {
    if (result instanceof Error) throw result;
    run += result.run;
    failures.push(...result.failures);
  });
  return { run, failures };
}
