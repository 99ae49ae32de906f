import {
  appendMessages,
  BroadcastReader,
  type LoggedMessage,
  tailMessages,
} from "../src/app/client/broadcast/index.ts";
import { loadGenesis } from "../src/app/host/config/index.ts";
import { Ed25519Verifier } from "../src/core/crypto/index.ts";
import { startNet } from "../test/support/hosts/net.ts";
import { startTestNetwork } from "../testing/network/index.ts";

/** One row of the table. */
interface TailRow {
  readonly task: string;
  readonly seconds: number;
  readonly messagesPerS?: number;
  readonly cpuUsPerMessage?: number;
}

const messageBytes = 100;
const batch = 1000;
const hosts = { writers: 4, readers: 1 };

async function timed<T>(
  work: () => Promise<T>,
): Promise<{ readonly value: T; readonly s: number }> {
  const beganMs = performance.now();
  const value = await work();
  return { value, s: (performance.now() - beganMs) / 1000 };
}

/** Reads all messages of a network: believing its first host, and verifying. Also measures how long networks take to start. */
export async function benchTail(messages: number, runs: number): Promise<readonly TailRow[]> {
  const apart = await timed(() => startNet(hosts));
  try {
    const together = await timed(() => startTestNetwork(hosts));
    await together.value.close();
    return [
      ...(await readings(apart.value, messages, runs)),
      { task: "start 4 writers and a reader: five processes", seconds: apart.s },
      { task: "the same in one process (smalti/testing)", seconds: together.s },
    ];
  } finally {
    await apart.value.stop();
  }
}

async function readings(
  net: Awaited<ReturnType<typeof startNet>>,
  messages: number,
  runs: number,
): Promise<readonly TailRow[]> {
  const trust = {
    network: await loadGenesis(net.testnet.genesisFile),
    verifier: new Ed25519Verifier(),
  };
  const servers = net.writers.map(({ http }) => http);
  const some = Array.from({ length: batch }, () => Buffer.alloc(messageBytes, "x"));
  for (let sent = 0; sent < messages; sent += batch * servers.length)
    await Promise.all(servers.map((server) => appendMessages(server, some)));
  const ways = {
    "tailMessages: believes its host": () => tailMessages(servers[0] ?? "", 0),
    "BroadcastReader: verifies": () => new BroadcastReader({ trust, servers }).messages(),
  };
  const rows: TailRow[] = [];
  // Interleaved, so that a busy machine slows both.
  for (let run = 0; run < runs; run++)
    for (const [task, open] of Object.entries(ways)) {
      const before = process.cpuUsage();
      const { s: seconds } = await timed(() => read(open(), messages));
      const { user, system } = process.cpuUsage(before);
      const cpuUsPerMessage = (user + system) / messages;
      rows.push({ task, seconds, messagesPerS: messages / seconds, cpuUsPerMessage });
    }
  return rows;
}

async function read(from: AsyncIterable<LoggedMessage>, count: number): Promise<void> {
  let next = 0;
  for await (const { index } of from) {
    if (index !== next++) throw new Error(`message ${index} came in place of ${next - 1}`);
    if (next === count) return;
  }
}
