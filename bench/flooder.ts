// A thread of the `flood` benchmark: one client that repeats a request on many connections to a host on loopback.
import { connect } from "node:net";
import { parentPort, workerData } from "node:worker_threads";

/** What the thread sends, and where it counts. */
export interface FlooderData {
  readonly port: number;
  readonly request: string;
  readonly connections: number;
  /** Requests that each connection keeps in flight. */
  readonly depth: number;
  /** Responses with status 200, and all others. */
  readonly counts: Int32Array;
}

const { port, request, connections, depth, counts } = workerData as FlooderData;
const statusLine = /HTTP\/1\.1 (\d{3}) /g;
const statusLineLength = "HTTP/1.1 200 ".length;
const reusesConnections = !request.includes("connection: close");

function open(): void {
  const socket = connect({ host: "127.0.0.1", port, localAddress: "127.0.0.2" });
  let tail = "";
  socket.write(request.repeat(depth));
  socket.on("data", (chunk: Buffer) => {
    const text = tail + chunk.toString("latin1");
    tail = text.slice(1 - statusLineLength);
    const statuses = [...text.matchAll(statusLine)].map(([, status]) => status);
    for (const status of statuses) Atomics.add(counts, status === "200" ? 0 : 1, 1);
    if (reusesConnections && statuses.length > 0) socket.write(request.repeat(statuses.length));
  });
  socket.on("error", () => undefined).on("close", open);
}

for (let i = 0; i < connections; i++) open();
parentPort?.postMessage("started");
