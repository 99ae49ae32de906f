import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { endChild, endsWithUs } from "../children.ts";
import { main } from "../cli.ts";
import { runTool } from "../tools.ts";

/** Programs of the machines. What else is on the PATH is that of this machine. */
const shims: Readonly<Record<string, string>> = {
  smalti: `exec "${process.execPath}" "${main}" "$@"`,
  // Installing is tested elsewhere.
  npm: "exit 0",
};

/**
 * Starts a process that holds new namespaces. When it ends, the kernel ends all processes in them, and removes them. It
 * ends with its standard input, hence also when this process is killed.
 */
async function holderOf(...namespaces: readonly string[]): Promise<ChildProcess> {
  const flags = [...namespaces, "--pid", "--fork", "--kill-child"];
  const holder = endsWithUs(
    spawn("unshare", [...flags, "cat"], { stdio: ["pipe", "pipe", "inherit"] }),
  );
  holder.ref();
  const ended = once(holder, "exit").then(() => assert.fail("cannot make namespaces"));
  ended.catch(() => undefined);
  holder.stdin?.write("ready\n");
  await Promise.race([once(holder.stdout as Readable, "data"), ended]);
  holder.unref();
  return holder;
}

/** Runs a script in the namespaces of a holder. */
async function within(holder: ChildProcess, script: string): Promise<void> {
  const args = [`--target=${holder.pid}`, "--net", "--mount", "sh", "-euc", script];
  const { code, stderr } = await runTool("nsenter", args);
  assert.equal(code, 0, `${script}\n${stderr}`);
}

/** A shell on a machine, in which a person types one command after the other. */
export class Terminal {
  readonly directory: string;
  readonly #shell: ChildProcess;
  readonly #codes: Readable;
  readonly #ended: Promise<never>;
  #count = 0;

  constructor(holder: ChildProcess, directory: string, env: NodeJS.ProcessEnv) {
    this.directory = directory;
    const namespaces = [
      `--target=${holder.pid}`,
      "--net",
      "--mount",
      // The holder itself is outside: only its child is within.
      `--pid=/proc/${holder.pid}/ns/pid_for_children`,
      `--wdns=${directory}`,
    ];
    const loop = `set -o pipefail
      while IFS= read -r -d '' command <&3 && IFS= read -r -d '' said <&3; do
        eval "$command" </dev/null >"$said" 2>&1 3<&- 4>&-
        echo $? >&4
      done`;
    this.#shell = endsWithUs(
      spawn("nsenter", [...namespaces, "bash", "--norc", "-c", loop], {
        env,
        stdio: ["ignore", "inherit", "inherit", "pipe", "pipe"],
      }),
    );
    this.#codes = this.#shell.stdio[4] as Readable;
    this.#codes.setEncoding("utf8");
    this.#ended = once(this.#shell, "exit").then(([code, signal]) => {
      throw new Error(`a shell in ${directory} has ended (${code ?? signal})`);
    });
    this.#ended.catch(() => undefined);
  }

  /** Types a command, and waits until the shell is back. `said` then reads what the command has printed so far. */
  async type(command: string): Promise<{ readonly code: number; readonly said: () => string }> {
    const file = join(this.directory, `.said-${this.#count++}`);
    this.#shell.ref();
    (this.#shell.stdio[3] as Writable).write(`${command}\0${file}\0`);
    const [code] = await Promise.race([once(this.#codes, "data"), this.#ended]);
    this.#shell.unref();
    return { code: Number(code), said: () => readFileSync(file, "utf8") };
  }
}

/**
 * Machines that reach one another by their names, and nothing else. Each has a network, an `/etc/hosts` and a `/var/lib`
 * of its own.
 */
export class Machines {
  readonly #directory: string;
  readonly #cable: ChildProcess;
  readonly #machines = new Map<string, ChildProcess>();

  private constructor(directory: string, cable: ChildProcess) {
    this.#directory = directory;
    this.#cable = cable;
  }

  /** Turns on machines with these names. Each may have several, separated by spaces. Their files are in `directory`. */
  static async start(directory: string, names: readonly string[]): Promise<Machines> {
    const bin = join(directory, "bin");
    mkdirSync(bin, { recursive: true });
    for (const [name, line] of Object.entries(shims))
      writeFileSync(join(bin, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
    const hosts = names.map((name, i) => `10.0.0.${i + 1} ${name}\n`);
    writeFileSync(join(directory, "hosts"), `127.0.0.1 localhost\n${hosts.join("")}`);
    const cable = await holderOf("--net");
    const machines = new Machines(directory, cable);
    await within(cable, "ip link add bridge type bridge; ip link set bridge up");
    await Promise.all(names.map((name, i) => machines.#turnOn(name.split(" ")[0] ?? "", i + 1)));
    return machines;
  }

  async #turnOn(name: string, number: number): Promise<void> {
    const holder = await holderOf("--net", "--mount-proc");
    this.#machines.set(name, holder);
    const lib = join(this.#directory, name, "var-lib");
    mkdirSync(lib, { recursive: true });
    const port = `port${number}`;
    await within(
      this.#cable,
      `ip link add ${port} type veth peer name eth0 netns ${holder.pid}
      ip link set ${port} master bridge up`,
    );
    await within(
      holder,
      `ip link set lo up
      ip address add 10.0.0.${number}/24 dev eth0
      ip link set eth0 up
      mount --bind "${join(this.#directory, "hosts")}" /etc/hosts
      mount --bind "${lib}" /var/lib`,
    );
  }

  /** Opens a terminal for a person, whose home directory is the working directory. */
  terminal(machine: string, person: string): Terminal {
    const holder = this.#machines.get(machine);
    assert.ok(holder, `${machine} is on`);
    const home = join(this.#directory, machine, person);
    mkdirSync(home, { recursive: true });
    const round = process.env["SMALTI_CONSENSUS_MIN_ROUND_MS"];
    return new Terminal(holder, home, {
      PATH: `${join(this.#directory, "bin")}:${process.env["PATH"]}`,
      HOME: home,
      NO_COLOR: "1",
      ...(round === undefined ? {} : { SMALTI_CONSENSUS_MIN_ROUND_MS: round }),
    });
  }

  /** Turns a machine off, as a power cut does. */
  async turnOff(name: string): Promise<void> {
    const holder = this.#machines.get(name);
    this.#machines.delete(name);
    if (holder !== undefined) await endChild(holder, "SIGKILL");
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#machines.keys()].map((name) => this.turnOff(name)));
    await endChild(this.#cable, "SIGKILL");
  }
}
