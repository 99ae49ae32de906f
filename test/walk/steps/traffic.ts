import assert from "node:assert/strict";
import { loadConfig } from "../../../src/app/host/config/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { anyWriter, isCalm } from "../model.ts";
import type { Operation } from "../operation.ts";
import type { World } from "../world.ts";

/** In any epoch, a host counts a request for a tree, and a client cannot create a label by inventing one. */
async function countRequests(world: World, random: Prng): Promise<void> {
  const { url, home } = world.host(anyWriter(world.model, random));
  const { admin } = await loadConfig(home);
  const scrape = async (): Promise<string> =>
    (await fetch(`http://${admin.listen}/metrics`)).text();
  const [published = "invented"] = world.model.files.keys();
  for (const name of [published, "invented"]) {
    const before = await scrape();
    const response = await fetch(`${url}/${name}/`);
    const { byteLength } = await response.arrayBuffer();
    // This host may not have the tree yet.
    if (name !== "invented" && !response.ok) continue;
    const series = `smalti_http_response_bytes_total{tree="${response.ok ? name : ".other"}"} `;
    const bytesIn = (text: string): number => Number.parseInt(text.split(series)[1] ?? "0", 10);
    await until(
      async () => bytesIn(await scrape()) >= bytesIn(before) + byteLength,
      5000,
      `${series}grows`,
    );
  }
  assert.doesNotMatch(await scrape(), /invented/);
}

/** What an operator sees of downloads. */
export const traffic = {
  "count requests by tree": { weight: 1, isSteady: true, when: isCalm, run: countRequests },
} as const satisfies Record<string, Operation>;
