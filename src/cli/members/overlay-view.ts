import type { NeighbourReport } from "../../app/host/gateway/index.ts";
import { askJson } from "../../app/shared/http/index.ts";

/** Most hosts to visit, and how many at once. */
const hostsMax = 500;
const atOnce = 16;

/** A host, and what it reports about the hosts around it. */
export interface SeenHost {
  readonly url: string;
  readonly report: NeighbourReport | undefined;
}

/** Visits the servers and the hosts that they name, and so on. Nothing of it is verified. */
export async function seeHosts(servers: readonly string[]): Promise<readonly SeenHost[]> {
  const seen = new Map<string, SeenHost>();
  let found = servers.map((url) => url.replace(/\/+$/, ""));
  while (found.length > 0 && seen.size < hostsMax) {
    const now = found.splice(0, Math.min(atOnce, hostsMax - seen.size));
    for (const url of now) seen.set(url, { url, report: undefined });
    const told = await Promise.all(now.map(async (url) => ({ url, report: await reportOf(url) })));
    for (const host of told) seen.set(host.url, host);
    const urls = told.flatMap(({ report }) => [
      ...(report?.writers ?? []),
      ...(report?.follows ?? []),
      ...(report?.neighbours.map(({ url }) => url) ?? []),
    ]);
    found = [...new Set([...found, ...urls])].filter((url) => !seen.has(url));
  }
  return [...seen.values()];
}

async function reportOf(url: string): Promise<NeighbourReport | undefined> {
  const asked = askJson<Partial<NeighbourReport> | null>(`${url}/.smalti/neighbours.json`, {
    timeoutMs: 3000,
  });
  const report = await asked.catch(() => null);
  const { writers, follows, neighbours, followers, places } = report ?? {};
  const isReport =
    [writers, follows].every(
      (urls) => Array.isArray(urls) && urls.every((one) => typeof one === "string"),
    ) &&
    Array.isArray(neighbours) &&
    neighbours.every((one) => typeof one?.url === "string") &&
    [followers, places].every((count) => typeof count === "number");
  return isReport ? (report as NeighbourReport) : undefined;
}

/** Draws how updates spread: below each host, the hosts that follow it first of all. */
export function drawOverlay(hosts: readonly SeenHost[]): readonly string[] {
  const below = new Map<string | undefined, SeenHost[]>();
  const known = new Set(hosts.map(({ url }) => url));
  for (const host of hosts) {
    const [source] = host.report?.follows ?? [];
    const above = source !== undefined && known.has(source) ? source : undefined;
    below.set(above, [...(below.get(above) ?? []), host]);
  }
  const drawn = new Set<string>();
  const draw = (host: SeenHost, indent: string): readonly string[] => {
    drawn.add(host.url);
    const next = (below.get(host.url) ?? []).filter(({ url }) => !drawn.has(url));
    return [`${indent}${describe(host)}`, ...next.flatMap((one) => draw(one, `${indent}  `))];
  };
  const lines = (below.get(undefined) ?? []).flatMap((host) => draw(host, ""));
  // Hosts that follow one another in a ring are below none of the hosts drawn so far.
  const others = hosts.flatMap((host) => (drawn.has(host.url) ? [] : draw(host, "? ")));
  return [...lines, ...others];
}

function describe({ url, report }: SeenHost): string {
  if (report === undefined) return `${url}  (no report)`;
  const { followers, places, neighbours, follows } = report;
  const besides = follows.length > 1 ? `, also follows ${follows.slice(1).join(" ")}` : "";
  return `${url}  ${followers}/${places} places, ${neighbours.length} neighbours${besides}`;
}
