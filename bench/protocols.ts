import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Appender, appendMessages } from "../src/app/client/broadcast/index.ts";
import { loadGenesis } from "../src/app/host/config/index.ts";
import { newKey } from "../src/io/files/index.ts";
import { type Net, startNet } from "../test/support/hosts/net.ts";
import { median } from "./median.ts";
import { ranS } from "./usage.ts";

/** The same work at protocol versions 1 and 2. Version 2 decodes everything that a batch wrote. */
export interface ProtocolRow {
  readonly task: string;
  /** CPU time of all writers for one round, milliseconds: the median. */
  readonly version1Ms: number;
  readonly version2Ms: number;
  /** The median over the rounds of how much more version 2 took, and the quartiles. */
  readonly morePercent: number;
  readonly quartiles: string;
}

interface Size {
  readonly rounds: number;
  /** Requests of each client, and files of each update, in one round. */
  readonly requests: number;
  readonly files: number;
}

type Work = (net: Net, round: number) => Promise<void>;

const messages = (count: number): Uint8Array[] =>
  Array.from({ length: count }, (_, i) => Buffer.alloc(100, i));

/** Sixteen clients, each of which sends its requests one after another. */
async function clients(requests: number, client: (i: number) => () => Promise<unknown>) {
  const run = async (_: unknown, i: number): Promise<void> => {
    const request = client(i);
    for (let sent = 0; sent < requests; sent++) await request();
  };
  await Promise.all(Array.from({ length: 16 }, run));
}

function tasksOf({ requests, files }: Size): Readonly<Record<string, Work>> {
  const [one, thousand] = [messages(1), messages(1000)];
  const plain =
    (batch: readonly Uint8Array[]): Work =>
    ({ writers }) =>
      clients(
        requests,
        (i) => () => appendMessages(writers[i % writers.length]?.http ?? "", batch),
      );
  return {
    "broadcast, 1000 messages a request": plain(thousand),
    "broadcast, one message a request": plain(one),
    "broadcast, signed records": async (net) => {
      const { group } = await loadGenesis(net.testnet.genesisFile);
      const writers = net.writers.map(({ http }) => http);
      await clients(requests, () => {
        const appender = new Appender({ writers, group, signer: newKey().signer });
        return () => appender.append(one);
      });
    },
    [`publish ${files} small files`]: async (net, round) => {
      const directory = join(net.directory, `round-${round}`);
      await mkdir(directory);
      for (let i = 0; i < files; i++) await writeFile(join(directory, `f${i}`), `${round} ${i}`);
      await net.must("publish", directory, `tree-${round}`);
      await net.agree(round + 1);
    },
  };
}

async function cpuMsOf(net: Net, work: () => Promise<void>): Promise<number> {
  const total = (): number => net.writers.reduce((sum, { pid }) => sum + 1000 * ranS(pid), 0);
  const before = total();
  await work();
  return total() - before;
}

/** Alternates between the networks, and between their order. The first two rounds warm them up. */
async function compare(nets: readonly Net[], work: Work, rounds: number): Promise<number[][]> {
  const pairs: number[][] = [];
  for (let round = 0; round < rounds + 2; round++) {
    const pair = [0, 0];
    for (const [i, net] of round % 2 === 0 ? [...nets.entries()] : [...nets.entries()].reverse())
      pair[i] = await cpuMsOf(net, () => work(net, round));
    pairs.push(pair);
  }
  return pairs.slice(2);
}

/** Compares two networks of four writers that run side by side. */
export async function benchProtocols(size: Size): Promise<readonly ProtocolRow[]> {
  const nets: Net[] = [];
  try {
    for (const protocol of [1, 2])
      nets.push(await startNet({ writers: 4, readers: 0, logLevel: "silent", protocol }));
    const rows: ProtocolRow[] = [];
    for (const [task, work] of Object.entries(tasksOf(size))) {
      const pairs = await compare(nets, work, size.rounds);
      const more = pairs.map(([a = 0, b = 0]) => 100 * (b / a - 1)).sort((a, b) => a - b);
      const quartile = (q: number) => more[Math.floor((q * more.length) / 4)]?.toFixed(1);
      rows.push({
        task,
        version1Ms: median(pairs.map(([first = 0]) => first)),
        version2Ms: median(pairs.map(([, second = 0]) => second)),
        morePercent: median(more),
        quartiles: `${quartile(1)} to ${quartile(3)}`,
      });
    }
    return rows;
  } finally {
    for (const net of nets) await net.stop();
  }
}
