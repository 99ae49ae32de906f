import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { evidenceOf } from "../../test/support/consensus/signed-blocks.ts";
import { cheater } from "../broadcast.ts";
import { median } from "../median.ts";
import { writers } from "./links.ts";
import type { WanRow } from "./rows.ts";
import type { Scenario, Setting } from "./scenario.ts";
import { writeTreeFile } from "./trees.ts";

/** Each has a writer of its own, because one that has failed as a leader may not lead again. */
const cheats = [
  { host: "w0", cheat: "slow", deed: "delays its proposals" },
  { host: "w1", cheat: "flood", deed: "floods with wrongly signed updates" },
  { host: "w2", cheat: "withhold", deed: "withholds its messages" },
  { host: "w3", cheat: "equivocate", deed: "equivocates" },
] as const;

/** Time for a writer that has started to connect to the others. */
const settleMs = 3000;

/** Returns the times of publishing one small file again and again, with default options. */
async function publishTimesMs({ network, peers, sizes }: Setting): Promise<readonly number[]> {
  const timesMs: number[] = [];
  for (let i = 0; i < 3 * sizes.repeats; i++) {
    await writeTreeFile(peers.rootOf("client"), "tree/file", randomBytes(16));
    const { tookMs } = await network.smalti(
      "publish",
      join(peers.rootOf("client"), "tree"),
      "tree",
    );
    timesMs.push(tookMs);
  }
  return timesMs;
}

/** Compares a small publish while one of four writers cheats with the same publish while none does. */
export const besideFaultyWriter: Scenario = async (setting) => {
  const { network } = setting;
  await network.start(writers);
  await sleep(settleMs);
  const baseline = median(await publishTimesMs(setting)) / 1000;
  const rows: WanRow[] = [];
  for (const { host, cheat, deed } of cheats) {
    await network.net.host(host).end();
    await network.start([host], [process.execPath, cheater, cheat]);
    await sleep(settleMs);
    const timesMs = await publishTimesMs(setting);
    await network.net.host(host).end();
    await network.start([host]);
    const row = { unit: "s", baselineName: "no fault, median", baseline } as const;
    const task = `publish one small file while a writer ${deed}: median`;
    rows.push(
      { ...row, task, smalti: median(timesMs) / 1000 },
      { ...row, task: "the same: slowest", smalti: Math.max(...timesMs) / 1000 },
    );
  }
  const evidence = await evidenceOf(network.net.host("w0"));
  if (evidence.length === 0) throw new Error("nobody has cheated: no writer is convicted");
  return rows;
};
