import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { endChild } from "../../test/support/children.ts";
import { publisherOf } from "../../test/support/mirror/publisher.ts";
import { until } from "../../test/support/until.ts";
import { median } from "../median.ts";
import { symmetric, usualMbits, writers } from "./links.ts";
import { type Finished, urlOf } from "./network.ts";
import { nginxUrl } from "./peers.ts";
import { startDaemon } from "./programs.ts";
import type { WanRow } from "./rows.ts";
import type { Scenario, Setting, Sizes } from "./scenario.ts";
import {
  checkCopy,
  type Shape,
  shapeText,
  type TreeFile,
  writeTree,
  writeTreeFile,
} from "./trees.ts";

const oneLargeFile = (sizes: Sizes): Shape => ({ ...sizes.large, files: 1 });
const deepDirectory = "debian/pool/main/s";

/** Starts the writers, and publishes the trees of these files on fast links. The first writer's peers get them too. */
async function seed(setting: Setting, files: readonly TreeFile[]): Promise<void> {
  const { links, network, peers } = setting;
  await links.unshape();
  await network.start(writers);
  for (const file of files) {
    const [tree = ""] = file.path.split("/");
    await network.smalti("publish", join(peers.rootOf("client"), tree), tree);
    for (const host of writers) await network.served(host, file);
    await peers.seed(tree, ["w0"]);
  }
}

/** Writes a tree like a Debian pool. Returns a file that is five directories deep. */
async function writePool(root: string): Promise<TreeFile> {
  for (let i = 0; i < 300; i++)
    await writeTreeFile(root, `${deepDirectory}/p${i}/f`, Buffer.from(String(i)));
  const last = await writeTree(root, `${deepDirectory}/smalti`, { files: 40, fileBytes: 2000 });
  return writeTreeFile(root, last.path, Buffer.from(randomBytes(1000).toString("hex")));
}

/** Runs `download` with a new target, and compares that with the client's original at `path`. */
async function checked<T>(
  { directory, peers }: Setting,
  path: string,
  download: (target: string) => Promise<T>,
): Promise<T> {
  const target = join(directory, `copy-${randomBytes(4).toString("hex")}`);
  const result = await download(target);
  await checkCopy(join(peers.rootOf("client"), path), target);
  return result;
}

function secondsOf({ tookMs, startupMs }: Finished): Pick<WanRow, "unit" | "smalti" | "startupS"> {
  return { unit: "s", smalti: tookMs / 1000, startupS: startupMs / 1000 };
}

/** Downloads a tree of one of the sizes. */
export function getTree(size: "small" | "medium"): Scenario {
  return async (setting) => {
    const { links, network, peers, sizes } = setting;
    await seed(setting, [await writeTree(peers.rootOf("client"), size, sizes[size])]);
    await links.shape();
    const get = await checked(setting, size, (target) => network.smalti("get", size, target));
    const rsyncMs = await checked(setting, size, (target) => peers.rsync(size, target));
    const task = `\`get\` ${shapeText(sizes[size])}`;
    return [{ task, ...secondsOf(get), baselineName: "rsync", baseline: rsyncMs / 1000 }];
  };
}

/** Downloads a large file from mirrors that together are slower than the client's link. */
export const getFromMirrors: Scenario = async (setting) => {
  const { links, network, peers, sizes } = setting;
  const file = await writeTree(peers.rootOf("client"), "large", oneLargeFile(sizes));
  await seed(setting, [file]);
  await peers.seed("large", writers);
  await links.shape((host) => (host === "client" ? symmetric(100) : { up: 10, down: usualMbits }));
  const get = await checked(setting, "large", (target) => network.smalti("get", "large", target));
  const ariaMs = await checked(setting, "large", (to) => peers.aria2c(writers, file.path, to));
  const task = `\`get\` ${shapeText(oneLargeFile(sizes))} from four mirrors of 10 Mbit/s`;
  return [{ task, ...secondsOf(get), baselineName: "aria2c", baseline: ariaMs / 1000 }];
};

