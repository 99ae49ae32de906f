import { type ChildProcess, execFile, spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  createTestnet,
  type Testnet,
  type TestnetHost,
  type TestnetOptions,
} from "../../../src/app/host/setup/index.ts";
import type { HostStatus } from "../../../src/app/shared/api/index.ts";
import { endsWithUs } from "../children.ts";
import { main } from "../cli.ts";
import { until } from "../until.ts";

export { until } from "../until.ts";

/** Every client of a test starts without a state, unless `--state` names one. */
const clientState = mkdtempSync(join(tmpdir(), "smalti-state-"));
let clients = 0;
process.once("exit", () => rmSync(clientState, { recursive: true, force: true }));

/** How long a host may take to end after a signal, milliseconds. */
const endMs = 60_000;

/** The result of a command. */
export interface Ran {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs `smalti …` until it exits. */
export function smalti(
  args: readonly string[],
  options: {
    readonly home?: string;
    readonly cwd?: string;
    readonly killAfterMs?: number;
    /** The command line of another release. */
    readonly program?: string;
    readonly env?: NodeJS.ProcessEnv;
  } = {},
): Promise<Ran> {
  const env = {
    ...process.env,
    NO_COLOR: "1",
    SMALTI_STATE: join(clientState, String(clients++)),
    ...(options.home === undefined ? {} : { SMALTI_HOME: options.home }),
    ...options.env,
  };
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      [options.program ?? main, ...args],
      {
        env,
        cwd: options.cwd,
        maxBuffer: 1 << 26,
        timeout: options.killAfterMs ?? 0,
        killSignal: "SIGKILL",
      },
      (error, stdout, stderr) => {
        const code = error === null ? 0 : typeof error.code === "number" ? error.code : 1;
        resolve({ code, stdout, stderr });
      },
    );
  });
}

/** A host in a process of its own. */
export class HostProcess {
  readonly host: TestnetHost;
  #child: ChildProcess | undefined;
  log = "";
  /** The command line that runs the host: this build, or that of another release. */
  program = main;

  constructor(host: TestnetHost) {
    this.host = host;
  }

  get http(): string {
    return this.host.http;
  }

  get isRunning(): boolean {
    return (
      this.#child !== undefined && this.#child.exitCode === null && this.#child.signalCode === null
    );
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  spawn(wrap: readonly string[] = []): void {
    const [command = process.execPath, ...rest] = [
      ...wrap,
      process.execPath,
      // `npm test` starts hosts exactly as users do.
      this.program,
      "start",
      "--home",
      this.host.home,
    ];
    const child = endsWithUs(spawn(command, rest, { stdio: ["ignore", "ignore", "pipe"] }));
    child.stderr?.on("data", (text: Buffer) => {
      this.log = (this.log + text.toString()).slice(-200_000);
    });
    this.#child = child;
  }

  /** Starts the process and waits until it serves its status. */
  async start(wrap: readonly string[] = []): Promise<void> {
    this.spawn(wrap);
    await until(
      async () => (await this.tryStatus()) !== undefined || !this.isRunning,
      90_000,
      `${this.host.name} answers`,
    );
    if (!this.isRunning) throw new Error(`${this.host.name} ended:\n${this.log}`);
  }

  /**
   * Sends a signal to the process and waits for its end. Returns the exit code, or −1 after a signal. Like a service
   * manager, it kills a process that does not end. That is an error only in this release: earlier ones can stay alive
   * after they have closed their files, if the signal arrives during an epoch change.
   */
  async end(signal: NodeJS.Signals = "SIGTERM"): Promise<number> {
    const child = this.#child;
    if (child === undefined) return 0;
    if (child.exitCode === null && child.signalCode === null) child.kill(signal);
    let isKilled = false;
    const timer = setTimeout(() => {
      isKilled = child.kill("SIGKILL");
    }, endMs);
    const code = await this.exited().finally(() => clearTimeout(timer));
    if (isKilled && this.program === main)
      throw new Error(`${this.host.name} did not end after ${signal}:\n${this.log.slice(-2000)}`);
    return code;
  }

  exited(): Promise<number> {
    const child = this.#child;
    if (child === undefined) return Promise.resolve(0);
    if (child.exitCode !== null) return Promise.resolve(child.exitCode);
    if (child.signalCode !== null) return Promise.resolve(-1);
    child.ref();
    return new Promise((resolve) => child.once("exit", (code) => resolve(code ?? -1)));
  }

  async tryStatus(at = this.http, timeoutMs = 3000): Promise<HostStatus | undefined> {
    try {
      const response = await fetch(`${at}/.smalti/status.json`, {
        signal: AbortSignal.timeout(timeoutMs),
      });
      return response.ok ? ((await response.json()) as HostStatus) : undefined;
    } catch {
      return undefined;
    }
  }

  /** Returns the status of a host that must be running. On a busy machine it may respond late. */
  async status(): Promise<HostStatus> {
    const status = await this.tryStatus(this.http, 60_000);
    if (status === undefined)
      throw new Error(`${this.host.name} does not answer:\n${this.log.slice(-2000)}`);
    return status;
  }

  /** Returns the value of a metric. `line` is its name with labels, as printed. */
  async metric(line: string): Promise<number> {
    const text = await (await fetch(`${this.host.admin}/metrics`)).text();
    const found = text.split("\n").find((row) => row.startsWith(`${line} `));
    return found === undefined ? 0 : Number(found.slice(line.length + 1));
  }
}

/** A network of real processes on loopback, in a directory of its own. */
export class Net {
  readonly testnet: Testnet;
  readonly directory: string;
  readonly hosts: ReadonlyMap<string, HostProcess>;
  isStopped = false;

