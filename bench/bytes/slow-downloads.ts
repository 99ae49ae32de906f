import { get, type IncomingMessage } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { measure, type Rig, tree } from "./rig.ts";

const bytesPerSecond = 64 * 1024;

/** Keeps many downloads of the largest packages open. The kernel's socket buffers would take smaller ones at once. */
export async function measureSlowDownloads(rig: Rig): Promise<void> {
  const [count, files, seconds] = rig.isSmall
    ? [10, 1, 1]
    : [2000, Math.ceil(8 * rig.gigabytes), 40];
  const largest = rig.packages.toSorted((a, b) => b.size - a.size).slice(0, files);
  const download = async (i: number): Promise<void> => {
    await sleep(5 * i);
    const url = `${rig.net.host("r0").http}/${tree}/${largest[i % files]?.path}`;
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(url, resolve).on("error", reject),
    );
    if (response.statusCode !== 200) throw new Error(`download ${i}: HTTP ${response.statusCode}`);
    let left = seconds * bytesPerSecond;
    for await (const { length } of response) {
      await sleep((1000 * length) / bytesPerSecond);
      left -= length;
      if (left <= 0) return;
    }
  };
  await measure(
    rig,
    `${count} slow downloads`,
    async () => void (await Promise.all(Array.from({ length: count }, (_, i) => download(i)))),
  );
}
