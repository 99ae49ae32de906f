import type { FastifyInstance } from "fastify";
import { leaseOf } from "../../../../core/crypto/index.ts";
import { refuseCode } from "../answers.ts";
import type { MirrorRow } from "../api/accountability-report.ts";
import type { GatewayHost } from "../api/host-api.ts";
import { dateText, escapeHtml, htmlPage, pagePolicy } from "./page.ts";

/** Serves a status page for people, and a trace file like those of Debian's mirrors. */
export function mirrorPages(server: FastifyInstance, now: () => GatewayHost): void {
  server.get("/.smalti/status.html", async (_, reply) => {
    await now().mirrors.ask();
    return reply
      .header("cache-control", "max-age=30")
      .header("content-security-policy", pagePolicy)
      .type("text/html; charset=utf-8")
      .send(statusPage(now()));
  });
  server.get("/.smalti/trace/:host", (request, reply) => {
    const { moniker } = now().status();
    if ((request.params as { host: string }).host !== moniker)
      return refuseCode(reply, "NOT_FOUND", `this host's trace is /.smalti/trace/${moniker}`);
    return reply
      .header("cache-control", "max-age=60")
      .type("text/plain; charset=utf-8")
      .send(traceOf(now()));
  });
}

function servedAt(host: GatewayHost): Date | undefined {
  const record = host.archive.height(host.servedHeight);
  return record === undefined ? undefined : new Date(record.tsMs);
}

/** Returns a trace file, generated from the log. Its content can be checked against the height that it names. */
export function traceOf(host: GatewayHost): string {
  const at = servedAt(host);
  const { moniker, version, upstream } = host.status();
  return [
    at === undefined ? "nothing is published yet" : at.toUTCString(),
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
    ["state", String(host.servedHeight)],
    ["published", dateText(servedAt(host)?.getTime()) || "nothing yet"],
    ["vouched for by a quorum", leaseS === 0 ? "not yet" : dateText(leaseS * 1000)],
    ...(upstream === undefined ? [] : ([["follows", upstream]] as const)),
    ...(note === undefined ? [] : ([["note", note]] as const)),
  ];
  const own = facts.map(([name, fact]) => `<tr><th>${name}</th><td>${escapeHtml(fact)}</td></tr>`);
  const self = host.evidence.key;
  const others = host.mirrors.rows().filter(({ key }) => key !== self);
  const listed = new Set(others.map(({ key }) => key));
  const near = host.neighbours
    .report()
    .neighbours.filter(({ key, isMet }) => isMet && key !== self && !listed.has(key));
  const convicted = new Set(host.evidence.convicted().map(({ key }) => key));
  const rows = [
    ...others.map(mirrorRow),
    ...near.map(({ url, key, height, saidS }) => {
      const problem = convicted.has(key) ? "convicted" : undefined;
      const minutes = Math.floor((Date.now() / 1000 - saidS) / 60);
      const said = minutes < 1 ? "" : `, ${minutes} min ago`;
      return rowOf([url, url, "reader", `${height}${said}`, problem]);
    }),
  ];
  return htmlPage({
    title: escapeHtml(`${moniker}: status`),
    moniker: escapeHtml(moniker),
    up: "../",
    body: `<div class="head"><h1>${escapeHtml(moniker)}</h1></div>
<p>This is what this host says, without proof. <a href="console.html" rel="nofollow">The console</a> asks all hosts, and verifies their answers.</p>
<table><tbody>${own.join("\n")}</tbody></table>
<div class="head"><h1>Other hosts</h1></div>
<table><thead><tr><th>Host</th><th>Role</th><th class="n">State</th><th>Problem</th></tr></thead>
<tbody>${rows.join("\n")}</tbody></table>
<p class="small"><a href="mirrors.json">mirrors.json</a> · <a href="opinions.json">opinions</a> · <a href="checkpoint">checkpoint</a></p>`,
  });
}

function mirrorRow({ url, name, role, height, behind = 0, problem }: MirrorRow): string {
  const state = height === undefined ? "" : `${height}${behind === 0 ? "" : `, ${behind} behind`}`;
  return rowOf([url, name ?? url, role, state, problem]);
}

function rowOf([url = "", name = "", role = "", state = "", problem = ""]: readonly (
  | string
  | undefined
)[]): string {
  const link = `<a href="${escapeHtml(url)}/" rel="nofollow">${escapeHtml(name)}</a>`;
  return `<tr><td>${link}</td><td>${role}</td><td class="n">${state}</td><td>${escapeHtml(problem)}</td></tr>`;
}
