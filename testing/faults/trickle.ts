import type { ServerResponse } from "node:http";
import type { HostPorts } from "../../src/app/host/node/index.ts";
import { limits } from "../../src/core/base/index.ts";

/** Requests for content by its digest: many small blobs, a large one, or a part of one. */
const contentRoutes = /^\/\.smalti\/(blob\/|v1\/blobs($|\/[0-9a-f]+\/part))/;
/** Time between two bytes, milliseconds. It is shorter than every idle timeout. */
const everyMs = 250;

/** Opens a gateway that responds to requests for content one byte at a time, and never finishes. */
export function withTrickle(open: HostPorts["openGateway"]): HostPorts["openGateway"] {
  return async (...args) => {
    const gateway = await open(...args);
    const { server } = gateway.server;
    const honest = server.listeners("request");
    server.removeAllListeners("request").on("request", (request, response) => {
      if (contentRoutes.test(request.url ?? "")) trickle(response);
      else for (const listener of honest) listener.call(server, request, response);
    });
    return gateway;
  };
}

function trickle(response: ServerResponse): void {
  response.req.resume();
  // In a bulk response, this header announces a long item.
  const header = Buffer.alloc(36);
  header.writeUInt32BE(limits.packedBlobBytesMax, 32);
  response.write(header);
  const timer = setInterval(() => response.write("."), everyMs).unref();
  response.once("close", () => clearInterval(timer));
}
