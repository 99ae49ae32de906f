// Runs on each writer: exchanges blocks over plain TCP in the rounds of the DAG, without signatures, disks or clients.
// Prints the bytes that it received per second. Its argument is a `LockstepJob` as JSON.

import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { printLine } from "../../src/cli/lib/output.ts";

/** The addresses of the other peers, the size of each block, and the time to measure. */
export interface LockstepJob {
  readonly peers: readonly string[];
  readonly blockBytes: number;
  readonly ms: number;
}

const port = 9000;
const warmUpMs = 1000;
const { peers, blockBytes, ms } = JSON.parse(process.argv[2] ?? "") as LockstepJob;
const block = Buffer.alloc(blockBytes);
const received: number[] = [];
const outgoing: Socket[] = [];
let round = 0;

/** A round begins once all other peers have delivered the round before, since each of four writers is a leader. */
function advance(): void {
  const isDue = (): boolean =>
    round === 0 || received.filter((bytes) => bytes >= round * blockBytes).length === peers.length;
  for (; outgoing.length === peers.length && isDue(); round++)
    for (const socket of outgoing) socket.write(block);
}

async function dial(host: string): Promise<Socket> {
  for (; ; await sleep(100)) {
    const socket = connect({ host, port, noDelay: true }).on("error", () => undefined);
    if (
      await once(socket, "connect").then(
        () => true,
        () => false,
      )
    )
      return socket;
  }
}

createServer((socket) => {
  const index = received.push(0) - 1;
  socket.on("error", () => undefined);
  socket.on("data", ({ length }: Buffer) => {
    received[index] = (received[index] ?? 0) + length;
    advance();
  });
}).listen(port);
outgoing.push(...(await Promise.all(peers.map(dial))));
advance();
const total = (): number => received.reduce((sum, bytes) => sum + bytes, 0);
await sleep(warmUpMs);
const before = total();
await sleep(ms);
printLine(String(((total() - before) * 1000) / ms));
// The others may still be connecting or measuring.
await sleep(warmUpMs);
process.exit(0);
