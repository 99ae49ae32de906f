import { Agent, type ClientRequestArgs } from "node:http";
import { createConnection, type NetConnectOpts, type Socket } from "node:net";

/** Most bytes that are taken from a connection at a time. */
const readBytes = 1024 * 1024;
let shared: Buffer | undefined;

/**
 * An agent whose connections all read into one buffer. Node otherwise reads 64 KiB at a time, each time into new memory,
 * and new memory makes V8 collect its whole heap. The HTTP parser copies what it keeps before the next read.
 */
export class OneBufferAgent extends Agent {
  override createConnection(options: ClientRequestArgs): Socket {
    shared ??= Buffer.allocUnsafeSlow(readBytes);
    const callback = (bytes: number, buffer: Uint8Array): boolean => {
      socket.emit("data", buffer.subarray(0, bytes));
      // Whoever cannot take more pauses the connection.
      return true;
    };
    const socket = createConnection({
      ...(options as NetConnectOpts),
      onread: { buffer: shared, callback },
    });
    return socket;
  }
}
