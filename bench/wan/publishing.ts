import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { median } from "../median.ts";
import { type Host, mirrors, type Traffic } from "./links.ts";
import { stepTimeoutMs } from "./programs.ts";
import type { WanRow } from "./rows.ts";
import type { Scenario, Setting } from "./scenario.ts";
import { checkCopy, shapeText, type TreeFile, writeTree, writeTreeFile } from "./trees.ts";

const tree = "tree";
/** Time for new hosts to connect to each other, and for the readers to find their neighbours. */
const settleMs = 5000;

/** The time until the last host serves an update, and the bytes on each link. */
interface Publication {
  readonly ms: number;
  readonly trafficOf: (host: Host) => Traffic;
}

async function startMirrors({ network }: Setting): Promise<void> {
  await network.start(mirrors);
  await sleep(settleMs);
}

/** Publishes the tree with smalti. A host serves an update as a whole, so one changed file shows its arrival. */
async function withSmalti(
  { links, network, peers }: Setting,
  changed: TreeFile,
): Promise<Publication & { readonly startupS: number }> {
  let times = { ms: 0, startupS: 0 };
  const trafficOf = await links.trafficDuring(async () => {
    const signal = AbortSignal.timeout(stepTimeoutMs);
    const [{ connectedAtMs, startupMs }, ...servedAtMs] = await Promise.all([
      network.smalti("publish", join(peers.rootOf("client"), tree), tree),
      ...mirrors.map((host) => network.served(host, changed, signal)),
    ]);
    times = { ms: Math.max(...servedAtMs) - connectedAtMs, startupS: startupMs / 1000 };
  });
  return { ...times, trafficOf };
}

async function withRsync({ links, peers }: Setting): Promise<Publication> {
  let ms = 0;
  const trafficOf = await links.trafficDuring(async () => {
    ms = await peers.publish(tree);
  });
  await checkCopy(join(peers.rootOf("client"), tree), join(peers.rootOf("r1"), tree));
  return { ms, trafficOf };
}

/** Publishes a new tree of one of the sizes. */
export function publishTree(size: "small" | "medium" | "large"): Scenario {
  return async (setting) => {
    const shape = setting.sizes[size];
    const last = await writeTree(setting.peers.rootOf("client"), tree, shape);
    await startMirrors(setting);
    const smalti = await withSmalti(setting, last);
    const rsync = await withRsync(setting);
    const copies = ({ trafficOf }: Publication): number =>
      Math.max(...[...mirrors, "client" as const].map((host) => trafficOf(host).sent)) /
      (shape.files * shape.fileBytes);
    return [
      {
        task: `publish ${shapeText(shape)}, until the last host serves`,
        unit: "s",
        smalti: smalti.ms / 1000,
        baselineName: "rsync",
        baseline: rsync.ms / 1000,
        startupS: smalti.startupS,
      },
      {
        task: "the same: sent by the busiest host",
        unit: "copies",
        smalti: copies(smalti),
        baselineName: "rsync",
        baseline: copies(rsync),
      },
    ];
  };
}

/** Gives all hosts the first version of the tree. */
async function seed(setting: Setting, last: TreeFile): Promise<void> {
  await startMirrors(setting);
  await withSmalti(setting, last);
  await setting.peers.seed(tree, mirrors);
}

/** Adds one small file to the tree of small files. */
export const publishOne: Scenario = async (setting) => {
  const { peers, quality, sizes } = setting;
  await seed(setting, await writeTree(peers.rootOf("client"), tree, sizes.small));
  const runs = [];
  for (let i = 0; i < sizes.repeats; i++) {
    const file = await writeTreeFile(peers.rootOf("client"), `${tree}/d7/new${i}`, randomBytes(16));
    runs.push({ smalti: await withSmalti(setting, file), rsync: await withRsync(setting) });
  }
  return [
    {
      task: "publish one small file, until the last host serves",
      unit: "RT",
      smalti: median(runs.map(({ smalti }) => smalti.ms)) / quality.roundTripMs,
      baselineName: "rsync",
      baseline: median(runs.map(({ rsync }) => rsync.ms)) / quality.roundTripMs,
      startupS: median(runs.map(({ smalti }) => smalti.startupS)),
    },
  ];
};

/** Inserts 1 KiB near each end of a large file. */
export const publishInsertions: Scenario = async (setting) => {
  const { imageMiB } = setting.sizes;
  const write = (content: Buffer): Promise<TreeFile> =>
    writeTreeFile(setting.peers.rootOf("client"), `${tree}/image`, content);
  const old = randomBytes(imageMiB * 2 ** 20);
  await seed(setting, await write(old));
  const margin = old.length / 32;
  const parts = [old.subarray(0, margin), old.subarray(margin, -margin), old.subarray(-margin)];
  const changed = await write(
    Buffer.concat(parts.flatMap((part, i) => (i === 0 ? [part] : [randomBytes(1024), part]))),
  );
  const smalti = await withSmalti(setting, changed);
  const rsync = await withRsync(setting);
  const rowOf = (task: string, hosts: readonly Host[]): WanRow => {
    const busiestKB = ({ trafficOf }: Publication): number =>
      Math.max(...hosts.map(trafficOf).map(({ sent, received }) => sent + received)) / 1000;
    const baseline = busiestKB(rsync);
    return { task, unit: "kB", smalti: busiestKB(smalti), baselineName: "rsync", baseline };
  };
  return [
    rowOf(`two 1 KiB insertions in ${imageMiB} MiB: on the publisher's link`, ["client"]),
    rowOf("the same: on the busiest mirror's link", mirrors),
  ];
};
