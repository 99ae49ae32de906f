import { once } from "node:events";
import { availableParallelism } from "node:os";
import { fileURLToPath } from "node:url";
import { Worker } from "node:worker_threads";

const workerFile = fileURLToPath(new URL("./worker.js", import.meta.url));

/** Number of jobs after which a thread is replaced: its memory is only released when it ends. */
const jobsPerThread = 200;

/** A job that takes longer is in an endless loop. The slowest seeds take a few minutes on a busy machine. */
const jobMaxMs = 30 * 60_000;

/**
 * Runs jobs in as many threads as there are cores (`worker.ts`), until `nextJob` returns undefined. `onEnd` gets each
 * job with its result, or with the error that ended its thread; a new thread then continues.
 */
export async function runInThreads<Job, Result>(
  nextJob: () => Job | undefined,
  onEnd: (job: Job, result: Result | Error) => void,
): Promise<void> {
  const runLane = async (): Promise<void> => {
    while (await runInThread(nextJob, onEnd));
  };
  await Promise.all(Array.from({ length: availableParallelism() }, runLane));
}

/** Runs jobs in one thread. Returns false when there are no more. */
async function runInThread<Job, Result>(
  nextJob: () => Job | undefined,
  onEnd: (job: Job, result: Result | Error) => void,
): Promise<boolean> {
  const worker = new Worker(workerFile);
  try {
    for (let i = 0; i < jobsPerThread; i++) {
      const job = nextJob();
      if (job === undefined) return false;
      worker.postMessage(job);
      const result = await once(worker, "message", { signal: AbortSignal.timeout(jobMaxMs) }).then(
        ([message]) => message as Result,
        (error: Error) =>
          error.name === "AbortError" ? new Error(`no result within ${jobMaxMs / 1000} s`) : error,
      );
      onEnd(job, result);
      if (result instanceof Error) return true;
    }
    return true;
  } finally {
    await worker.terminate();
  }
}
