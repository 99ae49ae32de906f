import { execFile, spawn } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { freePorts } from "../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../test/support/children.ts";

const run = promisify(execFile);

export async function has(command: string, flag = "--version"): Promise<boolean> {
  return run(command, [flag]).then(
    () => true,
    () => false,
  );
}

/** Rsync daemons on loopback, each with a module of its own. */
export class RsyncMirrors {
  readonly #root: string;
  readonly #count: number;
  readonly #ports: number[] = [];
  readonly #children: ReturnType<typeof spawn>[] = [];

  constructor(root: string, count = 3) {
    this.#root = root;
    this.#count = count;
  }

  async start(): Promise<void> {
    for (let i = 0; i < this.#count; i++) {
      const [port = 0] = await freePorts(1);
      const target = join(this.#root, `mirror${i}`);
      await mkdir(target, { recursive: true });
      const config = join(this.#root, `rsyncd${i}.conf`);
      const lines = [
        `port = ${port}`,
        "address = 127.0.0.1",
        "use chroot = no",
        "[m]",
        `path = ${target}`,
        "read only = no",
        `uid = ${process.getuid?.() ?? 0}`,
        `gid = ${process.getgid?.() ?? 0}`,
      ];
      await writeFile(config, `${lines.join("\n")}\n`);
      const args = ["--daemon", "--no-detach", `--config=${config}`];
      this.#children.push(endsWithUs(spawn("rsync", args, { stdio: "ignore" })));
      this.#ports.push(port);
    }
    await sleep(500);
  }

  #copyTo(port: number, source: string): Promise<{ readonly stdout: string }> {
    const to = `rsync://127.0.0.1:${port}/m/`;
    return run("rsync", ["-a", "--delete", "--stats", `${source}/`, to]);
  }

  /** Copies as a tree: the source feeds the first `fanOut` mirrors, and each complete mirror feeds as many others. */
  async copyAsTree(source: string, fanOut: number): Promise<void> {
    const feed = async (from: string, above: number): Promise<void> => {
      const first = above * fanOut;
      const ports = this.#ports.slice(first, first + fanOut);
      await Promise.all(
        ports.map(async (port, i) => {
          await this.#copyTo(port, from);
          await feed(join(this.#root, `mirror${first + i}`), first + i + 1);
        }),
      );
    };
    await feed(source, 0);
  }

  /** Copies to all mirrors at once. Returns the average number of bytes sent to a mirror. */
  async copy(source: string): Promise<number> {
    const outputs = await Promise.all(this.#ports.map((port) => this.#copyTo(port, source)));
    const sent = outputs.map(({ stdout }) =>
      Number(/Total bytes sent: ([\d,.]+)/.exec(stdout)?.[1]?.replace(/[,.]/g, "") ?? 0),
    );
    return sent.reduce((sum, bytes) => sum + bytes, 0) / sent.length;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map((child) => endChild(child, "SIGTERM")));
  }
}
