import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { CodedError } from "../../core/base/index.ts";
import { defaultLayout, memoryOf, type StateStoreOptions } from "./state-commit.ts";
import type { EntryBatch } from "./state-database.ts";

type Entry = readonly [string, Uint8Array | undefined];

/** Entries per message to the thread, which take a few milliseconds to pack. */
const entriesPerMessage = 1024;
/**
 * Idle time before the thread exits, milliseconds. Large commits often come in series, and starting a thread takes
 * longer than one commit.
 */
const idleMs = 5000;

/**
 * A worker thread that writes many entries in one commit, which would block the event loop for seconds. A commit must
 * be atomic: `lmdb`'s queued writes use several transactions, and its asynchronous ones hang if other work intervenes.
 * The thread exits after it has been idle for a while.
 */
export class WritingThread {
  readonly #directory: string;
  readonly #options: StateStoreOptions;
  #thread: Worker | undefined;
  #idleTimer: NodeJS.Timeout | undefined;
  #ended: Promise<void> = Promise.resolve();

  constructor(directory: string, options: StateStoreOptions) {
    this.#directory = directory;
    this.#options = options;
  }

  /** Writes entries in one commit, and resolves when they are durable. Await it before the next call. */
  async write(entries: Iterable<Entry>): Promise<void> {
    clearTimeout(this.#idleTimer);
    const thread = this.#thread ?? this.#start();
    const { stepBytes } = this.#options.layout ?? defaultLayout;
    const rest = entries[Symbol.iterator]();
    thread.ref();
    try {
      for (let isDone = false; !isDone;) {
        const written = awaitTransaction(thread);
        // The rejection is handled below, after the last message.
        written.catch(() => undefined);
        isDone = await sendStep(thread, rest, stepBytes);
        await written;
      }
    } catch (error) {
      // If sending failed, the thread would wait forever.
      this.#thread = undefined;
      await thread.terminate();
      throw error;
    }
    this.#idleTimer = setTimeout(() => void this.end(), idleMs).unref();
    thread.unref();
  }

  #start(): Worker {
    const thread = new Worker(new URL("./state-writer.js", import.meta.url), {
      // A function cannot be sent to a thread.
      workerData: {
        directory: this.#directory,
        options: { ...this.#options, onFailure: undefined },
      },
      execArgv: [],
      // Nearly everything that it allocates either lives until the commit or dies immediately.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    this.#thread = thread;
    // A pending write receives the error through its own listener.
    thread.on("error", () => undefined);
    thread.once("exit", () => {
      if (this.#thread === thread) this.#thread = undefined;
    });
    return thread;
  }

  /** Ends the thread, if there is one, after it has closed the database. */
  end(): Promise<void> {
    clearTimeout(this.#idleTimer);
    const thread = this.#thread;
    if (thread === undefined) return this.#ended;
    this.#thread = undefined;
    thread.ref();
    this.#ended = new Promise<void>((resolve) => {
      thread.once("exit", () => resolve());
      thread.postMessage("end");
    });
    return this.#ended;
  }
}

/**
 * Sends the entries of one transaction in several messages, and yields to the event loop between them. Returns whether
 * they were the last.
 */
async function sendStep(
  thread: Worker,
  rest: Iterator<Entry>,
  stepBytes: number,
): Promise<boolean> {
  let batch: Entry[] = [];
  let bytes = 0;
  while (bytes < stepBytes) {
    const next = rest.next();
    if (next.done === true) break;
    bytes += memoryOf(next.value[1]);
    if (batch.push(next.value) < entriesPerMessage) continue;
    sendBatch(thread, batch);
    batch = [];
    await setImmediate();
  }
  sendBatch(thread, batch);
  const isDone = bytes < stepBytes;
  thread.postMessage(isDone ? "finish" : "step");
  return isDone;
}

function sendBatch(thread: Worker, entries: readonly Entry[]): void {
  const values = entries.map(([, value]) => value);
  const bytes = new Uint8Array(Buffer.concat(values.filter((value) => value !== undefined)));
  const batch: EntryBatch = {
    keys: entries.map(([key]) => key),
    sizes: values.map((value) => value?.length),
    bytes,
  };
  thread.postMessage(batch, [bytes.buffer]);
}

/** Resolves when the thread's next transaction is durable. */
function awaitTransaction(thread: Worker): Promise<void> {
  return new Promise((resolve, reject) => {
    const onExit = (code: number): void =>
      reject(new CodedError("STORAGE_WRITE_FAILED", `the writing thread ended with code ${code}`));
    thread.once("error", reject);
    thread.once("exit", onExit);
    thread.once("message", () => {
      thread.off("error", reject);
      thread.off("exit", onExit);
      resolve();
    });
  });
}
