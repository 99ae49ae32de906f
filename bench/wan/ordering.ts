import { fileURLToPath } from "node:url";
import type { AppendJob } from "./append-client.ts";
import { payloadShare } from "./check-links.ts";
import { addressOf, symmetric, writers } from "./links.ts";
import type { LockstepJob } from "./lockstep-peer.ts";
import { run } from "./programs.ts";
import type { WanRow } from "./rows.ts";
import type { Scenario, Setting } from "./scenario.ts";

const messageBytes = 100;
const framingBytes = 4;
const batchMessages = 400;
/** A batch waits for a block, which then takes three rounds to commit. */
const roundsPerBatch = 4;
const client = fileURLToPath(new URL("append-client.js", import.meta.url));
const lockstepPeer = fileURLToPath(new URL("lockstep-peer.js", import.meta.url));

/** Starts the writers on links of `mbits`. The client's link is never the limit. */
async function startWriters({ links, network }: Setting, mbits: number): Promise<void> {
  await links.shape((host) => symmetric(host === "client" ? 200 : mbits));
  await network.start(writers);
}

async function measure({ links, network }: Setting, task: AppendJob["task"]): Promise<number> {
  const { genesisFile, publisherKey: keyFile } = network.net.testnet;
  const job: AppendJob = { genesisFile, keyFile, messageBytes, batchMessages, task };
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
  const unordered = await measure(setting, { kind: "unordered", lanes: 48, ms: sizes.floodMs });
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
    await lockstepRow(setting, { mbits, lanes: 48 }),
  ];
};

const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value) / values.length;

/** Measures what plain TCP would order in the same rounds, if the batches in flight were spread evenly over blocks. */
async function lockstepRow(
  { links, sizes }: Setting,
  { mbits, lanes }: { readonly mbits: number; readonly lanes: number },
): Promise<WanRow> {
  const bytesInFlight = lanes * batchMessages * (messageBytes + framingBytes);
  const blockBytes = bytesInFlight / writers.length / roundsPerBatch;
  const rates = writers.map(async (host) => {
    const peers = writers.filter((other) => other !== host).map(addressOf);
    const job: LockstepJob = { peers, blockBytes, ms: sizes.floodMs / 2 };
    return Number(await run(links.on(host, [process.execPath, lockstepPeer, JSON.stringify(job)])));
  });
  // A writer also orders its own blocks.
  const bytesPerS = (mean(await Promise.all(rates)) * writers.length) / (writers.length - 1);
  const name = `limit: plain TCP instead of smalti, in rounds of ${Math.round(blockBytes / 1000)} kB`;
  return throughputRow(name, mbits, bytesPerS / (messageBytes + framingBytes));
}

/** Fills the order through all writers, on links so slow that the CPU is no limit. Accounts for what the links carry. */
export const fillOrder: Scenario = async (setting) => {
  const { links, network, sizes } = setting;
  const mbits = 5;
  await startWriters(setting, mbits);
  const progress = async (): Promise<{ readonly messages: number }> => {
    const response = await fetch(`${network.net.host("w0").http}/.smalti/status.json`);
    return (await response.json()) as { messages: number };
  };
  const suspicions = (): number =>
    writers.flatMap((host) => network.net.host(host).log.match(/"opinion":"suspected/g) ?? [])
      .length;
  const [before, suspicionsBefore] = [await progress(), suspicions()];
  let rate = 0;
  const traffic = await links.trafficDuring(async () => {
    rate = await measure(setting, { kind: "writers", lanes: 32, ms: sizes.floodMs });
  });
  const after = await progress();
  const orderedBytes = (after.messages - before.messages) * (messageBytes + framingBytes);
  return [
    throughputRow("ordering throughput", mbits, rate),
    {
      task: "ordering: bytes that a writer receives for each ordered byte",
      unit: "copies",
      smalti: mean(writers.map((host) => traffic(host).received)) / orderedBytes,
      baselineName: "one copy in full frames",
      baseline: 1514 / 1448,
    },
    {
      task: "ordering: false suspicions",
      unit: "times",
      smalti: suspicions() - suspicionsBefore,
      baselineName: "once on each link",
      baseline: writers.length * (writers.length - 1),
    },
    await lockstepRow(setting, { mbits, lanes: 32 }),
  ];
};
