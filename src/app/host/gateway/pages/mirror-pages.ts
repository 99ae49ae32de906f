import type { FastifyInstance } from "fastify";
import { leaseOf } from "../../../../core/crypto/index.ts";
import {
  downloadScriptRoute,
  type MirrorRow,
  statusPageRoute,
  traceRoute,
} from "../../../shared/api/index.ts";
import type { GatewayHost } from "../api/host-api.ts";
import { refuseCode } from "../responses.ts";
import { builtFile } from "./built-file.ts";
import { dateText, escapeHtml, htmlPage, pagePolicy } from "./page.ts";

/** Serves an HTML status page, the script of listings, and a trace file like those of Debian's mirrors. */
export function mirrorPages(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(downloadScriptRoute.route, builtFile("download.js", "text/javascript"));
  server.get(statusPageRoute.route, async (_, reply) => {
    await currentHost().mirrors.refresh();
    return reply
      .header("cache-control", "max-age=30")
      .header("content-security-policy", pagePolicy)
      .type("text/html; charset=utf-8")
      .send(statusPage(currentHost()));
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
export function traceFile(host: GatewayHost): string {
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

function statusPage(host: GatewayHost): string {
  const { moniker, role, note, upstream } = host.status();
  const leaseS = host.head === undefined ? 0 : leaseOf(host.head.note, host.network.quorum);
  const facts: readonly (readonly [string, string])[] = [
    ["role", role],
    ["height", String(host.servedHeight)],
    ["published", dateText(servedAt(host)?.getTime()) || "nothing yet"],
    ["last confirmed by a quorum", leaseS === 0 ? "not yet" : dateText(leaseS * 1000)],
    ...(upstream === undefined ? [] : ([["follows", upstream]] as const)),
    ...(note === undefined ? [] : ([["note", note]] as const)),
  ];
  const factRows = facts.map(
    ([name, fact]) => `<tr><th>${name}</th><td>${escapeHtml(fact)}</td></tr>`,
  );
  const ownKey = host.evidence.key;
  const others = host.mirrors.rows().filter(({ key }) => key !== ownKey);
  const listed = new Set(others.map(({ key }) => key));
  const neighbours = host.neighbours
    .report()
    .neighbours.filter(({ key, isMet }) => isMet && key !== ownKey && !listed.has(key));
  const convicted = new Set(host.evidence.avoided().map(({ key }) => key));
  const rows = [
    ...others.map(mirrorRow),
    ...(host.staticMirrors?.rows() ?? []).map((row) =>
      mirrorRow({ ...row, name: undefined, role: "static" }),
    ),
    ...neighbours.map(({ url, key, height, saidS }) => {
      const problem = convicted.has(key) ? "convicted" : undefined;
      const minutes = Math.floor((Date.now() / 1000 - saidS) / 60);
      const age = minutes < 1 ? "" : `, ${minutes} min ago`;
      return tableRow([url, url, "reader", `${height}${age}`, problem]);
    }),
  ];
  return htmlPage({
    title: escapeHtml(`${moniker}: status`),
    moniker: escapeHtml(moniker),
    up: "../",
    body: `<div class="head"><h1>${escapeHtml(moniker)}</h1></div>
<p>This page shows the host's own report, which is not verified. <a href="console.html" rel="nofollow">The console</a> queries all hosts and verifies their responses.</p>
<table><tbody>${factRows.join("\n")}</tbody></table>
<div class="head"><h1>Other hosts</h1></div>
<table><thead><tr><th>Host</th><th>Role</th><th class="n">Height</th><th>Problem</th></tr></thead>
<tbody>${rows.join("\n")}</tbody></table>
<p class="small"><a href="mirrors.json">mirrors.json</a> · <a href="opinions.json">opinions</a> · <a href="checkpoint">checkpoint</a></p>`,
  });
}

function mirrorRow({
  url,
  name,
  role,
  height,
  behind = 0,
  problem,
}: Omit<MirrorRow, "role" | "key"> & { readonly role: string }): string {
  const state = height === undefined ? "" : `${height}${behind === 0 ? "" : `, ${behind} behind`}`;
  return tableRow([url, name ?? url, role, state, problem]);
}

function tableRow([url = "", name = "", role = "", state = "", problem = ""]: readonly (
  | string
  | undefined
)[]): string {
  const link = `<a href="${escapeHtml(url)}/" rel="nofollow">${escapeHtml(name)}</a>`;
  const colour = problem === "dead" || problem === "convicted" ? ` class="${problem}"` : "";
  return `<tr><td>${link}</td><td>${role}</td><td class="n">${state}</td><td${colour}>${escapeHtml(problem)}</td></tr>`;
}
