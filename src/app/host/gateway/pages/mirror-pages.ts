import type { FastifyInstance } from "fastify";
import { downloadScriptRoute, statusPageRoute, traceRoute } from "../../../shared/api/index.ts";
import { bySeverity } from "../../../shared/health/index.ts";
import type { GatewayHost } from "../api/host-api.ts";
import { refuseCode } from "../responses.ts";
import { builtFile } from "./built-file.ts";
import { pagePolicy } from "./page.ts";
import { statusPage } from "./status-page.ts";

/** Serves an HTML status page, the script of listings, and a trace file like those of Debian's mirrors. */
export function mirrorPages(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(downloadScriptRoute.route, builtFile("download.js", "text/javascript"));
  server.get(statusPageRoute.route, async (_, reply) => {
    const [{ hosts, state }] = await Promise.all([
      currentHost().health.findings(),
      currentHost().mirrors.refresh(),
    ]);
    return reply
      .header("cache-control", "max-age=5")
      .header("content-security-policy", pagePolicy)
      .type("text/html; charset=utf-8")
      .send(statusPage(currentHost(), bySeverity([...hosts, ...state])));
  });
  server.get(traceRoute.route, (request, reply) => {
    const { moniker } = currentHost().status();
    if ((request.params as { host: string }).host !== moniker)
      return refuseCode(
        reply,
        "NOT_FOUND",
        `this host's trace is ${traceRoute.url({ host: moniker })}`,
      );
    return reply
      .header("cache-control", "max-age=60")
      .type("text/plain; charset=utf-8")
      .send(traceFile(currentHost()));
  });
}

function servedAt(host: GatewayHost): Date | undefined {
  const record = host.archive.height(host.servedHeight);
  return record === undefined ? undefined : new Date(record.tsMs);
}

/** Returns a trace file, generated from the log. Its content can be checked against the height that it names. */
function traceFile(host: GatewayHost): string {
  const publishedAt = servedAt(host);
  const { moniker, version, upstream } = host.status();
  return [
    publishedAt === undefined ? "nothing is published yet" : publishedAt.toUTCString(),
    `Archive serial: ${host.servedHeight}`,
    `Creator: smalti ${version}`,
    `Running on host: ${moniker}`,
    ...(upstream === undefined ? [] : [`Upstream-mirror: ${upstream}`]),
    `Log: ${host.head?.due.size ?? 0} leaves of ${host.network.origin}`,
    "",
  ].join("\n");
}
