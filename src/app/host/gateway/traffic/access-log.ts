import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { ConfigError } from "../../../shared/genesis/index.ts";
import { CombinedFormat } from "./combined-format.ts";
import type { LoggedRequest } from "./observer.ts";

/** Most bytes that wait for the disk. Further lines are dropped: a slow disk must not stop downloads. */
const pendingBytesMax = 4 * 1024 * 1024;
/** Lines are collected for this long, so that a busy server writes many at once, milliseconds. */
const flushDelayMs = 100;

interface AccessLogOptions {
  /** A file, or `-` for standard output. */
  readonly path: string;
  readonly proxies?: readonly string[];
  readonly warn: (message: string) => void;
  readonly onDropped?: (lines: number) => void;
}

/** Appends a line for each response to a file, which it reopens on SIGHUP. */
export class AccessLog {
  readonly #options: AccessLogOptions;
  readonly #format: CombinedFormat;
  #file: FileHandle | undefined;
  #pending = "";
  /** Runs writes and reopenings in order. Never rejects. */
  #queue: Promise<void> = Promise.resolve();
  #isFailing = false;
  #isStopped = false;

  constructor(options: AccessLogOptions) {
    this.#options = options;
    this.#format = new CombinedFormat(options.proxies ?? []);
  }

  /** Throws CONFIG_MALFORMED if the file cannot be opened. */
  async start(): Promise<void> {
    const { path } = this.#options;
    // The callback of each write reports the error.
    if (path === "-") return void process.stdout.on("error", () => undefined);
    this.#file = await openForAppend(path).catch(({ code }: NodeJS.ErrnoException) => {
      throw new ConfigError(
        "CONFIG_MALFORMED",
        `cannot open the access log ${path} (${code}); name a file in an existing directory that this user may write`,
      );
    });
    process.on("SIGHUP", this.#onHangup);
  }

  readonly record = (request: LoggedRequest, status: number, bytes: number): void => {
    if (this.#isStopped) return;
    if (this.#pending.length > pendingBytesMax) return this.#drop(1, "writing is too slow");
    if (this.#pending === "")
      setTimeout(() => this.#enqueue(() => this.#flush()), flushDelayMs).unref();
    this.#pending += this.#format.line(request, status, bytes);
  };

  /** Writes the pending lines, and closes the file. */
  async stop(): Promise<void> {
    process.off("SIGHUP", this.#onHangup);
    // Responses that the server's shutdown interrupted are reported when their sockets have closed.
    await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
    this.#isStopped = true;
    this.#enqueue(() => this.#flush());
    await this.#queue;
    await this.#file?.close();
  }

  readonly #onHangup = (): void => this.#enqueue(() => this.#reopen());

  #enqueue(task: () => Promise<void>): void {
    this.#queue = this.#queue.then(task);
  }

  async #reopen(): Promise<void> {
    const previous = this.#file;
    const { path, warn } = this.#options;
    await this.#flush();
    try {
      this.#file = await openForAppend(path);
      await previous?.close();
    } catch (error) {
      warn(
        `cannot reopen the access log (${String(error)}); lines go to the old file until the next SIGHUP`,
      );
    }
  }

  async #flush(): Promise<void> {
    const text = this.#pending;
    if (text === "") return;
    this.#pending = "";
    try {
      // A failed write may have left a part of a line.
      await this.#write(this.#isFailing ? `\n${text}` : text);
      this.#isFailing = false;
    } catch (error) {
      this.#drop(text.split("\n").length - 1, String(error));
    }
  }

  #write(text: string): Promise<void> {
    if (this.#file !== undefined) return this.#file.appendFile(text);
    return new Promise((resolve, reject) => {
      process.stdout.write(text, (error) => (error ? reject(error) : resolve()));
    });
  }

  #drop(lines: number, reason: string): void {
    const { path, warn, onDropped } = this.#options;
    if (!this.#isFailing) warn(`the access log ${path} loses lines (${reason}); check its disk`);
    this.#isFailing = true;
    onDropped?.(lines);
  }
}

/** With `O_NONBLOCK`, a named pipe that has no reader fails instead of hanging. */
function openForAppend(path: string): Promise<FileHandle> {
  const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK } = constants;
  return open(path, O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK, 0o640);
}
