import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Agent, get } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { endsWithUs } from "../../test/support/children.ts";
import type { HostProcess } from "../../test/support/hosts/net.ts";

/** What a process, with its children, used for a task. */
export interface Cost {
  readonly process: string;
  readonly cpuS: number;
  /** Peak of the private memory: resident, without pages of files. */
  readonly peakMiB: number;
  /** Bytes that it caused to be written to a disk. A tmpfs counts none. */
  readonly writtenMiB: number;
  /** For a host, its slowest response meanwhile. */
  readonly slowestMs?: number;
}

const MiB = 2 ** 20;
const ticksPerSecond = 100;
const sampleEveryMs = 50;
const probeEveryMs = 100;

/** Reads a file of a process, which may have ended. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8");
  } catch {
    return "";
  }
}

function procField(pid: number, name: string, field: string): number {
  return Number(new RegExp(`^${field}:\\s+(\\d+)`, "m").exec(procFile(pid, name))?.[1] ?? 0);
}

/** User and system time of a process, or of the children that it has waited for. */
export function cpuS(pid: number, of: "itself" | "children" = "itself"): number {
  const fields = procFile(pid, "stat").split(") ").at(-1)?.split(" ") ?? [];
  const first = of === "itself" ? 11 : 13;
  return (Number(fields[first] ?? 0) + Number(fields[first + 1] ?? 0)) / ticksPerSecond;
}

const writtenMiB = (pid: number): number => procField(pid, "io", "write_bytes") / MiB;

/** The private memory of a process and its descendants. */
export function privateMiB(pid: number): number {
  const children = procFile(pid, `task/${pid}/children`).match(/\d+/g) ?? [];
  const own = procField(pid, "status", "RssAnon") / 1024;
  return children.map(Number).reduce((sum, child) => sum + privateMiB(child), own);
}

/** Samples the memory of a process. The result stops that, and returns the peak. */
function watchMemory(pid: number): () => number {
  let peak = privateMiB(pid);
  const sample = (): void => {
    peak = Math.max(peak, privateMiB(pid));
  };
  const timer = setInterval(sample, sampleEveryMs).unref();
  return () => {
    clearInterval(timer);
    return peak;
  };
}

/** Runs a command that must succeed. The kernel adds its usage to this process, so no other child may end meanwhile. */
export async function runMetered(
  name: string,
  [program = "", ...args]: readonly string[],
  env: NodeJS.ProcessEnv = process.env,
): Promise<Cost> {
  const before = { cpuS: cpuS(process.pid, "children"), writtenMiB: writtenMiB(process.pid) };
  const child = endsWithUs(spawn(program, args, { env, stdio: ["ignore", "pipe", "pipe"] }));
  child.ref();
  let output = "";
  for (const stream of [child.stdout, child.stderr])
    stream.on("data", (text: Buffer) => {
      output = (output + text.toString()).slice(-2000);
    });
  const peak = watchMemory(child.pid ?? 0);
  const [code, signal] = await once(child, "exit");
  const peakMiB = peak();
  if (code !== 0) throw new Error(`${args.join(" ")} ended with ${code ?? signal}:\n${output}`);
  return {
    process: name,
    cpuS: cpuS(process.pid, "children") - before.cpuS,
    peakMiB,
    writtenMiB: writtenMiB(process.pid) - before.writtenMiB,
  };
}

/** Measures a host, and requests `path` from it ten times a second. The result stops that, and returns the cost. */
export function watchHost({ pid, http, host }: HostProcess, path: string): () => Promise<Cost> {
  const before = { cpuS: cpuS(pid), writtenMiB: writtenMiB(pid) };
  const peak = watchMemory(pid);
  const agent = new Agent({ keepAlive: true });
  let [isOver, slowestMs] = [false, 0];
  const probe = async (): Promise<void> => {
    for (; !isOver; await sleep(probeEveryMs)) {
      const startMs = performance.now();
      // A host that is starting refuses the connection.
      const status = await statusOf(http + path, { agent }).catch(() => undefined);
      if (status !== undefined) slowestMs = Math.max(slowestMs, performance.now() - startMs);
    }
  };
  const probing = probe();
  return async () => {
    isOver = true;
    await probing;
    agent.destroy();
    return {
      process: host.name,
      cpuS: cpuS(pid) - before.cpuS,
      peakMiB: peak(),
      writtenMiB: writtenMiB(pid) - before.writtenMiB,
      slowestMs,
    };
  };
}

/** Sends a `GET`, and discards the body. */
export function statusOf(
  url: string,
  options: { readonly agent: Agent; readonly headers?: Readonly<Record<string, string>> },
): Promise<number> {
  return new Promise((resolve, reject) => {
    const request = get(url, options, (response) => {
      response.on("error", reject).on("end", () => resolve(response.statusCode ?? 0));
      response.resume();
    });
    request.on("error", reject);
  });
}
