import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { CodedError } from "../../core/base/index.ts";
import type { EntryBatch } from "./state-database.ts";

type Entry = readonly [string, Uint8Array | undefined];

/** Entries per message to the thread, which take a few milliseconds to pack. */
const handedAtOnce = 1024;
/** Large commits often follow one another, and to start a thread takes longer than to write one. Milliseconds. */
const staysMs = 5000;

/** A thread that writes many entries in one transaction. It ends when it has nothing to do for a while. */
export class WritingThread {
  readonly #directory: string;
  readonly #staysMs: number;
  #thread: Worker | undefined;
  #leaving: NodeJS.Timeout | undefined;
  #ended: Promise<void> = Promise.resolve();

  constructor(directory: string, forMs: number = staysMs) {
    this.#directory = directory;
    this.#staysMs = forMs;
  }

  /** Writes entries in one transaction, and resolves when they are durable. Await it before the next call. */
  async write(entries: Iterable<Entry>): Promise<void> {
    clearTimeout(this.#leaving);
    const thread = this.#thread ?? this.#start();
    try {
      const written = answerOf(thread);
      // The rejection is handled below, after the last message.
      written.catch(() => undefined);
      await handAll(thread, entries);
      await written;
    } catch (error) {
      // If sending failed, the thread would wait for ever.
      this.#thread = undefined;
      await thread.terminate();
      throw error;
    }
    this.#leaving = setTimeout(() => void this.end(), this.#staysMs).unref();
    thread.unref();
  }

  #start(): Worker {
    const thread = new Worker(new URL("./state-writer.js", import.meta.url), {
      workerData: this.#directory,
      execArgv: [],
      // Nearly all that it allocates lives until the commit, or not at all.
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    this.#thread = thread;
    // Whoever waits for an answer gets the error, too.
    thread.on("error", () => undefined);
    thread.once("exit", () => {
      if (this.#thread === thread) this.#thread = undefined;
    });
    return thread;
  }

  /** Ends the thread, if there is one, after it has closed the database. */
  end(): Promise<void> {
    clearTimeout(this.#leaving);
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

/** Sends the entries in several messages, so that other work goes on between them. */
async function handAll(thread: Worker, entries: Iterable<Entry>): Promise<void> {
  thread.ref();
  let some: Entry[] = [];
  for (const entry of entries) {
    if (some.push(entry) < handedAtOnce) continue;
    hand(thread, some);
    some = [];
    await setImmediate();
  }
  hand(thread, some);
  thread.postMessage("write");
}

function hand(thread: Worker, entries: readonly Entry[]): void {
  const values = entries.map(([, value]) => value);
  const bytes = new Uint8Array(Buffer.concat(values.filter((value) => value !== undefined)));
  const batch: EntryBatch = {
    keys: entries.map(([key]) => key),
    sizes: values.map((value) => value?.length),
    bytes,
  };
  thread.postMessage(batch, [bytes.buffer]);
}

/** Resolves when the thread has written everything. */
function answerOf(thread: Worker): Promise<void> {
  return new Promise((resolve, reject) => {
    const gone = (code: number): void =>
      reject(new CodedError("STORAGE_WRITE_FAILED", `the writing thread ended with code ${code}`));
    thread.once("error", reject);
    thread.once("exit", gone);
    thread.once("message", () => {
      thread.off("error", reject);
      thread.off("exit", gone);
      resolve();
    });
  });
}
