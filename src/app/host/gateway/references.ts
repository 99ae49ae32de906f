import type { FastifyRequest } from "fastify";
import { formatLink } from "../../shared/genesis/index.ts";
import type { TreeHost } from "./files/tree-host.ts";
import type { TreeLocation } from "./files/tree-location.ts";
import { memoise } from "./memoise.ts";

type ExternalAddress = Pick<TreeHost, "externalUrl">;

const pathOf = memoise(16, (url: string) => new URL(url).pathname);

/** Returns the configured external URL, or else the one that the client used. */
export function baseUrlFor(
  { externalUrl }: ExternalAddress,
  request: FastifyRequest,
): string | undefined {
  if (externalUrl !== undefined) return externalUrl;
  // Behind a trusted proxy, this is the forwarded host, if the proxy names one.
  const { host } = request;
  return /^[\w.-]+(:\d{1,5})?$|^\[[0-9a-fA-F:]+\](:\d{1,5})?$/.test(host)
    ? `${request.protocol}://${host}`
    : undefined;
}

/**
 * Returns a URL reference from the requested path to another path of this host. It is relative if a proxy mounts the
 * host below a path, as with the external URL `https://host.example/mirror`, so that it works both through the proxy
 * and directly.
 */
export function referenceTo(
  path: string,
  { from, host }: { from: string; host: ExternalAddress },
): string {
  if (host.externalUrl === undefined || pathOf(host.externalUrl) === "/") return path;
  const up = "../".repeat(from.split("/").length - 2);
  return `${up === "" ? "./" : up}${path.slice(1)}`;
}

/** Returns the link with which `smalti get` downloads a directory, if the host knows its network and its address. */
export function downloadLink(
  host: TreeHost,
  request: FastifyRequest,
  { tree, names, isPinned, delayed, record }: TreeLocation,
): string | undefined {
  const mirror = host.upstreamUrl ?? baseUrlFor(host, request);
  if (host.network === undefined || mirror === undefined || !URL.canParse(mirror)) return undefined;
  return formatLink({
    mirror,
    identity: host.network.group,
    target: tree === "" ? "" : [tree, ...names, ""].join("/"),
    height: isPinned || delayed ? record.height : undefined,
  });
}
