import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createTestnet } from "../../src/app/host/setup/index.ts";
import type { HostStatus } from "../../src/app/shared/api/index.ts";
import { main } from "../../test/support/cli.ts";
import { type HostProcess, Net } from "../../test/support/hosts/net.ts";
import { type Cost, cpuS, runMetered, watchHost } from "./meter.ts";
import type { Pool } from "./pool.ts";

/** What one process used for one task. */
export interface ArchiveRow extends Partial<Cost> {
  readonly task: string;
  readonly process: string;
  readonly wallS?: number;
  /** CPU time as a multiple of the baseline's. */
  readonly ratio?: number | undefined;
  readonly note?: string;
}

/** What all scenarios of a run share. */
export interface Run {
  readonly pool: Pool;
  /** For temporary files. */
  readonly directory: string;
  readonly isSmall: boolean;
  readonly hasRsync: boolean;
  readonly report: (row: ArchiveRow) => void;
}

export const tree = "archive";
/** Longest wait for a host. */
const waitMsMax = 4 * 3_600_000;
/** smalti reads a file again if it changed less than two seconds before it was last read. */
const settleMs = 2100;

/** A network that carries the pool, and a local copy of the pool. */
export class Site {
  readonly run: Run;
  readonly net: Net;
  /** rsync and `smalti get` both update it, which saves disk space. */
  readonly copy: string;

  private constructor(run: Run, net: Net) {
    this.run = run;
    this.net = net;
    this.copy = join(run.directory, "copy");
  }

  /** Creates a network, and starts its writers and its first reader. */
  static async open(run: Run, size: { readonly writers: number; readonly readers: number }) {
    const directory = join(run.directory, `net-${size.writers}`);
    await mkdir(directory);
    const testnet = await createTestnet({ ...size, directory, logLevel: "warn" });
    const site = new Site(run, new Net(testnet, directory));
    const hosts = [...site.net.writers, ...site.net.readers.slice(0, 1)];
    await Promise.all(hosts.map((host) => site.start(host)));
    return site;
  }

  get running(): readonly HostProcess[] {
    return [...this.net.hosts.values()].filter(({ isRunning }) => isRunning);
  }

  /** Starts a host with `settings` in its environment, and waits until it responds. */
  async start(host: HostProcess, settings: readonly string[] = []): Promise<void> {
    host.spawn(["env", ...settings]);
    await this.until(host, () => true);
  }

  async until(host: HostProcess, holds: (status: HostStatus) => boolean): Promise<HostStatus> {
    for (const endMs = Date.now() + waitMsMax; host.isRunning && Date.now() < endMs;) {
      const status = await host.tryStatus();
      if (status !== undefined && holds(status)) return status;
      await sleep(200);
    }
    throw new Error(`${host.host.name} has ended or is stuck:\n${host.log.slice(-2000)}`);
  }

  /** Waits until all running hosts serve the same height. Returns it. */
  async caughtUp(): Promise<number> {
    const statuses = await Promise.all(this.running.map((host) => this.until(host, () => true)));
    const newest = Math.max(...statuses.map(({ height }) => height));
    for (const host of this.running) await this.until(host, ({ height }) => height >= newest);
    return newest;
  }

  /** Waits until the hosts use less than a tenth of a core each, but at most ten minutes. */
  async idle(): Promise<void> {
    const usedS = (): number => this.running.reduce((sum, { pid }) => sum + cpuS(pid), 0);
    for (let round = 0; round < 300 && !this.run.isSmall; round++) {
      const startS = usedS();
      await sleep(2000);
      if (usedS() - startS < 0.2 * this.running.length) return;
    }
  }

  smalti(...args: readonly string[]): Promise<Cost> {
    const { directory } = this.net;
    const env = { ...process.env, SMALTI_HOME: directory, SMALTI_STATE: join(directory, "client") };
    return runMetered("smalti", [process.execPath, main, ...args], env);
  }

  /** Publishes the pool, and waits until all running hosts serve it. */
  async publish(...flags: readonly string[]): Promise<Cost> {
    const cost = await this.smalti("publish", this.run.pool.root, tree, "--delete", ...flags);
    await this.caughtUp();
    return cost;
  }

  /** Changes files of the pool. Returns the flags that publish only those. */
  async change(count: number): Promise<readonly string[]> {
    const list = join(this.run.directory, "changed");
    await writeFile(list, `${this.run.pool.change(count).join("\n")}\n`);
    await this.settle();
    return ["--files-from", list];
  }

  /** Lets new files become old enough for smalti to trust their times. */
  async settle(): Promise<void> {
    if (!this.run.isSmall) await sleep(settleMs);
  }

  /** Updates the copy with rsync, if that is installed. Reports the cost if a task is given. */
  async rsync(task?: string, flags: readonly string[] = []): Promise<Cost | undefined> {
    if (!this.run.hasRsync) return undefined;
    const startMs = performance.now();
    const paths = [`${this.run.pool.root}/`, `${this.copy}/`];
    const cost = await runMetered("rsync", ["rsync", "-aH", "--delete", ...flags, ...paths]);
    const wallS = (performance.now() - startMs) / 1000;
    if (task !== undefined) this.run.report({ task, ...cost, wallS });
    return cost;
  }

  async removeCopy(): Promise<void> {
    await rm(this.copy, { recursive: true, force: true });
  }

  /**
   * Reports the cost of a task for the running hosts, and for the command that `work` may run. The ratio to the
   * baseline is that of the command, or else of the host `subject`. Returns the costs of the hosts.
   */
  async measure(
    task: string,
    work: () => Promise<Cost | undefined>,
    { baseline, subject }: { readonly baseline?: Cost | undefined; readonly subject?: string } = {},
  ): Promise<readonly Cost[]> {
    const path = `/${tree}/${this.run.pool.pathOf(0)}`;
    const watches = this.running.map((host) => watchHost(host, path));
    const startMs = performance.now();
    const outcome = work();
    await outcome.catch(() => undefined);
    const wallS = (performance.now() - startMs) / 1000;
    const hosts = await Promise.all(watches.map((stop) => stop()));
    const command = await outcome;
    for (const cost of command === undefined ? hosts : [command, ...hosts]) {
      const isCompared = cost === command || cost.process === subject;
      const ratio = isCompared && baseline?.cpuS ? cost.cpuS / baseline.cpuS : undefined;
      this.run.report({ task, ...cost, wallS, ratio });
    }
    return hosts;
  }
}
