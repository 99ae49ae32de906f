import { type Life, life } from "./events.ts";

/** What a process has for itself besides its clock, files and connections. */
interface Own {
  readonly env: NodeJS.ProcessEnv;
  stdout: string;
  stderr: string;
  /** Its handler of SIGTERM. */
  onTerminate?: () => void;
}

const own = new WeakMap<Life, Own>();

/** Gives a process an environment and output of its own. */
export function equip(of: Life, env: NodeJS.ProcessEnv): Own {
  const about = { env, stdout: "", stderr: "" };
  own.set(of, about);
  return about;
}

/** Returns what a process has for itself, if it was equipped. */
export const ownOf = (of: Life): Own | undefined => own.get(of);

/** Replaces `process` where each simulated process needs its own. */
export function replaceProcess(): void {
  // Readers would tune the real V8 by the real CPU time.
  Object.defineProperty(process.versions, "v8", { value: "simulated" });
  const { env } = process;
  Object.defineProperty(process, "env", { get: () => own.get(life())?.env ?? env });
  const exit = process.exit.bind(process);
  process.exit = ((code?: number) => {
    if (own.has(life())) life().end();
    else exit(code);
  }) as typeof process.exit;
  // The real process has no handlers of simulated ones.
  const once = process.once.bind(process);
  process.once = ((event: string, listener: () => void) => {
    const about = own.get(life());
    if (about === undefined) return once(event, listener);
    if (event === "SIGTERM") about.onTerminate = listener;
    return process;
  }) as typeof process.once;
  for (const name of ["stdout", "stderr"] as const) {
    const stream = process[name];
    const write = stream.write.bind(stream) as (...args: unknown[]) => boolean;
    stream.write = ((piece: string | Uint8Array, ...rest: unknown[]): boolean => {
      const about = own.get(life());
      if (about === undefined) return write(piece, ...rest);
      about[name] += typeof piece === "string" ? piece : Buffer.from(piece).toString();
      const done = rest.at(-1);
      if (typeof done === "function") process.nextTick(done as () => void);
      return true;
    }) as typeof stream.write;
  }
}