  constructor(testnet: Testnet, directory: string) {
    this.testnet = testnet;
    this.directory = directory;
    this.hosts = new Map(testnet.hosts.map((host) => [host.name, new HostProcess(host)]));
  }

  host(name: string): HostProcess {
    const host = this.hosts.get(name);
    if (host === undefined) throw new Error(`no host ${name}`);
    return host;
  }

  get writers(): HostProcess[] {
    return [...this.hosts.values()].filter(({ host }) => host.role === "writer");
  }

  get readers(): HostProcess[] {
    return [...this.hosts.values()].filter(({ host }) => host.role === "reader");
  }

  run(...args: string[]): Promise<Ran> {
    return smalti(args, { home: this.directory });
  }

  /** Runs a command that must succeed. Returns its output. */
  async must(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.run(...args);
    if (code !== 0)
      throw new Error(`smalti ${args.join(" ")} ended with ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** Waits until all running hosts serve the same state, at `height` or beyond. */
  async agree(height: number, waitMs = 20_000): Promise<HostStatus[]> {
    let last: HostStatus[] = [];
    const isSame = async (): Promise<boolean> => {
      const running = [...this.hosts.values()].filter((host) => host.isRunning);
      last = await Promise.all(running.map((host) => host.status()));
      return last.every(
        (s) =>
          s.height >= height &&
          s.height === last[0]?.height &&
          s.stateDigest === last[0]?.stateDigest,
      );
    };
    await until(isSame, waitMs, `all hosts agree at height ${height}`).catch((error: unknown) => {
      const states = last.map((s) => [
        s.moniker,
        s.height,
        s.stateDigest.slice(0, 8),
        s.commit,
        s.note,
      ]);
      const logs = [...this.hosts.values()].map(
        ({ host, log }) => `\n${host.name}: ${log.split("\n").slice(-6).join("\n  ")}`,
      );
      throw new Error(`${String(error)}: ${JSON.stringify(states)}${logs.join("")}`);
    });
    return last;
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all([...this.hosts.values()].map((host) => host.end("SIGKILL")));
    await rm(this.directory, { recursive: true, force: true });
  }
}

/** Creates a network and starts all its hosts. */
export async function startNet(options: Omit<TestnetOptions, "directory">): Promise<Net> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-net-"));
  const testnet = await createTestnet({ logLevel: "info", ...options, directory });
  const net = new Net(testnet, directory);
  try {
    await Promise.all([...net.hosts.values()].map((host) => host.start()));
  } catch (error) {
    await net.stop();
    throw error;
  }
  return net;
}
