import type { FastifyReply } from "fastify";
import { referenceTo } from "../references.ts";
import { refuse } from "../refuse.ts";
import { parseHttpDate } from "./preconditions.ts";
import type { TreeExchange, TreeHost } from "./tree-host.ts";

/** Redirects a request with `Accept-Datetime` to the height that was the newest at that time (Memento, RFC 7089). */
export async function redirectToTime(
  { host, request, reply }: TreeExchange & { readonly host: TreeHost },
  rawPath: string,
): Promise<FastifyReply> {
  const tsMs = parseHttpDate(String(request.headers["accept-datetime"]));
  reply.header("vary", "accept-datetime").header("cache-control", "no-cache");
  if (tsMs === undefined)
    return refuse(reply, 400, "BAD_TIME", "Accept-Datetime must be an HTTP date (RFC 9110 §5.6.7)");
  const height = await host.heightAt(tsMs);
  if (height === 0) return refuse(reply, 404, "NOT_YET", "nothing was published before that time");
  const to = referenceTo(`/@${height}${rawPath}`, { from: rawPath, host });
  return reply
    .header("link", `<${referenceTo(rawPath, { from: rawPath, host })}>; rel=original`)
    .redirect(to, 302);
}
