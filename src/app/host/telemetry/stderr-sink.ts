import { write, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { hasCode } from "../../../core/base/index.ts";

const stderrFd = 2;
/** Most bytes that wait for a slow reader. Further lines are dropped. */
const pendingBytesMax = 4 * 1024 * 1024;
/** Interval between attempts to write to a full pipe, milliseconds. */
const retryMs = 100;
/** How often and how long {@link whenStderrIdle} checks, milliseconds. */
const idlePoll = { everyMs: 5, forMs: 1000 };
/** At its exit, the process waits this long for a reader that takes nothing, milliseconds. */
const exitStallMsMax = 5000;

/**
 * Writes lines to standard error without blocking, since a terminal may be paused. It drops what it cannot write: a full
 * disk or a closed terminal must not end the host.
 */
class StderrSink {
  /** Bound: `pendingBytesMax`. */
  #pending: Buffer[] = [];
  #pendingBytes = 0;
  /** Whether a write is in flight, or waits for its retry. */
  #isBusy = false;
  #isWriting = false;
  /** Whether the last write ended within a line. */
  #isWithinLine = false;

  constructor() {
    process.once("exit", () => this.#flushAtExit());
  }

  write(line: string): void {
    if (this.#pendingBytes > pendingBytesMax) return;
    const bytes = Buffer.from(this.#isWithinLine && !this.#isBusy ? `\n${line}` : line);
    this.#pending.push(bytes);
    this.#pendingBytes += bytes.length;
    if (!this.#isBusy) this.#writePending();
  }

  get isWriting(): boolean {
    return this.#isWriting;
  }

  #takePending(): Buffer {
    this.#pendingBytes = 0;
    return Buffer.concat(this.#pending.splice(0));
  }

  #writePending(): void {
    const bytes = this.#takePending();
    this.#isBusy = bytes.length > 0;
    if (!this.#isBusy) return;
    this.#isWriting = true;
    write(stderrFd, bytes, (error, written) => {
      this.#isWriting = false;
      if (error !== null && !hasCode(error, "EAGAIN")) {
        this.#takePending();
        this.#isBusy = false;
        return;
      }
      const rest = bytes.subarray(error === null ? written : 0);
      if (error === null) this.#isWithinLine = bytes[written - 1] !== 0x0a;
      this.#pending.unshift(rest);
      this.#pendingBytes += rest.length;
      if (error === null) this.#writePending();
      else setTimeout(() => this.#writePending(), retryMs).unref();
    });
  }

  #flushAtExit(): void {
    let bytes = this.#takePending();
    for (let stalledMs = 0; bytes.length > 0 && stalledMs < exitStallMsMax;)
      try {
        bytes = bytes.subarray(writeSync(stderrFd, bytes));
        stalledMs = 0;
      } catch (error) {
        if (!hasCode(error, "EAGAIN")) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryMs);
        stalledMs += retryMs;
      }
  }
}

let sink: StderrSink | undefined;

/** Writes a line to standard error. All hosts of a process share one queue. */
export function writeToStderr(line: string): void {
  sink ??= new StderrSink();
  sink.write(line);
}

/**
 * Resolves once no write is in flight, or after a second. Await it right before `process.exit`, which writes the other
 * lines, but would cut off or overtake that write.
 */
export async function whenStderrIdle(): Promise<void> {
  const untilMs = performance.now() + idlePoll.forMs;
  while (sink?.isWriting && performance.now() < untilMs) await sleep(idlePoll.everyMs);
}
