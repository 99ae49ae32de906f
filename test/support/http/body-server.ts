import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { buffer } from "node:stream/consumers";

/** Creates a server whose handler gets the whole body. It ignores a request that the client aborts before then. */
export function createBodyServer(
  handle: (request: IncomingMessage, response: ServerResponse, body: Buffer) => unknown,
): Server {
  return createServer((request, response) =>
    buffer(request).then(
      (body) => response.destroyed || handle(request, response, body),
      () => undefined,
    ),
  );
}
