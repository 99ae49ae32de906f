import fs from "node:fs";
import promises from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { interceptFiles } from "./disk-faults.ts";
import { life } from "./events.ts";

type Sync = (...args: unknown[]) => unknown;
const calls = fs as unknown as Record<string, Sync>;
const sync = (name: string): Sync => calls[`${name}Sync`] as Sync;

/** Calls that finish at once: with the thread pool of the real machine, the order of events would be chance. */
const simple = [
  ...["access", "appendFile", "chmod", "copyFile", "cp", "lstat", "link", "mkdir", "mkdtemp"],
  ...["readdir", "readFile", "readlink", "realpath", "rename", "rm", "rmdir", "stat", "statfs"],
  ...["symlink", "truncate", "unlink", "utimes", "writeFile"],
];

interface ReadOptions {
  readonly buffer?: Uint8Array;
  readonly offset?: number;
  readonly length?: number;
  readonly position?: number;
}

/** An open file, as `open` of `node:fs/promises` returns it. */
class Handle {
  readonly fd: number;
  #isOpen = true;
  readonly #release: () => void;

  constructor(fd: number) {
    this.fd = fd;
    this.#release = life().atEnd(() => void this.close());
  }

  async read(into: unknown, offset?: number, length?: number, position?: number): Promise<object> {
    const isView = ArrayBuffer.isView(into);
    const about = (isView ? { buffer: into, offset, length, position } : into) as ReadOptions;
    const buffer = about.buffer ?? Buffer.alloc(16_384);
    const at = about.offset ?? 0;
    const most = about.length ?? buffer.byteLength - at;
    const bytesRead = fs.readSync(this.fd, buffer, at, most, about.position ?? null);
    return { bytesRead, buffer };
  }

  async write(from: unknown, offset?: unknown, length?: number, at?: number): Promise<object> {
    const write = sync("write");
    return { bytesWritten: write(this.fd, from, offset, length, at), buffer: from };
  }

  async writev(parts: readonly Uint8Array[], position?: number): Promise<object> {
    return { bytesWritten: fs.writevSync(this.fd, parts, position), buffers: parts };
  }

  async readFile(options?: object): Promise<unknown> {
    return sync("readFile")(this.fd, options);
  }

  async writeFile(data: unknown, options?: object): Promise<void> {
    sync("writeFile")(this.fd, data, options);
  }

  async appendFile(data: unknown, options?: object): Promise<void> {
    sync("appendFile")(this.fd, data, options);
  }

  async stat(): Promise<fs.Stats> {
    return fs.fstatSync(this.fd);
  }

  async truncate(length = 0): Promise<void> {
    fs.ftruncateSync(this.fd, length);
  }

  async chmod(mode: number): Promise<void> {
    fs.fchmodSync(this.fd, mode);
  }

  async utimes(read: number, changed: number): Promise<void> {
    fs.futimesSync(this.fd, read, changed);
  }

  /** A process may be killed here, but the power does not fail. */
  async sync(): Promise<void> {
    fs.fsyncSync(this.fd);
  }

  async datasync(): Promise<void> {
    fs.fdatasyncSync(this.fd);
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#release();
    fs.closeSync(this.fd);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Calls with a callback, as streams use them. */
function calledBack(name: string): Sync {
  const call = sync(name);
  return (...args) => {
    const done = args.pop() as (error: unknown, ...values: unknown[]) => void;
    let values: unknown[];
    try {
      values = [null, call(...args), args[1]];
    } catch (error) {
      values = [error];
    }
    process.nextTick(done, ...values);
  };
}

/** Makes all work with files finish at once, for all code that is loaded from now on. */
export function replaceFiles(): void {
  interceptFiles();
  const fast = Object.fromEntries(
    simple.map((name) => [name, async (...args: unknown[]) => sync(name)(...args)]),
  );
  Object.assign(promises, fast, {
    open: async (...args: unknown[]) => new Handle(sync("open")(...args) as number),
  });
  for (const name of ["open", "read", "write", "writev", "close", "fstat", "fsync", "fdatasync"])
    calls[name] = calledBack(name);
  Object.assign(fs, {
    openAsBlob: async (path: string) => new Blob([fs.readFileSync(path)]),
  });
  syncBuiltinESMExports();
}
