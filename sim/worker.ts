import { parentPort } from "node:worker_threads";
import { runSchedules, type SchedulesJob } from "./adversaries/schedules.ts";
import { type Job, nothing, type SeedReport } from "./campaign.ts";
import { planOf } from "./consensus/plan.ts";
import { runPlan } from "./consensus/run.ts";
import { runEpochs } from "./epochs/epoch-run.ts";
import { runRegisters } from "./registers/register-run.ts";

/** Runs the jobs of a campaign in a thread, one after the other. An error ends the thread and is reported there. */
parentPort?.on("message", async (job: Job | SchedulesJob) =>
  parentPort?.postMessage("seed" in job ? await reportOf(job) : runSchedules(job)),
);

function reportOf(job: Job): Promise<SeedReport> {
  if (job.options.epochs === true) return epochs(job);
  return job.options.registers === true ? registers(job) : hosts(job);
}

async function hosts({ seed, options }: Job): Promise<SeedReport> {
  const outcome = await runPlan(planOf(seed, options));
  const { failure, simulatedMs, trace, reached, misdeeds, messages, heights } = outcome;
  const states = { reached: [...reached.keys()], misdeeds: [...misdeeds.keys()] };
  return { failure, simulatedMs, trace, messages, heights, ...states };
}

async function registers({ seed }: Job): Promise<SeedReport> {
  const { violation: failure, simulatedMs, trace, operations, drawn } = await runRegisters(seed);
  const reached = [...drawn].map((kind) => `registers: ${kind}`);
  return { ...nothing, failure, simulatedMs, trace, messages: operations, reached };
}

async function epochs({ seed, options }: Job): Promise<SeedReport> {
  const outcome = await runEpochs(seed, options.consensus);
  const { violation: failure, simulatedMs, trace, acknowledged, drawn } = outcome;
  const reached = [...drawn].map((kind) => `epochs: ${kind}`);
  return { ...nothing, failure, simulatedMs, trace, messages: acknowledged, reached };
}
