import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Server } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { startNet } from "../test/support/hosts/net.ts";
import { publisherOf } from "../test/support/mirror/publisher.ts";

/** Large files from a publisher whose line is slower than those between the writers. */
export interface UplinkRow {
  readonly task: string;
  /** Time that the bytes need on the line, and until all writers serve them, seconds. */
  readonly lineS: number;
  readonly everywhereS: number;
  readonly ratio: number;
}

/** A line that all connections through it share. Only what the client sends is slow. */
class Line {
  readonly #bytesPerMs: number;
  #freeAtMs = 0;

  constructor(bytesPerMs: number) {
    this.#bytesPerMs = bytesPerMs;
  }

  async *#carried(pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const piece of pieces) {
      // Timers are coarse, so a line that was idle for a moment may catch up.
      const fromMs = Math.max(this.#freeAtMs, performance.now() - 20);
      this.#freeAtMs = fromMs + piece.length / this.#bytesPerMs;
      const waitMs = this.#freeAtMs - performance.now();
      if (waitMs > 0) await sleep(waitMs);
      yield piece;
    }
  }

  async to(url: string): Promise<Server> {
    const server = createServer((client) => {
      const writer = connect(Number(new URL(url).port), "127.0.0.1");
      const ended = (): void => void [client.destroy(), writer.destroy()];
      pipeline(client, (pieces) => this.#carried(pieces), writer).catch(ended);
      pipeline(writer, client).catch(ended);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    return server;
  }
}

/** Measures an upload that names one writer, and one that names all, which then fetch while it goes on. */
export async function benchUplink(size: {
  readonly files: number;
  readonly fileBytes: number;
  readonly bytesPerMs: number;
}): Promise<readonly UplinkRow[]> {
  const net = await startNet({ writers: 4, readers: 0, logLevel: "silent" });
  const line = new Line(size.bytesPerMs);
  const servers = await Promise.all(net.writers.map(({ http }) => line.to(http)));
  const urls = servers.map((one) => `http://127.0.0.1:${(one.address() as AddressInfo).port}`);
  const lineS = (size.files * size.fileBytes) / size.bytesPerMs / 1000;
  try {
    const publisher = await publisherOf(net);
    const rows: UplinkRow[] = [];
    for (const [run, count] of [1, 4, 1, 4].entries()) {
      const source = join(net.directory, `source-${run}`);
      await mkdir(source);
      for (let i = 0; i < size.files; i++)
        await writeFile(join(source, `f${i}`), randomBytes(size.fileBytes));
      const at = performance.now();
      await net.agree(await publisher.publish(source, `t${run}`, urls.slice(0, count)), 120_000);
      const everywhereS = (performance.now() - at) / 1000;
      const task = count === 1 ? "others fetch afterwards" : "others fetch meanwhile";
      rows.push({ task, lineS, everywhereS, ratio: everywhereS / lineS });
    }
    return rows;
  } finally {
    await net.stop();
    for (const server of servers) server.close();
  }
}
