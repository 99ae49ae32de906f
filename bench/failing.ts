import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { type HostProcess, type Net, startNet, until } from "../test/support/hosts/net.ts";
import { median } from "./median.ts";

/** Waiting time of a publisher, a reader and a client while one of four writers is healthy, or fails in some way. */
export interface FailingRow {
  readonly task: string;
  /** Median duration of the command, including its start, seconds. */
  readonly publishS: number;
  readonly getS: number;
  /** As multiples of those in the healthy network. */
  readonly publishRatio: number;
  readonly getRatio: number;
  /** A client or reader may meet the failing writer in some runs only, so the median can hide it. */
  readonly longestGetS: number;
  /** Longest time from the end of `publish` until a reader serves the update, seconds. */
  readonly longestFollowS: number;
}

async function seconds(work: () => Promise<unknown>): Promise<number> {
  const at = performance.now();
  await work();
  return (performance.now() - at) / 1000;
}

/** Measures each command `times` times per case. The writer that fails is the first one, which clients ask first. */
export async function benchFailing(times: number): Promise<readonly FailingRow[]> {
  const failures: Readonly<Record<string, (host: HostProcess) => unknown>> = {
    healthy: () => undefined,
    "one of four hangs": (host) => process.kill(host.pid, "SIGSTOP"),
    "one of four is dead": (host) => host.end("SIGKILL"),
  };
  const rows: Measured[] = [];
  await inNet(new Map(), async (net) => {
    for (const [task, fail] of Object.entries(failures)) {
      await fail(net.host("w0"));
      rows.push(await measure(net, task, times));
    }
  });
  await inNet(new Map([["w0", "drip"]]), async (net) => {
    rows.push(await measure(net, "one of four drips", times));
  });
  const [healthy] = rows;
  return rows.map((row) => ({
    ...row,
    publishRatio: row.publishS / (healthy?.publishS ?? 0),
    getRatio: row.getS / (healthy?.getS ?? 0),
  }));
}

async function inNet(
  liars: ReadonlyMap<string, "drip">,
  work: (net: Net) => Promise<void>,
): Promise<void> {
  const net = await startNet({ writers: 4, readers: 1, liars, logLevel: "silent" });
  await work(net).finally(() => net.stop());
}

type Measured = Omit<FailingRow, "publishRatio" | "getRatio">;

async function measure(net: Net, task: string, times: number): Promise<Measured> {
  const source = join(net.directory, "failing");
  const copy = join(net.directory, "copy");
  const isFollowed = async (): Promise<boolean> =>
    (await net.host("r0").status()).height >= (await net.host("w1").status()).height;
  const runs: { readonly publishS: number; readonly followS: number; readonly getS: number }[] = [];
  await mkdir(source, { recursive: true });
  for (let i = 0; i <= times; i++) {
    await writeFile(join(source, "file"), `${task} ${i}`);
    await rm(copy, { recursive: true, force: true });
    runs.push({
      publishS: await seconds(() => net.must("publish", source, "failing")),
      followS: await seconds(() => until(isFollowed, 300_000, "the reader has the update")),
      getS: await seconds(() => net.must("get", "failing", copy)),
    });
  }
  // The first run is a warm-up.
  const warm = runs.slice(1);
  return {
    task,
    publishS: median(warm.map(({ publishS }) => publishS)),
    getS: median(warm.map(({ getS }) => getS)),
    longestGetS: Math.max(...warm.map(({ getS }) => getS)),
    longestFollowS: Math.max(...runs.map(({ followS }) => followS)),
  };
}
