import { Agent, type ClientRequestArgs, type IncomingMessage } from "node:http";
import { createConnection, type NetConnectOpts, type Socket } from "node:net";

/**
 * Most bytes that are taken from a connection at a time. Node reads up to 32 times before it looks at anything else, and
 * heads and chunks of one byte take long to parse. So only a body of a stated length is read in bulk.
 */
const readBytes = { usual: 64 * 1024, bulk: 1024 * 1024 };
let shared: Buffer | undefined;
/**
 * Connection → number of its bytes up to which they surely belong to such a body. Bound: one number per open
 * connection.
 */
const bodyEnds = new WeakMap<Socket, number>();

/** The part of the shared buffer into which a connection reads next. */
function bufferFor(socket: Socket | undefined): Buffer {
  shared ??= Buffer.allocUnsafeSlow(readBytes.bulk);
  const left = socket === undefined ? 0 : (bodyEnds.get(socket) ?? 0) - socket.bytesRead;
  return shared.subarray(0, Math.max(readBytes.usual, left));
}

/**
 * An agent whose connections all read into one buffer. Node otherwise takes new memory for each read, which makes V8
 * collect its whole heap again and again. The HTTP parser copies what it keeps before the next read.
 */
export class OneBufferAgent extends Agent {
  override createConnection(options: ClientRequestArgs): Socket {
    let socket: Socket | undefined;
    const buffer = (): Buffer => bufferFor(socket);
    const callback = (bytes: number, read: Uint8Array): boolean => {
      socket?.emit("data", read.subarray(0, bytes));
      // Whoever cannot take more pauses the connection.
      return true;
    };
    socket = createConnection({ ...(options as NetConnectOpts), onread: { buffer, callback } });
    return socket;
  }
}

/** Has the body of an answer read in large pieces, if it needs no parsing. */
export function readInBulk(answer: IncomingMessage): void {
  const { "content-length": length, "transfer-encoding": coding } = answer.headers;
  if (coding !== undefined || length === undefined) return;
  // The read that brought the head may have brought some of the body.
  bodyEnds.set(answer.socket, answer.socket.bytesRead - readBytes.usual + Number(length));
}
