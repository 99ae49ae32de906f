import { Agent, type ClientRequestArgs, type IncomingMessage } from "node:http";
import { createConnection, type NetConnectOpts, type Socket } from "node:net";

/**
 * Most bytes that are taken from a connection at a time. Node reads up to 32 times before it looks at anything else, and
 * heads and chunks of one byte take long to parse. So only a body of a stated length is read in bulk.
 */
const readBytes = { usual: 64 * 1024, bulk: 1024 * 1024 };
let buffers: { readonly usual: Buffer; readonly bulk: Buffer } | undefined;
/** Connection → the last answer on it whose body is read in bulk. */
const inBulk = new WeakMap<object, IncomingMessage>();

function newBuffers(): NonNullable<typeof buffers> {
  const bulk = Buffer.allocUnsafeSlow(readBytes.bulk);
  return { bulk, usual: bulk.subarray(0, readBytes.usual) };
}

/**
 * An agent whose connections all read into one buffer. Node otherwise takes new memory for each read, which makes V8
 * collect its whole heap again and again. The HTTP parser copies what it keeps before the next read.
 */
export class OneBufferAgent extends Agent {
  override createConnection(options: ClientRequestArgs): Socket {
    buffers ??= newBuffers();
    const { usual, bulk } = buffers;
    let socket: Socket | undefined;
    const buffer = (): Buffer => (socket && inBulk.get(socket)?.complete === false ? bulk : usual);
    const callback = (bytes: number, read: Uint8Array): boolean => {
      socket?.emit("data", read.subarray(0, bytes));
      // Whoever cannot take more pauses the connection.
      return true;
    };
    socket = createConnection({ ...(options as NetConnectOpts), onread: { buffer, callback } });
    return socket;
  }
}

/** Has the body of an answer read in large pieces, if it is long and needs no parsing. */
export function readInBulk(answer: IncomingMessage): void {
  const { "content-length": length, "transfer-encoding": coding } = answer.headers;
  if (coding === undefined && Number(length) >= readBytes.bulk) inBulk.set(answer.socket, answer);
}
