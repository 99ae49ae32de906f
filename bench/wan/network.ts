import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { createTestnet } from "../../src/app/host/setup/index.ts";
import { main } from "../../test/support/cli.ts";
import { Net, until } from "../../test/support/hosts/net.ts";
import { addressOf, directAddressOf, type Host, type Links, readers, writers } from "./links.ts";
import { type Command, stepTimeoutMs } from "./programs.ts";

const ports = { consensus: 7000, http: 8080 } as const;
const pollMs = 50;
const firstConnection = new URL("first-connection.js", import.meta.url).href;

/** The URL at which other hosts reach a smalti host. */
export const urlOf = (host: Host): string => `http://${addressOf(host)}:${ports.http}`;

/** A finished command. */
export interface Finished {
  readonly stdout: string;
  /** POSIX time of its first connection. */
  readonly connectedAtMs: number;
  /** Time before that connection, and from there to its end. */
  readonly startupMs: number;
  readonly tookMs: number;
}

/** A smalti network on the links. Its hosts run once they are started. */
export class Network {
  /** The hosts, at their direct addresses. */
  readonly net: Net;
  readonly #links: Links;

  private constructor(net: Net, links: Links) {
    this.net = net;
    this.#links = links;
  }

  static async create(links: Links, directory: string, consensus?: string): Promise<Network> {
    const testnet = await createTestnet({
      directory,
      writers: writers.length,
      readers: readers.length,
      ...(consensus !== undefined && { consensus }),
    });
    const genesis = JSON.parse(await readFile(testnet.genesisFile, "utf8")) as {
      writers: object[];
    };
    genesis.writers = writers.map((host, i) => ({
      ...genesis.writers[i],
      address: `${addressOf(host)}:${ports.consensus}`,
      http: urlOf(host),
    }));
    await writeFile(testnet.genesisFile, JSON.stringify(genesis));
    for (const { name, home, role } of testnet.hosts) {
      await writeFile(join(home, "config", "genesis.json"), JSON.stringify(genesis));
      await writeFile(join(home, "config", "config.toml"), configOf(name as Host, role));
    }
    const hosts = testnet.hosts.map((host) => ({
      ...host,
      http: `http://${directAddressOf(host.name as Host)}:${ports.http}`,
    }));
    return new Network(new Net({ ...testnet, hosts }, directory), links);
  }

  /** Starts hosts, and waits until they answer. `wrapper` is a program that runs each of them. */
  async start(hosts: readonly Host[], wrapper: Command = []): Promise<void> {
    for (const name of hosts) this.net.host(name).spawn(this.#links.on(name, wrapper));
    for (const name of hosts) {
      const host = this.net.host(name);
      const answers = async (): Promise<boolean> => (await host.tryStatus()) !== undefined;
      await until(answers, 60_000, () => `${name} answers (its log: ${host.log.slice(-2000)})`);
    }
  }

  /** Returns the command for `smalti ARGS…` on the client. */
  command(args: readonly string[], nodeOptions: readonly string[] = []): Command {
    const { directory } = this.net;
    const settings = [`SMALTI_HOME=${directory}`, `SMALTI_STATE=${join(directory, "state")}`];
    const smalti = [process.execPath, ...nodeOptions, main, ...args];
    return this.#links.on("client", ["env", ...settings, ...smalti]);
  }

  /** Runs `smalti ARGS…` on the client. It must succeed. */
  async smalti(...args: string[]): Promise<Finished> {
    const [program = "", ...rest] = this.command(args, ["--import", firstConnection]);
    const startedAtMs = Date.now();
    const child = spawn(program, rest, {
      stdio: ["ignore", "pipe", "pipe", "pipe"],
      timeout: stepTimeoutMs,
    });
    const outputs = Promise.all(child.stdio.slice(1).map((pipe) => text(pipe as Readable)));
    const [code, signal] = await once(child, "exit");
    const endedAtMs = Date.now();
    const [stdout = "", stderr, connected] = await outputs;
    if (code !== 0 || connected === "")
      throw new Error(`smalti ${args.join(" ")} ended with ${code ?? signal}:\n${stderr}`);
    const connectedAtMs = Number(connected);
    const startupMs = connectedAtMs - startedAtMs;
    return { stdout, connectedAtMs, startupMs, tookMs: endedAtMs - connectedAtMs };
  }

  /** Waits until a host serves the last bytes of `content` at `path`. Returns that POSIX time. */
  async served(
    host: Host,
    file: { readonly path: string; readonly content: Buffer },
    signal: AbortSignal = AbortSignal.timeout(stepTimeoutMs),
  ): Promise<number> {
    const offset = Math.max(0, file.content.length - 16);
    const url = `${this.net.host(host).http}/${file.path}`;
    for (; ; await sleep(pollMs)) {
      const response = await fetch(url, { headers: { range: `bytes=${offset}-` }, signal });
      const body = Buffer.from(await response.arrayBuffer());
      if (response.ok && body.equals(file.content.subarray(offset))) return Date.now();
    }
  }
}

function configOf(host: Host, role: string): string {
  const lines = [
    "version = 1",
    `moniker = "${host}"`,
    `role = "${role}"`,
    ...(role === "writer" ? [`net.listen = "0.0.0.0:${ports.consensus}"`] : []),
    `http.listen = "0.0.0.0:${ports.http}"`,
    `http.external = "${urlOf(host)}"`,
    'log.append = "anybody"',
    'logging.level = "info"',
  ];
  return `${lines.join("\n")}\n`;
}
