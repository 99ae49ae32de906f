// Runs on the client: appends messages, and prints one figure. Its argument is an `AppendJob` as JSON.

import { Appender, appendMessages } from "../../src/app/client/broadcast/index.ts";
import { loadGenesis } from "../../src/app/host/config/index.ts";
import { printLine } from "../../src/cli/lib/output.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";
import { median } from "../median.ts";
import { timed } from "./programs.ts";

/** What to measure: the median milliseconds for one message, or messages per second. */
export interface AppendJob {
  readonly genesisFile: string;
  readonly keyFile: string;
  readonly messageBytes: number;
  readonly batchMessages: number;
  readonly task:
    | { readonly kind: "latency"; readonly count: number }
    | {
        readonly kind: "ordered" | "unordered" | "writers";
        readonly lanes: number;
        readonly ms: number;
      };
}

const { genesisFile, keyFile, messageBytes, batchMessages, task } = JSON.parse(
  process.argv[2] ?? "",
) as AppendJob;
const genesis = await loadGenesis(genesisFile);
const { signer } = await loadKeyFile(keyFile, "publisher");
const writers = genesis.writers.map(({ http }) => http);
const ordered = task.kind !== "unordered";
const appender = new Appender({
  writers,
  group: genesis.group,
  signer,
  ordered,
  pipelined: ordered,
});
const message = Buffer.alloc(messageBytes, 1);
const batch = Array.from({ length: batchMessages }, () => message);

async function latencyMs(count: number): Promise<number> {
  const times: number[] = [];
  for (let i = 0; i < count; i++) times.push(await timed(() => appender.append([message])));
  return median(times);
}

/** Keeps one batch in flight in each lane for `ms`, and waits for the last ones. */
async function messagesPerS(
  append: (lane: number) => Promise<unknown>,
  { lanes, ms }: { readonly lanes: number; readonly ms: number },
): Promise<number> {
  const endMs = performance.now() + ms;
  let messages = 0;
  const fill = async (_: unknown, lane: number): Promise<void> => {
    for (; performance.now() < endMs; messages += batch.length) await append(lane);
  };
  const tookMs = await timed(() => Promise.all(Array.from({ length: lanes }, fill)));
  return (messages * 1000) / tookMs;
}

function measure(): Promise<number> {
  if (task.kind === "latency") return latencyMs(task.count);
  if (task.kind !== "writers") return messagesPerS(() => appender.append(batch), task);
  return messagesPerS((lane) => appendMessages(writers[lane % writers.length] ?? "", batch), task);
}

// The first messages open the connections.
await latencyMs(2);
printLine(String(await measure()));
process.exit(0);
