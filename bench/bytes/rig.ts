import { join } from "node:path";
import { main } from "../../test/support/cli.ts";
import type { Net } from "../../test/support/hosts/net.ts";
import { type Cost, runMetered, watchHost } from "../archive/meter.ts";
import type { Package } from "./packages.ts";

export const tree = "archive";

/** One task. Memory and latency are those of the worst host. */
export interface BytesRow {
  readonly task: string;
  readonly wallS: number;
  /** Of all its processes together. */
  readonly cpuSPerGB: number;
  readonly ratio: number | undefined;
  readonly peakMiB: number | undefined;
  readonly slowestMs: number | undefined;
  readonly note: string;
}

/** What the tasks of a run share. */
export interface Rig {
  readonly net: Net;
  /** Has the archive below {@link tree}. */
  readonly root: string;
  readonly packages: readonly Package[];
  readonly gigabytes: number;
  readonly isSmall: boolean;
  readonly report: (row: BytesRow) => void;
}

export function smalti({ net: { directory } }: Rig, ...args: readonly string[]): Promise<Cost> {
  const env = { ...process.env, SMALTI_HOME: directory, SMALTI_STATE: join(directory, "client") };
  return runMetered("smalti", [process.execPath, main, ...args], env);
}

/** Returns the seconds until `work` is done and on the disk. Its ratio is to `baselineS`. */
export async function measure(
  rig: Rig,
  task: string,
  work: () => Promise<Cost | undefined>,
  baselineS?: number,
): Promise<number> {
  const workAndSync = async (): Promise<Cost | undefined> => {
    const cost = await work();
    await runMetered("sync", ["sync", "-f", rig.net.directory]);
    return cost;
  };
  const small = rig.packages.find(({ size }) => size < 10_000)?.path;
  const running = [...rig.net.hosts.values()].filter(({ isRunning }) => isRunning);
  const watches = running.map((host) => watchHost(host, `/${tree}/${small}`));
  const startMs = performance.now();
  const outcome = workAndSync();
  await outcome.catch(() => undefined);
  const wallS = (performance.now() - startMs) / 1000;
  const hosts = await Promise.all(watches.map((stop) => stop()));
  const costs = [(await outcome) ?? [], hosts].flat();
  rig.report({
    task,
    wallS,
    cpuSPerGB: costs.reduce((sum, { cpuS }) => sum + cpuS, 0) / rig.gigabytes,
    ratio: baselineS && wallS / baselineS,
    peakMiB: Math.max(0, ...hosts.map(({ peakMiB }) => peakMiB)),
    slowestMs: Math.max(0, ...hosts.map(({ slowestMs = 0 }) => slowestMs)),
    note: costs
      .map((one) => `${one.process} ${one.cpuS.toFixed(1)} s, ${one.peakMiB.toFixed(0)} MiB`)
      .join("; "),
  });
  return wallS;
}
