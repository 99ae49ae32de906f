import type { FastifyRequest } from "fastify";
import type { TreeHost } from "./files/tree-host.ts";

type Shown = Pick<TreeHost, "external">;

/** Returns the configured external URL, or else the one that the client used. */
export function baseOf({ external }: Shown, request: FastifyRequest): string | undefined {
  if (external !== undefined) return external;
  // That of a trusted proxy, if it names one.
  const { host } = request;
  return /^[\w.-]+(:\d{1,5})?$|^\[[0-9a-fA-F:]+\](:\d{1,5})?$/.test(host)
    ? `${request.protocol}://${host}`
    : undefined;
}

/**
 * Returns a reference from the requested path to another one of this host. It is relative if a proxy shows the host below
 * a path of its own, as with the external URL `https://host.example/mirror`: then it is right there and at the host.
 */
export function referenceTo(path: string, { from, host }: { from: string; host: Shown }): string {
  if (host.external === undefined || new URL(host.external).pathname === "/") return path;
  const up = "../".repeat(from.split("/").length - 2);
  return `${up === "" ? "./" : up}${path.slice(1)}`;
}
