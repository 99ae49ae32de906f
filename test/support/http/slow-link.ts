import { connect, createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

/** A proxy of a host that sends responses at `bytesPerS`, which can be changed. */
export interface SlowLink {
  readonly url: string;
  bytesPerS: number;
  end(): void;
}

/** Bytes that a link sends at once. */
const pieceBytes = 4096;

export async function slowLinkTo(host: string, bytesPerS: number): Promise<SlowLink> {
  const { hostname, port } = new URL(host);
  const sockets = new Set<Socket>();
  const server = createServer((near) => {
    const far = connect(Number(port), hostname);
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on("close", () => sockets.delete(socket));
      socket.on("error", () => undefined);
    }
    near.pipe(far);
    near.on("close", () => far.destroy());
    void (async () => {
      for await (const bytes of far as AsyncIterable<Buffer>)
        for (let at = 0; at < bytes.length && !near.destroyed; at += pieceBytes) {
          near.write(bytes.subarray(at, at + pieceBytes));
          await sleep((1000 * Math.min(pieceBytes, bytes.length - at)) / link.bytesPerS);
        }
    })()
      .catch(() => undefined)
      .finally(() => near.end());
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const bound = server.address();
  const at = typeof bound === "object" ? bound?.port : undefined;
  const link = {
    url: `http://127.0.0.1:${at}`,
    bytesPerS,
    end: () => {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
  return link;
}
