import * as v from "valibot";
import type { Trust } from "../../app/client/trees/index.ts";
import { askJson } from "../../app/shared/http/index.ts";

const mirrorsSchema = v.object({ mirrors: v.array(v.object({ url: v.string() })) });

/** Returns the mirrors that at least `f + 1` writers list. A single server could invent a majority of fake mirrors. */
export async function fetchListedMirrors({ network }: Trust): Promise<readonly string[]> {
  const responses = await Promise.allSettled(
    network.writers.map(({ http }) =>
      askJson<unknown>(`${http}/.smalti/mirrors.json`, { timeoutMs: 3000 }),
    ),
  );
  const counts = new Map<string, number>();
  for (const response of responses) {
    const parsed = v.safeParse(
      mirrorsSchema,
      response.status === "fulfilled" ? response.value : {},
    );
    const urls = new Set(parsed.success ? parsed.output.mirrors.map(({ url }) => url) : []);
    for (const url of urls) counts.set(url, (counts.get(url) ?? 0) + 1);
  }
  const { f } = network.configuration.faults;
  return [...counts].flatMap(([url, count]) => (count > f ? [url] : []));
}
