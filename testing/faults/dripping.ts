import type { ServerResponse } from "node:http";
import type { HostPorts } from "../../src/app/host/node/index.ts";
import { limits } from "../../src/core/base/index.ts";

/** Requests for content by its digest: many small blobs, a large one, or a part of one. */
const content = /^\/\.smalti\/(blob\/|v1\/blobs($|\/[0-9a-f]+\/part))/;
/** Time between two bytes, milliseconds. It is less than anybody waits for a silent server. */
const everyMs = 250;

/** Opens a gateway that answers requests for content a byte at a time, and never gets to the end. */
export function dripping(open: HostPorts["openGateway"]): HostPorts["openGateway"] {
  return async (...asked) => {
    const gateway = await open(...asked);
    const { server } = gateway.server;
    const honest = server.listeners("request");
    server.removeAllListeners("request").on("request", (request, response) => {
      if (content.test(request.url ?? "")) drip(response);
      else for (const listener of honest) listener.call(server, request, response);
    });
    return gateway;
  };
}

function drip(response: ServerResponse): void {
  response.req.resume();
  // In a bulk answer, this announces a long item.
  const head = Buffer.alloc(36);
  head.writeUInt32BE(limits.packedBlobBytesMax, 32);
  response.write(head);
  const timer = setInterval(() => response.write("."), everyMs).unref();
  response.once("close", () => clearInterval(timer));
}
