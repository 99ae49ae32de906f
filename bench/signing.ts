import { join } from "node:path";
import { Appender } from "../src/app/client/broadcast/index.ts";
import { loadGenesis } from "../src/app/host/config/index.ts";
import { newKey } from "../src/io/files/index.ts";
import { put } from "../test/support/clients/ecosystem.ts";
import { type Net, startNet } from "../test/support/hosts/net.ts";
import { median } from "./median.ts";

/** What it costs that the writers sign files with a key that they hold together. */
export interface SigningRow {
  readonly writers: number;
  readonly task: string;
  /** Median, seconds. */
  readonly seconds: number;
  /** As a multiple of the same without signatures. */
  readonly ratio: number;
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const at = performance.now();
  await work();
  return (performance.now() - at) / 1000;
}

/** Publishes small files into a tree whose files the writers sign, and into one without signatures. */
class Publishing {
  readonly #net: Net;
  #version = 0;

  constructor(net: Net) {
    this.#net = net;
  }

  async publish(tree: "signed" | "plain", files: number): Promise<void> {
    const source = join(this.#net.directory, "source", tree);
    this.#version++;
    for (let i = 0; i < files; i++) await put(join(source, `${i}`), `${this.#version} ${i}`);
    await this.#net.must("publish", source, tree);
  }
}

/** Measures each command `times` times; the commands with and without signatures take turns. */
export async function benchSigning(
  sizes: readonly number[],
  times: number,
): Promise<readonly SigningRow[]> {
  const rows: SigningRow[] = [];
  for (const writers of sizes) {
    const net = await startNet({ writers, readers: 0, logLevel: "silent", jointKeys: true });
    try {
      rows.push(...(await measure(net, writers, times)));
    } finally {
      await net.stop();
    }
  }
  return rows;
}

async function measure(net: Net, writers: number, times: number): Promise<readonly SigningRow[]> {
  const by = ["--sign-with", net.testnet.administratorKey];
  const keyS = await secondsOf(() => net.must("key", "create", "bench", ...by));
  await net.must("key", "sign", "bench", "signed/*", "--as", "ssh", ...by);
  const publishing = new Publishing(net);
  const commands = async (): Promise<readonly [plain: number, signed: number]> => {
    const seconds = { plain: [] as number[], signed: [] as number[] };
    for (let i = 0; i <= times; i++)
      for (const tree of ["plain", "signed"] as const) {
        const took = await secondsOf(() => publishing.publish(tree, 1));
        // The first run is a warm-up.
        if (i > 0) seconds[tree].push(took);
      }
    return [median(seconds.plain), median(seconds.signed)];
  };
  const row = (task: string, seconds: number, than: number): SigningRow => ({
    writers,
    task,
    seconds,
    ratio: seconds / than,
  });
  const [plain, signed] = await commands();
  const [quiet, busy] = await orderWhile(net, publishing, times);
  process.kill(net.host(`w${writers - 1}`).pid, "SIGSTOP");
  const [plainWithout, signedWithout] = await commands();
  return [
    row("make a key", keyS, keyS),
    row("publish a file", plain, plain),
    row("publish a signed file", signed, plain),
    row("publish a signed file, one writer hangs", signedWithout, plainWithout),
    row("order a message while 10 files/s are published", quiet, quiet),
    row("order a message while 10 files/s are signed", busy, quiet),
  ];
}

/** Median time to order one message while files are published without and with signatures, in turns. */
async function orderWhile(
  net: Net,
  publishing: Publishing,
  times: number,
): Promise<readonly [plain: number, signed: number]> {
  const { group } = await loadGenesis(net.testnet.genesisFile);
  const { signer } = newKey();
  const appender = new Appender({ writers: net.writers.map(({ http }) => http), group, signer });
  const seconds = { plain: [] as number[], signed: [] as number[] };
  for (let i = 0; i < times; i++)
    for (const tree of ["plain", "signed"] as const) {
      const endMs = performance.now() + 3000;
      const publish = async (): Promise<void> => {
        while (performance.now() < endMs) {
          const startedMs = performance.now();
          await publishing.publish(tree, 10);
          const leftMs = startedMs + 1000 - performance.now();
          await new Promise((done) => setTimeout(done, Math.max(0, leftMs)));
        }
      };
      const published = publish();
      while (performance.now() < endMs)
        seconds[tree].push(await secondsOf(() => appender.append([Buffer.from("a message")])));
      await published;
    }
  return [median(seconds.plain), median(seconds.signed)];
}
