// Kills a program by SIGKILL at its k-th durable step: before it, after it or in the middle. Load it with `node --import`.
// SMALTI_FAILPOINT=STEP:MODE, with the mode before, after, torn, or power (which first reverts all that was not synced).
// STEP:MODE:NAME counts from the opening of a file whose name matches the pattern NAME.
import fs, { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import promises, { type FileHandle } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { basename, dirname, resolve } from "node:path";

const [stepText = "0", mode = "before", from] = (process.env["SMALTI_FAILPOINT"] ?? "").split(":");
const fatalStep = Number(stepText);
let step = 0;
let isCounting = from === undefined;
const isFatal = (): boolean => isCounting && ++step === fatalStep;

type Call = (...args: unknown[]) => Promise<unknown>;

/** What a power cut would leave of the files opened for writing, and of their names. */
const durable = new Map<string, { content: Buffer; isNamed: boolean; readonly mode: number }>();
const pathOf = new WeakMap<FileHandle, string>();
/** File descriptor → path, for synchronous calls. */
const pathOfFd = new Map<number, string>();

function bytesOf(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch {
    return Buffer.alloc(0);
  }
}

function revertUnsynced(): void {
  for (const [path, { content, isNamed, mode }] of durable) {
    if (isNamed) writeFileSync(path, content, { mode });
    else rmSync(path, { force: true });
  }
}

function die(): void {
  if (mode === "power") revertUnsynced();
  process.kill(process.pid, "SIGKILL");
}

/** Counts a step. Kills the process at the fatal one, before or after the call. */
function counted(call: Call, torn?: (self: unknown, args: unknown[]) => Promise<unknown>): Call {
  return async function (this: unknown, ...args) {
    if (!isFatal()) return call.apply(this, args);
    if (mode === "after") await call.apply(this, args);
    if (mode === "torn" && torn !== undefined) await torn(this, args);
    die();
    return new Promise(() => undefined);
  };
}

function patch(on: Record<string, Call>, name: string, make: (call: Call) => Call): void {
  const call = on[name];
  if (call !== undefined) on[name] = make(call);
}

const probe = await promises.open(process.execPath, "r");
const handles = Object.getPrototypeOf(probe) as Record<string, Call>;
await probe.close();
const { write } = handles;

/** Writes half of the requested bytes: of `writev(parts, at)` or `write(bytes, offset, length, at)`. */
async function half(self: unknown, args: unknown[]): Promise<unknown> {
  const [first, offset, length, position] = args;
  const isMany = Array.isArray(first);
  const whole = isMany
    ? Buffer.concat(first as Uint8Array[])
    : (first as Uint8Array).subarray(Number(offset), Number(offset) + Number(length));
  const at = isMany ? offset : position;
  return write?.call(self, whole, 0, Math.floor(whole.length / 2), at);
}

function synced(call: Call): Call {
  return async function (this: unknown, ...args) {
    const path = pathOf.get(this as FileHandle);
    const content = path === undefined ? undefined : bytesOf(path);
    const result = await call.apply(this, args);
    nowDurable(path, content);
    return result;
  };
}

function nowDurable(path: string | undefined, content: Buffer | undefined): void {
  const known = path === undefined ? undefined : durable.get(path);
  if (known !== undefined && content !== undefined) known.content = content;
  if (path === undefined || known !== undefined) return;
  for (const [name, file] of durable) {
    if (dirname(name) !== path) continue;
    if (existsSync(name)) file.isNamed = true;
    else durable.delete(name);
  }
}

type SyncCall = (fd: number, ...args: unknown[]) => unknown;

/** Like {@link counted}, for synchronous calls. */
function countedSync(call: SyncCall, torn: SyncCall): SyncCall {
  return (fd, ...args) => {
    if (!isFatal()) return call(fd, ...args);
    if (mode === "after") call(fd, ...args);
    if (mode === "torn") torn(fd, ...args);
    return die();
  };
}

/** Writes half of `writevSync(fd, parts, at)`. */
const halfSync: SyncCall = (fd, parts, at) => {
  const whole = Buffer.concat(parts as Uint8Array[]);
  fs.writeSync(fd, whole, 0, Math.floor(whole.length / 2), at as number);
};

function syncedSync(call: SyncCall): SyncCall {
  return (fd, ...args) => {
    const path = pathOfFd.get(fd);
    const content = path === undefined ? undefined : bytesOf(path);
    call(fd, ...args);
    nowDurable(path, content);
  };
}

for (const name of ["write", "writev"]) patch(handles, name, (call) => counted(call, half));
for (const name of ["datasync", "sync"]) patch(handles, name, (call) => counted(synced(call)));
patch(handles, "truncate", counted);

const calls = promises as unknown as Record<string, Call>;
for (const name of ["rename", "unlink", "link", "rm"]) patch(calls, name, (call) => counted(call));
patch(calls, "open", (call) => async (...args) => {
  const path = resolve(String(args[0]));
  isCounting ||= new RegExp(from ?? "").test(basename(path));
  const before = bytesOf(path);
  const isNew = !existsSync(path) && !durable.has(path);
  const handle = (await call(...args)) as FileHandle;
  pathOf.set(handle, path);
  pathOfFd.set(handle.fd, path);
  const stat = await handle.stat();
  // Content from before the start of this program counts as durable.
  if (stat.isFile() && !durable.has(path))
    durable.set(path, { content: before, isNamed: !isNew, mode: stat.mode & 0o777 });
  return handle;
});
const syncCalls = fs as unknown as Record<"writevSync" | "fdatasyncSync" | "renameSync", SyncCall>;
syncCalls.renameSync = countedSync(syncCalls.renameSync, () => undefined);
syncCalls.writevSync = countedSync(syncCalls.writevSync, halfSync);
syncCalls.fdatasyncSync = countedSync(syncedSync(syncCalls.fdatasyncSync), () => undefined);
syncBuiltinESMExports();
