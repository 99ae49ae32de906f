import assert from "node:assert/strict";
import { appendFile, cp, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { protocolVersions } from "../../src/core/base/index.ts";
import { MemoryBucket } from "../support/storage/memory-bucket.ts";
import { until } from "../support/until.ts";
import type { Founded, WalkHost } from "../walk/world.ts";
import { simulated } from "./ground.ts";
import { copyStores } from "./hosts.ts";

export type Files = ReadonlyMap<string, string>;

/** A network of one writer on the simulated machine, and the people who use it. */
export class SoleHost {
  readonly name: string;
  readonly home: string;
  readonly data: string;
  readonly bucket: MemoryBucket;
  readonly #net: Founded;
  readonly #host: WalkHost;
  readonly #scratch: string;
  #trees = 0;

  private constructor(net: Founded, bucket: MemoryBucket, scratch: string) {
    this.#net = net;
    this.#host = net.hosts[0] ?? assert.fail();
    this.#scratch = scratch;
    this.bucket = bucket;
    this.name = this.#host.name;
    this.home = this.#host.home;
    this.data = join(this.home, "data");
  }

  static async found(): Promise<SoleHost> {
    const protocol = protocolVersions.newest;
    const net = await simulated.found({
      writers: 1,
      readers: 0,
      consensus: "dag",
      protocol,
      liars: {},
    });
    return new SoleHost(
      net,
      await MemoryBucket.open(),
      await mkdtemp(join(tmpdir(), "smalti-loop-")),
    );
  }

  async close(): Promise<void> {
    await this.#net.close();
    await this.bucket.close();
    await rm(this.#scratch, { recursive: true, force: true });
  }

  start(): Promise<void> {
    return this.#host.start();
  }

  async stop(): Promise<void> {
    // The state is durable soon.
    await sleep(100);
    await this.#host.kill();
  }

  async restart(settings = ""): Promise<void> {
    await this.stop();
    if (settings !== "")
      await appendFile(join(this.home, "config", "config.toml"), `\n${settings}\n`);
    await this.start();
  }

  /** Waits for an operation that has not succeeded in time. The cause is gone, so it must end. */
  async interrupt(running: Promise<unknown>): Promise<void> {
    await this.#revive();
    await running;
  }

  /** Stops the host, and copies its data. Returns how to go back to that, any number of times. */
  async save(): Promise<() => Promise<void>> {
    await this.#host.kill();
    const [copy, putBack] = [join(this.#scratch, "saved"), copyStores(this.data)];
    const objects = new Map(this.bucket.objects);
    await cp(this.home, copy, { recursive: true });
    return async () => {
      await this.#host.kill();
      await rm(this.home, { recursive: true });
      await rm(join(this.#scratch, "user"), { recursive: true, force: true });
      await cp(copy, this.home, { recursive: true });
      putBack();
      this.bucket.objects.clear();
      for (const [name, bytes] of objects) this.bucket.objects.set(name, bytes);
    };
  }

  async #run(args: readonly string[]): Promise<string> {
    const options = { home: join(this.#scratch, "user"), killAfterMs: 120_000 };
    const { code, stdout, stderr } = await simulated.run(args, options);
    assert.equal(code, 0, `smalti ${args.slice(0, 2).join(" ")}: ${stderr}${stdout}`);
    return stdout;
  }

  /** Runs a command of the operator. */
  local(...args: readonly string[]): Promise<string> {
    return this.#run([...args, "--home", this.home]);
  }

  /** Runs a command of a client. */
  remote(...args: readonly string[]): Promise<string> {
    return this.#run([...args, "--genesis", this.#net.genesisFile, "--from", this.#host.url]);
  }

  get keys(): Readonly<Record<"publisher" | "administrator", string>> {
    return { publisher: this.#net.publisherKey, administrator: this.#net.administratorKey };
  }

  async publish(tree: string, files: Files, ...flags: readonly string[]): Promise<void> {
    const directory = join(this.#scratch, "user", `tree-${this.#trees++}`);
    await mkdir(directory, { recursive: true });
    for (const [path, text] of files) await writeFile(join(directory, path), text);
    const deleting = ["--delete", "--max-delete", "100%"];
    await this.remote(
      "publish",
      directory,
      tree,
      "--key",
      this.keys.publisher,
      ...deleting,
      ...flags,
    );
  }

  /** The body of a response, or its status; `undefined` without one. */
  async get(path: string): Promise<string | number | undefined> {
    const response = await fetch(`${this.#host.url}/${path}`).catch(() => undefined);
    const text = await response?.text().catch(() => undefined);
    return response?.ok === true ? text : response?.status;
  }

  /** Starts the host if it has ended, as a service manager would. */
  async #revive(): Promise<void> {
    const failures = simulated.failures as string[];
    if (failures.splice(0).length === 0 && this.#host.isRunning) return;
    await this.#host.kill();
    await this.start();
  }

  /** Asserts that the host serves these files within a minute. The keys are the paths of URLs. */
  async assertServes(files: Files): Promise<void> {
    for (const [path, text] of files) {
      const isServed = async (): Promise<boolean> => {
        await this.#revive();
        return (await this.get(path)) === text;
      };
      await until(isServed, 60_000, `${path} is served`);
    }
  }
}
