import { bytesText } from "../../../../core/base/index.ts";
import { leaseOf } from "../../../../core/crypto/index.ts";
import type { HostStatus, MirrorRow } from "../../../shared/api/index.ts";
import type { HealthFinding } from "../../../shared/health/index.ts";
import { healthVerdict } from "../../../shared/health/index.ts";
import type { GatewayHost } from "../api/host-api.ts";
import { dateText, escapeHtml, htmlPage } from "./page.ts";

const headlines = {
  failing: "Updates cannot be published, or data is at risk",
  degraded: "Something needs attention",
  unknown: "Not everything could be checked",
  healthy: "No fault found",
} as const;

/** Returns the status page: the verdict, the findings, this host's figures, and the other hosts. */
export function statusPage(host: GatewayHost, findings: readonly HealthFinding[]): string {
  const status = host.status();
  const verdict = healthVerdict(findings);
  const isHalted = findings.some(({ code }) => code === "publishing-halted");
  const headline = isHalted
    ? "Downloads still work, but publishing has stopped"
    : headlines[verdict];
  const facts = factsOf(host, status).map(
    ([name, fact]) => `<dt>${name}</dt><dd>${escapeHtml(fact)}</dd>`,
  );
  const rows = hostRows(host, status);
  const table = `<table class="hosts"><thead><tr><th>Host</th><th>Role</th><th>Link</th><th class="n">Height</th><th>Problem</th></tr></thead>
<tbody>${rows.join("\n")}</tbody></table>`;
  return htmlPage({
    title: escapeHtml(`${status.moniker}: status`),
    moniker: escapeHtml(status.moniker),
    up: "../",
    body: `<div class="head"><h1 class="${verdict}">${headline}</h1></div>
<ul class="findings">${findings.map(findingItem).join("\n")}</ul>
<p class="small">This page shows the host's own report, which is not verified. <a href="console.html" rel="nofollow">The console</a> queries all hosts, and <code>smalti check</code> also probes them.</p>
<h2>This host</h2>
<dl>${facts.join("\n")}</dl>
<h2>Other hosts</h2>
${rows.length === 0 ? "<p>None is known.</p>" : table}
<p class="small"><a href="mirrors.json">mirrors.json</a> · <a href="opinions.json">opinions</a> · <a href="checkpoint">checkpoint</a></p>`,
  });
}

function findingItem({ severity, why, next, code }: HealthFinding): string {
  return `<li class="${severity}"><b>${severity}</b> ${escapeHtml(why)}<div class="small">${escapeHtml(next)} [${code}]</div></li>`;
}

function factsOf(
  host: GatewayHost,
  { role, version, upstream }: HostStatus,
): readonly (readonly [string, string])[] {
  const { uptimeMs, usedShare, responses, bytes } = host.health.vitals();
  const minutes = Math.floor(uptimeMs / 60_000);
  const uptime = `${Math.floor(minutes / 1440)} d ${Math.floor(minutes / 60) % 24} h ${minutes % 60} min`;
  const leaseS = host.head === undefined ? 0 : leaseOf(host.head.note, host.network.quorum);
  return [
    ["role", role],
    ["version", version],
    ["uptime", uptime.replace(/^(0 [dh] )+/, "")],
    [
      "disk",
      Number.isNaN(usedShare) ? "unknown" : `about ${10 * Math.round(10 * usedShare)} % used`,
    ],
    ["traffic", `${bytesText(bytes)} in ${responses} responses`],
    ["height", String(host.servedHeight)],
    ["published", dateText(host.archive.height(host.servedHeight)?.tsMs) || "nothing yet"],
    ["last confirmed by a quorum", leaseS === 0 ? "not yet" : dateText(leaseS * 1000)],
    ...(upstream === undefined ? [] : ([["follows", upstream]] as const)),
  ];
}

function hostRows(
  host: GatewayHost,
  { isSigning, peers, upstream }: HostStatus,
): readonly string[] {
  const linkTo = ({
    url,
    role,
    name = "",
  }: {
    url: string;
    role: string;
    name?: string | undefined;
  }): string => {
    if (role === "writer" && isSigning !== undefined) return peers.includes(name) ? "up" : "down";
    return url === upstream ? "source" : "";
  };
  const ownKey = host.evidence.key;
  const others = host.mirrors.rows().filter(({ key }) => key !== ownKey);
  const listed = new Set(others.map(({ key }) => key));
  const neighbours = host.neighbours
    .report()
    .neighbours.filter(({ key, isMet }) => isMet && key !== ownKey && !listed.has(key));
  const convicted = new Set(host.evidence.avoided().map(({ key }) => key));
  return [
    ...others.map((row) => mirrorRow(row, linkTo(row))),
    ...(host.staticMirrors?.rows() ?? []).map((row) =>
      mirrorRow({ ...row, name: undefined, role: "static" }),
    ),
    ...neighbours.map(({ url, key, height, saidS }) => {
      const problem = convicted.has(key) ? "convicted" : undefined;
      const minutes = Math.floor((Date.now() / 1000 - saidS) / 60);
      const age = minutes < 1 ? "" : `, ${minutes} min ago`;
      return tableRow([
        url,
        url,
        "reader",
        linkTo({ url, role: "reader" }),
        `${height}${age}`,
        problem,
      ]);
    }),
  ];
}

function mirrorRow(
  {
    url,
    name,
    role,
    height,
    behind = 0,
    problem,
  }: Omit<MirrorRow, "role" | "key"> & { readonly role: string },
  link = "",
): string {
  const state = height === undefined ? "" : `${height}${behind === 0 ? "" : `, ${behind} behind`}`;
  return tableRow([url, name ?? url, role, link, state, problem]);
}

function tableRow([
  url = "",
  name = "",
  role = "",
  connection = "",
  state = "",
  problem = "",
]: readonly (string | undefined)[]): string {
  const link = `<a href="${escapeHtml(url)}/" rel="nofollow">${escapeHtml(name)}</a>`;
  const colour = problem === "dead" || problem === "convicted" ? ` class="${problem}"` : "";
  return `<tr><td>${link}</td><td>${role}</td><td${connection === "down" ? ' class="dead"' : ""}>${connection}</td><td class="n">${state}</td><td${colour}>${escapeHtml(problem)}</td></tr>`;
}
