import { call, mirrorsEndpoint } from "../../app/shared/api/index.ts";
import type { Trust } from "../../core/proof/index.ts";

/** Returns the mirrors that at least `f + 1` writers list. A single server could invent a majority of fake mirrors. */
export async function fetchListedMirrors({ network }: Trust): Promise<readonly string[]> {
  const responses = await Promise.allSettled(
    network.writers.map(({ http }) => call(http, mirrorsEndpoint, {}, { timeoutMs: 3000 })),
  );
  const counts = new Map<string, number>();
  for (const response of responses) {
    if (response.status === "rejected") continue;
    const urls = new Set(response.value.mirrors.map(({ url }) => url));
    for (const url of urls) counts.set(url, (counts.get(url) ?? 0) + 1);
  }
  const { f } = network.configuration.faults;
  return [...counts].flatMap(([url, count]) => (count > f ? [url] : []));
}
