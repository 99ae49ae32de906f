import type { ChildProcess } from "node:child_process";
import { cp, mkdir, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { endChild } from "../../test/support/children.ts";
import { until } from "../../test/support/until.ts";
import { addressOf, directAddressOf, type Host, type Links, mirrors } from "./links.ts";
import { type Command, run, startDaemon, timed } from "./programs.ts";

const ports = { rsync: 873, nginx: 80 } as const;

/** The hosts to which each host passes a tree in the rsync cascade. */
const cascade: Partial<Record<Host, readonly Host[]>> = {
  client: ["w0"],
  w0: ["w1", "w2", "w3"],
  w1: ["r0"],
  w2: ["r1"],
};

/** The URL of a file on a host's nginx. */
export const nginxUrl = (host: Host, path: string): string => `http://${addressOf(host)}/${path}`;

/** The baselines: an rsync daemon and nginx on each mirror, and their clients. */
export class Peers {
  readonly #links: Links;
  readonly #directory: string;
  readonly #daemons: ChildProcess[] = [];

  constructor(links: Links, directory: string) {
    this.#links = links;
    this.#directory = directory;
  }

  /** The directory that a host serves. That of the client holds the originals. */
  rootOf(host: Host): string {
    return join(this.#directory, `files-${host}`);
  }

  async start(): Promise<void> {
    for (const host of mirrors) {
      await mkdir(this.rootOf(host));
      for (const command of [await this.#rsyncDaemon(host), await this.#nginx(host)])
        this.#daemons.push(startDaemon(this.#links.on(host, command)));
    }
    for (const host of mirrors)
      for (const [name, port] of Object.entries(ports))
        await until(() => isListening(host, port), 20_000, `${name} listens on ${host}`);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#daemons.map((daemon) => endChild(daemon, "SIGKILL")));
  }

  /** Copies one of the client's trees to hosts, without using the links. */
  async seed(tree: string, hosts: readonly Host[]): Promise<void> {
    for (const host of hosts)
      await cp(join(this.rootOf("client"), tree), join(this.rootOf(host), tree), {
        recursive: true,
        preserveTimestamps: true,
      });
  }

  /** Sends one of the client's trees through the cascade. Returns the milliseconds until the last host has it. */
  publish(tree: string): Promise<number> {
    const passOn = (from: Host): Promise<unknown> =>
      Promise.all(
        (cascade[from] ?? []).map(async (to) => {
          const paths = [`${this.rootOf(from)}/${tree}/`, `rsync://${addressOf(to)}/m/${tree}/`];
          await run(this.#links.on(from, ["rsync", "-a", "--no-inc-recursive", ...paths]));
          await passOn(to);
        }),
      );
    return timed(() => passOn("client"));
  }

  /** Downloads a directory of the first writer to the client with rsync. Returns the milliseconds. */
  rsync(path: string, target: string): Promise<number> {
    return this.#timeClient(["rsync", "-a", `rsync://${addressOf("w0")}/m/${path}/`, target]);
  }

  /** Downloads a file from several hosts at once to a directory of the client. Returns the milliseconds. */
  aria2c(hosts: readonly Host[], path: string, target: string): Promise<number> {
    const options = ["--quiet", "--no-conf", "--async-dns=false", "--min-split-size=1M"];
    const urls = hosts.map((host) => nginxUrl(host, path));
    return this.#timeClient([
      "aria2c",
      ...options,
      `--split=${urls.length}`,
      "-d",
      target,
      ...urls,
    ]);
  }

  /** Downloads a URL to a file of the client. Returns one of curl's own timers, in milliseconds. */
  async curl(url: string, target: string, timer: "total" | "connect" = "total"): Promise<number> {
    const command = ["curl", "-q", "-fsS", "-o", target, "-w", `%{time_${timer}}`, url];
    return Number(await run(this.#links.on("client", command))) * 1000;
  }

  #timeClient(command: Command): Promise<number> {
    return timed(() => run(this.#links.on("client", command)));
  }

  async #rsyncDaemon(host: Host): Promise<Command> {
    const config = join(this.#directory, `rsyncd-${host}.conf`);
    const module = [`path = ${this.rootOf(host)}`, "read only = no", "uid = 0", "gid = 0"];
    const lines = ["use chroot = no", "reverse lookup = no", "log file = /dev/null", "[m]"];
    await writeFile(config, `${[...lines, ...module].join("\n")}\n`);
    return ["rsync", "--daemon", "--no-detach", `--config=${config}`];
  }

  async #nginx(host: Host): Promise<Command> {
    const config = join(this.#directory, `nginx-${host}.conf`);
    await writeFile(
      config,
      `daemon off; master_process off; user root; pid "${config}.pid"; events {}
      http {
        access_log off; sendfile on; autoindex on;
        server { listen ${ports.nginx}; root "${this.rootOf(host)}"; }
      }`,
    );
    return ["nginx", "-e", "stderr", "-c", config];
  }
}

function isListening(host: Host, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, directAddressOf(host), () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}
