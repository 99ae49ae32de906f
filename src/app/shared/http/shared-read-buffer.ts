import type { IncomingMessage } from "node:http";
import { createConnection, type Socket, type TcpNetConnectOpts } from "node:net";
import { unjoinedPieces } from "./borrowed-buffers.ts";

/**
 * The size of one read from a connection, bytes. Node reads up to 32 times before it does other work, and headers and
 * one-byte chunks are slow to parse. So only a body with a `Content-Length` is read in bulk.
 */
const readBytes = { usual: 64 * 1024, bulk: 1024 * 1024 };
let sharedBuffer: Buffer | undefined;
/**
 * Connection → the offset up to which its bytes certainly belong to such a body. Bound: one number per open connection.
 */
const bodyEnds = new WeakMap<Socket, number>();

/** The part of the shared buffer into which a connection reads next. */
function bufferFor(socket: Socket | undefined): Buffer {
  sharedBuffer ??= Buffer.allocUnsafeSlow(readBytes.bulk);
  const remaining = socket === undefined ? 0 : (bodyEnds.get(socket) ?? 0) - socket.bytesRead;
  return sharedBuffer.subarray(0, Math.max(readBytes.usual, remaining));
}

/**
 * Opens a connection that reads into a buffer which all connections share. Node otherwise allocates memory for each
 * read, which causes frequent full garbage collections. The HTTP parser copies what it keeps before the next read.
 */
export function connectWithSharedBuffer(options: TcpNetConnectOpts): Socket {
  let socket: Socket | undefined;
  const buffer = (): Buffer => bufferFor(socket);
  const callback = (bytes: number, read: Uint8Array): boolean => {
    socket?.emit("data", read.subarray(0, bytes));
    // A consumer that needs backpressure pauses the connection itself.
    return true;
  };
  socket = createConnection({ ...options, onread: { buffer, callback } });
  return socket;
}

/** Switches to large reads for the body of a response, if the body needs no parsing. */
export function readInBulk(response: IncomingMessage): void {
  const { "content-length": length, "transfer-encoding": coding } = response.headers;
  if (coding !== undefined || length === undefined) return;
  if (Number(length) > readBytes.bulk)
    response[Symbol.asyncIterator] = () => unjoinedPieces(response);
  // The read that returned the headers may have included a part of the body.
  bodyEnds.set(response.socket, response.socket.bytesRead - readBytes.usual + Number(length));
}