/** Reads a small file and lists a directory, deep in a tree. */
export const lookUp: Scenario = async (setting) => {
  const { links, network, peers, quality, sizes } = setting;
  const file = await writePool(peers.rootOf("client"));
  await seed(setting, [file]);
  await links.shape();
  const rows: WanRow[] = [];
  for (const { command, path, url, expected } of [
    { command: "cat", path: file.path, url: file.path, expected: file.content.toString() },
    { command: "ls", path: deepDirectory, url: `${deepDirectory}/`, expected: "p299" },
  ]) {
    const runs = [];
    for (let i = 0; i < sizes.repeats; i++) {
      const finished = await network.smalti(command, path);
      if (!finished.stdout.includes(expected)) throw new Error(`${command} printed other content`);
      runs.push({ ...finished, curlMs: await peers.curl(nginxUrl("w0", url), "/dev/null") });
    }
    rows.push({
      task: `\`${command}\`, five directories deep`,
      unit: "RT",
      smalti: median(runs.map(({ tookMs }) => tookMs)) / quality.roundTripMs,
      baselineName: "curl",
      baseline: median(runs.map(({ curlMs }) => curlMs)) / quality.roundTripMs,
      startupS: median(runs.map(({ startupMs }) => startupMs)) / 1000,
    });
  }
  return rows;
};

/** Downloads a large file with curl, through a running `smalti light` on the client. */
export const throughLight: Scenario = async (setting) => {
  const { links, network, peers, sizes } = setting;
  const { path, content } = await writeTree(peers.rootOf("client"), "large", oneLargeFile(sizes));
  await seed(setting, [{ path, content }]);
  await links.shape();
  const address = "127.0.0.1:8888";
  const light = startDaemon(network.command(["light", "--listen", address]), "ignore");
  try {
    const answers = (): Promise<boolean> =>
      peers.curl(`http://${address}/`, "/dev/null").then(
        () => true,
        () => false,
      );
    await until(answers, 30_000, "smalti light answers");
    const secondsFor = async (url: string): Promise<number> =>
      (await checked(setting, path, (target) => peers.curl(url, target))) / 1000;
    return [
      {
        task: `${shapeText(oneLargeFile(sizes))} through \`light\``,
        unit: "s",
        smalti: await secondsFor(`http://${address}/${path}`),
        baselineName: "nginx",
        baseline: await secondsFor(nginxUrl("w0", path)),
      },
    ];
  } finally {
    await endChild(light, "SIGKILL");
  }
};

/** Publishes updates of one small file each, to five trees at once. Returns the last file of each tree. */
async function publishUpdates({ network, peers, sizes }: Setting): Promise<readonly TreeFile[]> {
  const publisher = await publisherOf(network.net, writers.map(urlOf));
  const root = peers.rootOf("client");
  const trees = ["a", "b", "c", "d", "e"];
  const update = async (tree: string, i: number): Promise<TreeFile> => {
    const file = await writeTreeFile(root, `${tree}/f${i}`, randomBytes(1800));
    await publisher.publish(join(root, tree), tree);
    return file;
  };
  let files: readonly TreeFile[] = [];
  for (let i = 0; i < sizes.updates / trees.length; i++)
    files = await Promise.all(trees.map((tree) => update(tree, i)));
  for (const tree of trees) await peers.seed(tree, ["w0"]);
  return files;
}

/** Starts a reader after four large updates and many small ones. */
export const newReader: Scenario = async (setting) => {
  const { links, network, peers, sizes } = setting;
  const root = peers.rootOf("client");
  const shapes = [sizes.small, sizes.medium, oneLargeFile(sizes)];
  const files = await Promise.all(shapes.map((shape, i) => writeTree(root, `tree${i}`, shape)));
  files.push(await writePool(root));
  await seed(setting, files);
  files.push(...(await publishUpdates(setting)));
  const [status] = await network.net.agree(1);
  await links.shape();
  const spawnedAtMs = Date.now();
  await network.start(["r0"]);
  const reader = network.net.host("r0");
  const startLine = (): string | undefined =>
    reader.log.split("\n").find((line) => line.includes("host started"));
  await until(async () => startLine() !== undefined, 20_000, "the reader logs its start");
  const startedAtMs = (JSON.parse(startLine() ?? "") as { readonly time: number }).time;
  for (const file of files.toReversed()) await network.served("r0", file);
  const tookMs = Date.now() - startedAtMs;
  const rsyncMs = await checked(setting, "", (target) => peers.rsync(".", target));
  const megabytes = shapes.reduce((sum, shape) => sum + shape.files * shape.fileBytes, 0) / 1e6;
  return [
    {
      task: `a new reader, ${megabytes.toFixed(0)} MB in ${status?.height} heights`,
      unit: "s",
      smalti: tookMs / 1000,
      baselineName: "rsync",
      baseline: rsyncMs / 1000,
      startupS: (startedAtMs - spawnedAtMs) / 1000,
    },
  ];
};
