import * as v from "valibot";
import type { Trust } from "../../app/client/trees/index.ts";
import { askJson } from "../../app/shared/http/index.ts";

const mirrorsSchema = v.object({ mirrors: v.array(v.object({ url: v.string() })) });

/** Returns the mirrors that more writers list than may lie. One server alone could invent a majority of them. */
export async function listedMirrors({ network }: Trust): Promise<readonly string[]> {
  const answers = await Promise.allSettled(
    network.writers.map(({ http }) =>
      askJson<unknown>(`${http}/.smalti/mirrors.json`, { timeoutMs: 3000 }),
    ),
  );
  const counts = new Map<string, number>();
  for (const answer of answers) {
    const read = v.safeParse(mirrorsSchema, answer.status === "fulfilled" ? answer.value : {});
    const urls = new Set(read.success ? read.output.mirrors.map(({ url }) => url) : []);
    for (const url of urls) counts.set(url, (counts.get(url) ?? 0) + 1);
  }
  const { f } = network.configuration.faults;
  return [...counts].flatMap(([url, count]) => (count > f ? [url] : []));
}
