import { parentPort, workerData } from "node:worker_threads";
import { type EntryBatch, openDatabase, putEntry } from "./state-database.ts";

/**
 * Main module of the worker thread. It collects the entries of all messages. After `"write"` it writes them in one
 * transaction, and replies once that is durable. An error ends the thread.
 */
const database = openDatabase(String(workerData));
/** Bound: the messages of one transaction; emptied after its commit. */
let batches: readonly EntryBatch[] = [];

parentPort?.on("message", (message: EntryBatch | "write" | "end") => {
  if (message === "write") void write();
  else if (message === "end") void database.close().then(() => parentPort?.close());
  else batches = [...batches, message];
});

async function write(): Promise<void> {
  database.transactionSync(() => {
    for (const { keys, sizes, bytes } of batches) {
      let from = 0;
      keys.forEach((key, index) => {
        const size = sizes[index];
        const end = from + (size ?? 0);
        putEntry(database, key, size === undefined ? undefined : bytes.subarray(from, end));
        from = end;
      });
    }
  });
  batches = [];
  await database.flushed;
  parentPort?.postMessage("written");
}
