import { parentPort } from "node:worker_threads";
import { runSchedules, type SchedulesJob } from "./adversaries/schedules.ts";
import { emptyReport, type Job, type SeedReport } from "./campaign.ts";
import { planOf } from "./consensus/plan.ts";
import { runPlan } from "./consensus/run.ts";
import { runEpochs } from "./epochs/epoch-run.ts";
import { runRegisters } from "./registers/register-run.ts";

/**
 * Runs the jobs of a campaign in a thread, one after the other. An error ends the thread, and the parent reports it.
 */
parentPort?.on("message", async (job: Job | SchedulesJob) =>
  parentPort?.postMessage("seed" in job ? await runJob(job) : runSchedules(job)),
);

function runJob(job: Job): Promise<SeedReport> {
  if (job.options.epochs === true) return runEpochJob(job);
  return job.options.registers === true ? runRegisterJob(job) : runConsensusJob(job);
}

async function runConsensusJob({ seed, options }: Job): Promise<SeedReport> {
  const outcome = await runPlan(planOf(seed, options));
  const { failure, simulatedMs, trace, reached, misbehaviours, messages, heights } = outcome;
  const expected = outcome.expected === undefined ? [] : [`open fault: ${outcome.expected.fault}`];
  const states = {
    reached: [...reached.keys(), ...expected],
    misbehaviours: [...misbehaviours.keys()],
  };
  return { failure, simulatedMs, trace, messages, heights, ...states };
}

async function runRegisterJob({ seed }: Job): Promise<SeedReport> {
  const { violation: failure, simulatedMs, trace, operations, drawn } = await runRegisters(seed);
  const reached = [...drawn].map((kind) => `registers: ${kind}`);
  return { ...emptyReport, failure, simulatedMs, trace, messages: operations, reached };
}

async function runEpochJob({ seed, options }: Job): Promise<SeedReport> {
  const outcome = await runEpochs(seed, options);
  const { violation: failure, simulatedMs, trace, acknowledged, drawn } = outcome;
  const reached = [...drawn].map((kind) => `epochs: ${kind}`);
  return { ...emptyReport, failure, simulatedMs, trace, messages: acknowledged, reached };
}
