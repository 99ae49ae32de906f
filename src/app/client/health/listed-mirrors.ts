import type { Trust } from "../../../core/proof/index.ts";
import { call, mirrorsEndpoint } from "../../shared/api/index.ts";

/** Returns the mirrors that at least `f + 1` writers list, and the writers that sent no list. A single server could invent a majority of fake mirrors. */
export async function fetchListedMirrors({
  network,
}: Trust): Promise<{ readonly urls: readonly string[]; readonly silent: readonly string[] }> {
  const responses = await Promise.allSettled(
    network.writers.map(({ http }) =>
      call(http, mirrorsEndpoint, {}, { timeoutMs: 3000, deadlineMs: 4000 }),
    ),
  );
  const counts = new Map<string, number>();
  for (const response of responses) {
    if (response.status === "rejected") continue;
    const urls = new Set(response.value.mirrors.map(({ url }) => url));
    for (const url of urls) counts.set(url, (counts.get(url) ?? 0) + 1);
  }
  const { f } = network.configuration.faults;
  return {
    urls: [...counts].flatMap(([url, count]) => (count > f ? [url] : [])),
    silent: network.writers.flatMap(({ name }, i) =>
      responses[i]?.status === "rejected" ? name : [],
    ),
  };
}
