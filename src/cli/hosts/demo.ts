import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, realpathSync, rmSync } from "node:fs";
import { cp, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { constants, tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { scanDirectory } from "../../app/client/local/index.ts";
import { type Published, planPublish, publishChanges } from "../../app/client/publish/index.ts";
import { type Lie, MirrorClient } from "../../app/client/verify/index.ts";
import { loadGenesis } from "../../app/host/config/index.ts";
import { createTestnet, type Testnet, type TestnetHost } from "../../app/host/setup/index.ts";
import {
  call,
  consoleRoute,
  type HostStatus,
  statusReportEndpoint,
  urlAt,
} from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { bytesText, CodedError, encodePath, limits } from "../../core/base/index.ts";
import { Ed25519Verifier } from "../../core/crypto/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { loadKeyFile } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import { printLine, printTable } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";

/** Path of the running program, which also runs the hosts. */
const main = realpathSync(process.argv[1] ?? "");
/** What to publish by default: the documentation in a clone of the repository, otherwise the program's own files. */
const docs = join(dirname(main), "../../docs");
const sample = existsSync(docs) ? docs : dirname(main);
const tree = "docs";
const timeoutMs = 60_000;

/** Runs a network on this machine and shows which faults it tolerates. Throws DEMO_FAILED if a step fails. */
class Demo {
  readonly #net: Testnet;
  readonly #trust: Trust;
  readonly #children = new Map<string, ChildProcess>();
  readonly #startedAt = performance.now();

  constructor(net: Testnet, trust: Trust) {
    this.#net = net;
    this.#trust = trust;
  }

  step(text: string): void {
    const seconds = ((performance.now() - this.#startedAt) / 1000).toFixed(1).padStart(5);
    printLine(`\n${pc.dim(`${seconds} s`)}  ${pc.bold(text)}`);
  }

  fact(text: string): void {
    printLine(`         ${pc.green("✓")} ${text}`);
  }

  host(name: string): TestnetHost {
    const host = this.#net.hosts.find((known) => known.name === name);
    if (host === undefined) throw new CodedError("DEMO_FAILED", `no host ${name}`);
    return host;
  }

  start(name: string): void {
    const log = ["ignore", "ignore", "inherit"] as const;
    const child = spawn(process.execPath, [main, "start", "--home", this.host(name).home], {
      stdio: [...log],
    });
    // No host outlives this process. Signals end it through `exit` too.
    process.once("exit", () => child.kill("SIGKILL"));
    this.#children.set(name, child);
  }

  async status(name: string): Promise<HostStatus | undefined> {
    return call(this.host(name).http, statusReportEndpoint, {}, { timeoutMs: 2000 }).catch(
      () => undefined,
    );
  }

  async startAll(): Promise<void> {
    const bar = progressBar("starting", "hosts");
    for (const { name } of this.#net.hosts) this.start(name);
    const total = this.#net.hosts.length;
    await this.until("all hosts respond", async () => {
      const up = await Promise.all(this.#net.hosts.map(({ name }) => this.status(name)));
      bar.update(up.filter((status) => status !== undefined).length, total);
      return up.every((status) => status !== undefined);
    });
    bar.stop();
    await this.until("the writers are connected", async () => {
      const writers = this.#net.hosts.filter((host) => host.role === "writer");
      const up = await Promise.all(writers.map(({ name }) => this.status(name)));
      return up.every((status) => status?.peers.length === writers.length - 1);
    });
  }

  async until(what: string, isTrue: () => Promise<boolean>): Promise<void> {
    const deadline = Date.now() + timeoutMs;
    while (!(await isTrue())) {
      if (Date.now() > deadline)
        throw new CodedError(
          "DEMO_FAILED",
          `timed out after ${timeoutMs / 1000} s, waiting until ${what}`,
        );
      await sleep(50);
    }
  }

  client(servers: readonly string[], onLie: (lie: Lie) => void = () => undefined): MirrorClient {
    return new MirrorClient({ trust: this.#trust, servers, onLie });
  }

  async publish(directory: string, writer: string): Promise<Published> {
    const local = await scanDirectory(directory);
    // The writer that receives this update may briefly lag behind the one that received the previous update.
    const client = this.client(["w0", "w1", "w2"].map((name) => this.host(name).http));
    const head = await client.newestHead().catch(() => undefined);
    const differences = await client.differences(head, tree, local);
    const baseHeight = head?.height ?? 0;
    const plan = planPublish({ tree, baseHeight, differences, delete: true });
    const { signer } = await loadKeyFile(this.#net.publisherKey, "publisher");
    const bar = progressBar("upload", "bytes");
    const published = await publishChanges({
      trust: this.#trust,
      writers: [this.host(writer).http],
      signer,
      plan,
      local,
      onProgress: ({ doneBytes, totalBytes }) => bar.update(doneBytes, totalBytes),
    }).finally(() => bar.stop());
    const { added, changed, deleted } = plan;
    const counts = `${added.length} added, ${changed.length} changed, ${deleted.length} deleted`;
    this.fact(
      `through ${writer}: ${counts}; ${bytesText(published.uploadedBytes)} sent; height ${published.verified.height}`,
    );
    return published;
  }

  /** Waits until all running hosts report the same height and root, and prints these. */
  async agree(height: number): Promise<void> {
    let rows: (HostStatus | undefined)[] = [];
    await this.until(`all hosts serve height ${height}`, async () => {
      rows = await Promise.all([...this.#children.keys()].map((name) => this.status(name)));
      const [first] = rows;
      return rows.every(
        (status) =>
          status !== undefined &&
          status.height >= height &&
          status.height === first?.height &&
          status.stateDigest === first.stateDigest,
      );
    });
    const known = rows
      .flatMap((status) => status ?? [])
      .sort((a, b) => b.role.localeCompare(a.role) || a.moniker.localeCompare(b.moniker));
    printTable(
      ["         host", "role", "height", "root of all trees"],
      known.map((status) => [
        `         ${status.moniker}`,
        status.role,
        String(status.height),
        status.stateDigest.slice(0, 32),
      ]),
    );
  }

  kill(name: string): Promise<void> {
    const child = this.#children.get(name);
    this.#children.delete(name);
    return new Promise((done) => {
      child?.once("exit", () => done());
      child?.kill("SIGKILL");
    });
  }

  async stopAll(): Promise<void> {
    await Promise.all([...this.#children.keys()].map((name) => this.kill(name)));
  }

  get seconds(): string {
    return ((performance.now() - this.#startedAt) / 1000).toFixed(1);
  }
}

async function editedCopy(source: string, work: string): Promise<string> {
  const copy = join(work, "tree");
  await cp(source, copy, { recursive: true });
  return copy;
}

/** Publishes small updates until `isOver`. Returns their number and how long the slowest took. */
async function publishUntil(
  demo: Demo,
  directory: string,
  isOver: () => boolean,
): Promise<{ count: number; slowestMs: number }> {
  let count = 0;
  let slowestMs = 0;
  while (!isOver() || count < 3) {
    await writeFile(join(directory, "counter.txt"), `update ${count}\n`);
    const at = performance.now();
    await demo.publish(directory, count % 2 === 0 ? "w0" : "w1");
    slowestMs = Math.max(slowestMs, performance.now() - at);
    count++;
  }
  return { count, slowestMs };
}

async function showCrash(demo: Demo, directory: string): Promise<void> {
  demo.step("One writer is killed (SIGKILL) while updates are published");
  let isOver = false;
  const publishing = publishUntil(demo, directory, () => isOver);
  await sleep(300);
  await demo.kill("w3");
  demo.fact("w3 is dead");
  await sleep(1500);
  isOver = true;
  const { count, slowestMs } = await publishing;
  demo.fact(
    `${count} updates were published meanwhile; the slowest took ${Math.round(slowestMs)} ms`,
  );
  demo.step("It restarts and fetches what it missed");
  demo.start("w3");
  const goal = (await demo.status("w0"))?.height ?? 0;
  await demo.until(
    "w3 has caught up",
    async () => ((await demo.status("w3"))?.height ?? -1) >= goal,
  );
  await demo.until("w3 signs again", async () => (await demo.status("w3"))?.isSigning === true);
  demo.fact(`w3 serves height ${goal} again and takes part in consensus`);
  await demo.agree(goal);
}

async function showDishonestReader(demo: Demo): Promise<void> {
  demo.step("One reader lies: r1 flips a bit in every file it serves");
  const lies: Lie[] = [];
  const dishonest = demo.host("r1").http;
  const honest = demo.host("r0").http;
  const client = demo.client([dishonest, honest], (lie) => lies.push(lie));
  const head = await client.head();
  const leaves = await client.leaves(head, tree);
  const [path, leaf] =
    [...leaves].find(
      ([, candidate]) =>
        candidate.kind === "file" &&
        candidate.size > 0 &&
        candidate.size <= limits.packedBlobBytesMax,
    ) ?? [];
  if (path === undefined || leaf?.kind !== "file")
    throw new CodedError("DEMO_FAILED", "the tree has no small file to try this with");
  const url = `/@${head.height}/${tree}/${encodePath(path)}`;
  const bytes = await client.small(leaf.digest, url);
  const [lie] = lies;
  if (lie?.server !== dishonest)
    throw new CodedError("DEMO_FAILED", "the client did not notice the lie");
  demo.fact(`the client rejected ${pc.red(`r1 (${lie.server})`)}: ${lie.detail}`);
  demo.fact(
    `and got the correct ${bytes.length} bytes of ${path} from ${pc.green(`r0 (${honest})`)}`,
  );
}

interface DemoOptions {
  readonly keep?: true;
  readonly consensus?: string;
}

/** Leaves the network running with one dead writer and one dishonest reader, and prints its URLs. */
async function keepRunning(demo: Demo, net: Testnet): Promise<void> {
  await demo.kill("w3");
  printLine("\nThe network keeps running (Ctrl-C ends it). w3 is dead, and r1 lies:");
  printTable(
    ["host", "role", "browse"],
    net.hosts.map((host) => [host.name, host.role, `${host.http}/${tree}/`]),
  );
  printLine("");
  printLine(`In a terminal:  node ${main} status --home ${net.directory}`);
  printLine(`In a browser:   ${pc.bold(urlAt(demo.host("r0").http, consoleRoute, {}))}`);
}

async function run(source: string, { keep, consensus }: DemoOptions): Promise<void> {
  const stats = await stat(source).catch(() => undefined);
  if (stats?.isDirectory() !== true) throw new ConfigError("USAGE", `${source} is not a directory`);
  const work = await mkdtemp(join(tmpdir(), "smalti-demo-"));
  process.once("exit", () => rmSync(work, { recursive: true, force: true }));
  for (const signal of ["SIGTERM", "SIGINT", "SIGHUP"] as const)
    process.once(signal, () => process.exit(128 + constants.signals[signal]));
  const net = await createTestnet({
    directory: join(work, "net"),
    writers: 4,
    readers: 2,
    liars: new Map([["r1", "corrupt"]]),
    logLevel: "silent",
    ...(consensus === undefined ? {} : { consensus }),
  });
  const trust: Trust = {
    network: await loadGenesis(net.genesisFile),
    verifier: new Ed25519Verifier(),
  };
  const demo = new Demo(net, trust);
  try {
    demo.step(
      "Four writers (which tolerate one Byzantine fault) and two readers start, each in its own process",
    );
    await demo.startAll();
    demo.fact(
      `6 hosts, network ${trust.network.group.slice(0, 16)}…, TLS links between the writers`,
    );
    demo.step(`A publisher signs and publishes ${source}`);
    const directory = await editedCopy(source, work);
    const first = await demo.publish(directory, "w0");
    const signers = first.verified.signers.map((name) => name.split("/").at(-1)).join(", ");
    demo.fact(
      `receipt verified offline: cosigned by ${signers} (${trust.network.quorum} of 4 are needed)`,
    );
    await demo.agree(first.verified.height);
    demo.step("An update goes through another writer; only changes are uploaded");
    await writeFile(join(directory, "NEWS.txt"), `changed at ${new Date().toISOString()}\n`);
    const second = await demo.publish(directory, "w2");
    await demo.agree(second.verified.height);
    await showCrash(demo, directory);
    await showDishonestReader(demo);
    demo.step(pc.green(`Every step worked, in ${demo.seconds} s`));
    if (keep !== true) return;
    await keepRunning(demo, net);
    await new Promise(() => undefined);
  } finally {
    await demo.stopAll();
    await rm(work, { recursive: true, force: true });
  }
}

/** `smalti demo`: runs a whole network on this machine, with a crash and a dishonest reader, in under a minute. */
export function demoCommand(program: Command): void {
  program
    .command("demo [dir]")
    .description(
      "run a demo network on this machine: publish, kill a writer, and detect a corrupt mirror",
    )
    .option("--keep", "leave the network running and print the URLs")
    .option("--consensus <name>", "consensus algorithm: pbft (default), dag or collector")
    .action((dir: string | undefined, options: DemoOptions) =>
      run(dir === undefined ? sample : resolve(dir), options),
    );
}
