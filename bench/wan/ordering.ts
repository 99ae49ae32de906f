import { fileURLToPath } from "node:url";
import type { AppendJob } from "./append-client.ts";
import { payloadShare } from "./check-links.ts";
import { symmetric, writers } from "./links.ts";
import { run } from "./programs.ts";
import type { WanRow } from "./rows.ts";
import type { Scenario, Setting } from "./scenario.ts";

const messageBytes = 100;
const framingBytes = 4;
const client = fileURLToPath(new URL("append-client.js", import.meta.url));

/** Starts the writers on links of `mbits`. The client's link is never the limit. */
async function startWriters({ links, network }: Setting, mbits: number): Promise<void> {
  await links.shape((host) => symmetric(host === "client" ? 200 : mbits));
  await network.start(writers);
}

async function measure({ links, network }: Setting, task: AppendJob["task"]): Promise<number> {
  const { genesisFile, publisherKey: keyFile } = network.net.testnet;
  const job: AppendJob = { genesisFile, keyFile, messageBytes, task };
  return Number(await run(links.on("client", [process.execPath, client, JSON.stringify(job)])));
}

/** Every writer must receive every message once, so its link bounds the throughput. */
function throughputRow(name: string, mbits: number, messagesPerS: number): WanRow {
  return {
    task: `${name} at ${mbits} Mbit/s`,
    unit: "messages/s",
    smalti: messagesPerS,
    baselineName: "the link",
    baseline: (mbits * 125_000 * payloadShare) / (messageBytes + framingBytes),
  };
}

/** Appends through one `Appender`: single messages, and then overlapping calls, in and out of order. */
export const throughAppender: Scenario = async (setting) => {
  const { quality, sizes } = setting;
  const mbits = 20;
  await startWriters(setting, mbits);
  const latencyMs = await measure(setting, { kind: "latency", count: 7 * sizes.repeats });
  const ordered = await measure(setting, { kind: "ordered", lanes: 48, ms: sizes.floodMs });
  const unordered = await measure(setting, { kind: "unordered", lanes: 48, ms: sizes.floodMs / 2 });
  return [
    {
      task: "`Appender`: one message",
      unit: "RT",
      smalti: latencyMs / quality.roundTripMs,
      baselineName: "one request",
      baseline: 1,
    },
    throughputRow("`Appender`: throughput in call order", mbits, ordered),
    throughputRow("`Appender`: throughput with `ordered: false`", mbits, unordered),
  ];
};

/** Fills the order through all writers, on links so slow that the CPU is no limit. */
export const fillOrder: Scenario = async (setting) => {
  const mbits = 5;
  await startWriters(setting, mbits);
  const rate = await measure(setting, { kind: "writers", lanes: 32, ms: setting.sizes.floodMs });
  return [throughputRow("ordering throughput", mbits, rate)];
};
