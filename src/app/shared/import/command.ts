import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { redactLogins } from "../../../core/base/index.ts";
import { SourceError, TransientError } from "./source-error.ts";

const outputBytesMax = 256 * 1024 * 1024;
/** Characters of the error output that a message quotes, from its end. */
const errorCharsMax = 1000;
const hourMs = 60 * 60_000;

/** Time limit of a transfer in hours. The programs detect an idle source themselves. */
export const transferHoursMax = 24;

/** Variables that belong to one repository (`git rev-parse --local-env-vars`). */
const repositoryVariables =
  /^GIT_(DIR|WORK_TREE|COMMON_DIR|INDEX_FILE|OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES|QUARANTINE_PATH|NAMESPACE|PREFIX|CONFIG|CONFIG_PARAMETERS|CONFIG_COUNT|SHALLOW_FILE|GRAFT_FILE|REPLACE_REF_BASE|IMPLICIT_WORK_TREE|INTERNAL_SUPER_PREFIX)$/;

/** Bound: the programs of the running imports and checks. */
const running = new Set<ChildProcessWithoutNullStreams>();
/** Time that a program gets to end, in which rsync saves its unfinished file, milliseconds. */
const stopMs = 5000;

/** Ends the running programs. Without their parent, they would go on writing into the files of the next run. */
export async function stopPrograms(): Promise<void> {
  const signal = AbortSignal.timeout(stopMs);
  const ends = Array.from(running, (child) => child.kill() && once(child, "close", { signal }));
  await Promise.allSettled(ends);
}

/** How a program has failed. */
export interface Failure {
  readonly exitCode: number | null;
  readonly errorOutput: string;
  readonly hasTimedOut: boolean;
}

interface RunOptions {
  readonly cwd?: string;
  /** Added to the environment. Unlike arguments, other users of this machine cannot read it. */
  readonly env?: Readonly<Record<string, string>>;
  readonly input?: string | Uint8Array;
  /** Exit codes other than 0 that count as success. */
  readonly allowedExitCodes?: readonly number[];
  /** Whether a failure is one that a retry may overcome. It is then a {@link TransientError}. */
  readonly isTransient?: (failure: Failure) => boolean;
  /** Called with each line of the output as it is written. The output may then have any length, and is not returned. */
  readonly onLine?: (line: string) => void;
  /** Called with each line of the error output. */
  readonly onErrorLine?: (line: string) => void;
  /** Hours after which the program is killed, in case its source sends forever. */
  readonly hoursMax?: number;
}

/**
 * Returns a program's output. Throws {@link SourceError} with its error output, unless the exit code is 0 or allowed.
 */
export async function run(
  command: string,
  args: readonly string[],
  options: RunOptions = {},
): Promise<Buffer> {
  const { allowedExitCodes = [], onLine, onErrorLine, isTransient, hoursMax = 1 } = options;
  const deadlineMs = performance.now() + hoursMax * hourMs;
  const child = start(command, args, options);
  const output = onLine === undefined ? collectBytes(child.stdout, () => child.kill()) : undefined;
  if (onLine !== undefined) createInterface({ input: child.stdout }).on("line", onLine);
  const errors = collectTail(child.stderr);
  if (onErrorLine !== undefined) createInterface({ input: child.stderr }).on("line", onErrorLine);
  const [code, signal] = await once(child, "close").catch((error: NodeJS.ErrnoException) => {
    const isMissing = error.code === "ENOENT" && error.syscall?.startsWith("spawn") === true;
    throw new SourceError(`${command}: ${isMissing ? "it is not installed" : error.message}`);
  });
  const hasTimedOut = performance.now() >= deadlineMs;
  const mayRetry = isTransient?.({ exitCode: code, errorOutput: errors(), hasTimedOut });
  if (code === 0 || (allowedExitCodes.includes(code) && !mayRetry))
    return output?.() ?? Buffer.alloc(0);
  const exitStatus = code === null ? `${signal}, after at most ${hoursMax} h` : `exit code ${code}`;
  const ErrorClass = mayRetry ? TransientError : SourceError;
  throw new ErrorClass(`${command}: ${errors() || `it ended with ${exitStatus}`}`);
}

function start(
  command: string,
  args: readonly string[],
  { cwd, env, input, hoursMax = 1 }: RunOptions,
): ChildProcessWithoutNullStreams {
  const git = { GIT_TERMINAL_PROMPT: "0", GIT_CONFIG_NOSYSTEM: "1" };
  // Inside a git hook, the environment points to the user's repository, and git would operate on that.
  const inherited = Object.entries(process.env).filter(([name]) => !repositoryVariables.test(name));
  const child = spawn(command, args, {
    env: { ...Object.fromEntries(inherited), LC_ALL: "C", ...git, ...env },
    ...(cwd === undefined ? {} : { cwd }),
  });
  // The `timeout` of `spawn` would keep this process alive if the program is not installed.
  const timer = setTimeout(() => child.kill(), hoursMax * hourMs).unref();
  running.add(child);
  child.once("close", () => {
    clearTimeout(timer);
    running.delete(child);
  });
  // A program may exit before it has read all input.
  child.stdin.on("error", () => undefined);
  child.stdin.end(input);
  return child;
}

/** Collects a stream. Calls `onOverflow` if it is longer than any output that an import needs. */
function collectBytes(stream: Readable, onOverflow: () => void): () => Buffer {
  const pieces: Buffer[] = [];
  let length = 0;
  stream.on("data", (piece: Buffer) => {
    length += piece.length;
    if (length > outputBytesMax) onOverflow();
    else pieces.push(piece);
  });
  return () => Buffer.concat(pieces);
}

/** Collects the end of a text, without the logins that a user's settings may have put into addresses. */
function collectTail(stream: Readable): () => string {
  let text = "";
  stream.on("data", (piece: Buffer) => {
    text = (text + piece.toString()).slice(-errorCharsMax);
  });
  // The first word may be the end of an address.
  return () => redactLogins(text.length < errorCharsMax ? text : text.replace(/^\S*@/, "")).trim();
}
