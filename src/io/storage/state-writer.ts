import { parentPort, workerData } from "node:worker_threads";
import type { RunEntry } from "./runs/sorted-table.ts";
import { StateCommit, type StateStoreOptions } from "./state-commit.ts";
import { type EntryBatch, StateDatabase } from "./state-database.ts";

const { directory, options } = workerData as { directory: string; options: StateStoreOptions };

/**
 * Main module of the worker thread. It collects the entries of all messages. After `"step"` or `"finish"` it writes
 * them in one transaction, and replies. An error ends the thread.
 */
const database = new StateDatabase(directory);
/** Bound: the messages of one transaction; emptied when it ends. */
let batches: readonly EntryBatch[] = [];
let commit: StateCommit | undefined;

parentPort?.on("message", (message: EntryBatch | "step" | "finish" | "end") => {
  if (message === "step" || message === "finish") void write(message);
  else if (message === "end") void database.lmdb.close().then(() => parentPort?.close());
  else batches = [...batches, message];
});

function* received(): Generator<RunEntry> {
  for (const { keys, sizes, bytes } of batches) {
    let from = 0;
    for (const [index, key] of keys.entries()) {
      const size = sizes[index];
      yield [key, size === undefined ? undefined : bytes.subarray(from, from + size)];
      from += size ?? 0;
    }
  }
}

async function write(action: "step" | "finish"): Promise<void> {
  commit ??= new StateCommit(database, options);
  commit[action](received());
  batches = [];
  if (action === "finish") commit = undefined;
  await database.lmdb.flushed;
  parentPort?.postMessage("written");
}
