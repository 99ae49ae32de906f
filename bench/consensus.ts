import { setTimeout as sleep } from "node:timers/promises";
import { appendVia } from "../test/support/hosts/load.ts";
import type { Net } from "../test/support/hosts/net.ts";
import { cheater, light, measure, saturated, warmed } from "./broadcast.ts";

/** Result of one algorithm at one task. All algorithms are measured in the same run. */
export interface ConsensusRow {
  readonly task: string;
  readonly consensus: string;
  readonly writers: number;
  readonly messagesPerS: number | undefined;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly cpuUsPerMessage: number | undefined;
  readonly wirePerByte: number | undefined;
}

/**
 * Measures all algorithms at the same tasks: healthy, with one writer dead, and how long the death of a primary delays
 * the others.
 */
export async function benchConsensus(
  names: readonly string[],
  { runMs, isSmall }: { readonly runMs: number; readonly isSmall: boolean },
): Promise<readonly ConsensusRow[]> {
  const rows: ConsensusRow[] = [];
  for (const writers of isSmall ? [4] : [4, 7, 10, 13])
    for (const consensus of names) {
      const row = async (
        net: Net,
        task: typeof light,
        through = net.writers,
      ): Promise<ConsensusRow> => {
        const {
          ownMiB: _,
          rssMiB: __,
          peakMiB: ___,
          workHash: ____,
          payloadMBs: _____,
          ...said
        } = await measure(net, task, { runMs, through });
        return { consensus, ...said };
      };
      const made = await warmed({ writers, consensus }, runMs, async (net) => {
        const healthy = [await row(net, light), await row(net, saturated)];
        if (writers > 4) return healthy;
        const deaths = await deathOfPrimary(net, isSmall ? 1 : 5);
        const [, ...others] = net.writers.filter(({ isRunning }) => isRunning);
        const dead = others.at(-1);
        await dead?.end("SIGKILL");
        const through = net.writers.filter(({ isRunning }) => isRunning);
        return [
          ...healthy,
          { ...none, task: "death of the primary", consensus, writers, ...deaths },
          await row(net, { ...light, task: "light, one dead" }, through),
          await row(net, { ...saturated, task: "saturated, one dead" }, through),
        ];
      });
      rows.push(...made);
      if (writers === 4 && !isSmall) rows.push(...(await besideCheater(consensus, runMs)));
    }
  return rows;
}

/** Measures an algorithm while one of four writers equivocates. */
export function besideCheater(consensus: string, runMs: number): Promise<readonly ConsensusRow[]> {
  return warmed({ writers: 4, consensus }, runMs, async (net) => {
    const bad = net.host("w3");
    await bad.end("SIGKILL");
    await bad.start([process.execPath, cheater, "equivocate"]);
    await sleep(2000);
    const through = net.writers.filter((host) => host !== bad);
    const rows: ConsensusRow[] = [];
    for (const task of [light, saturated]) {
      const name = `${task.task}, one equivocates`;
      const row = await measure(net, { ...task, task: name }, { runMs, through });
      const { messagesPerS, p50Ms, p99Ms, cpuUsPerMessage, wirePerByte } = row;
      rows.push({
        task: name,
        consensus,
        writers: 4,
        messagesPerS,
        p50Ms,
        p99Ms,
        cpuUsPerMessage,
        wirePerByte,
      });
    }
    return rows;
  });
}

const none = { messagesPerS: undefined, cpuUsPerMessage: undefined, wirePerByte: undefined };

/** Measures the time from killing the primary until the others order the next message. */
async function deathOfPrimary(
  net: Net,
  times: number,
): Promise<{ readonly p50Ms: number; readonly p99Ms: number }> {
  const waits: number[] = [];
  for (let i = 0; i < times; i++) {
    // The DAG has no views and no primary: its writers are killed in turn.
    const views = await Promise.all(net.writers.map((one) => one.metric("smalti_consensus_view")));
    const victim = net.writers[(Math.max(...views) || i) % net.writers.length];
    const other = net.writers.find((one) => one !== victim);
    if (victim === undefined || other === undefined) break;
    await appendVia(other, "before");
    await victim.end("SIGKILL");
    const killedMs = performance.now();
    await appendVia(other, "after");
    waits.push(performance.now() - killedMs);
    await victim.start();
    await sleep(1000);
  }
  waits.sort((a, b) => a - b);
  return { p50Ms: waits[waits.length >> 1] ?? 0, p99Ms: waits.at(-1) ?? 0 };
}
