import { call, type NeighbourReport, neighboursEndpoint } from "../../app/shared/api/index.ts";

/** Maximum number of hosts to visit, in total and concurrently. */
const hostsMax = 500;
const concurrency = 16;
/** No further hosts are visited after this many milliseconds. One host can name any number that never respond. */
const crawlMs = 8000;

/** A host, and what it reports about the hosts around it. */
export interface CrawledHost {
  readonly url: string;
  readonly report: NeighbourReport | undefined;
}

/** Crawls the servers and, transitively, the hosts that they name. The reports are not verified. */
export async function crawlHosts(servers: readonly string[]): Promise<readonly CrawledHost[]> {
  const seen = new Map<string, CrawledHost>();
  let queue = servers.map((url) => url.replace(/\/+$/, ""));
  const untilMs = performance.now() + crawlMs;
  while (queue.length > 0 && seen.size < hostsMax && performance.now() < untilMs) {
    const batch = queue.splice(0, Math.min(concurrency, hostsMax - seen.size));
    for (const url of batch) seen.set(url, { url, report: undefined });
    const results = await Promise.all(
      batch.map(async (url) => ({ url, report: await fetchReport(url) })),
    );
    for (const host of results) seen.set(host.url, host);
    const urls = results.flatMap(({ report }) => [
      ...(report?.writers ?? []),
      ...(report?.follows ?? []),
      ...(report?.neighbours.map(({ url }) => url) ?? []),
    ]);
    queue = [...new Set([...queue, ...urls])].filter((url) => !seen.has(url));
  }
  return [...seen.values()];
}

function fetchReport(url: string): Promise<NeighbourReport | undefined> {
  return call(url, neighboursEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined);
}

/** Draws the replication tree: each host is indented below its primary source. */
export function drawOverlay(hosts: readonly CrawledHost[]): readonly string[] {
  const children = new Map<string | undefined, CrawledHost[]>();
  const known = new Set(hosts.map(({ url }) => url));
  for (const host of hosts) {
    const [source] = host.report?.follows ?? [];
    const parent = source !== undefined && known.has(source) ? source : undefined;
    children.set(parent, [...(children.get(parent) ?? []), host]);
  }
  const drawn = new Set<string>();
  const draw = (host: CrawledHost, indent: string): readonly string[] => {
    drawn.add(host.url);
    const next = (children.get(host.url) ?? []).filter(({ url }) => !drawn.has(url));
    return [`${indent}${describe(host)}`, ...next.flatMap((child) => draw(child, `${indent}  `))];
  };
  const lines = (children.get(undefined) ?? []).flatMap((host) => draw(host, ""));
  // Hosts that follow one another in a cycle are not below any host drawn so far.
  const others = hosts.flatMap((host) => (drawn.has(host.url) ? [] : draw(host, "? ")));
  return [...lines, ...others];
}

function describe({ url, report }: CrawledHost): string {
  if (report === undefined) return `${url}  (no report)`;
  const { followers, places, neighbours, follows } = report;
  const otherSources = follows.length > 1 ? `, also follows ${follows.slice(1).join(" ")}` : "";
  return `${url}  ${followers}/${places} follower slots, ${neighbours.length} neighbours${otherSources}`;
}
