import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { request } from "undici";
import { bulkHeader } from "../src/app/shared/http/index.ts";
import { compareText, limits } from "../src/core/base/index.ts";
import { sha256 } from "../src/core/crypto/index.ts";
import { type Change, listBytesMaxOf } from "../src/core/mirror/index.ts";
import { createKeyFile } from "../src/io/files/index.ts";
import { type Net, startNet, until } from "../test/support/hosts/net.ts";
import { Publisher, publisherOf } from "../test/support/mirror/publisher.ts";
import { cheater } from "./broadcast.ts";
import { usageOf } from "./usage.ts";

/** The peak memory of the largest honest host, while publishers or a writer use all that the defaults allow. */
export interface MemoryRow {
  readonly scenario: string;
  readonly keys: number;
  readonly heights: number;
  /** Without the pages of files, which the kernel can take back at any time. */
  readonly privateMiB: number;
  readonly residentMiB: number;
  readonly tookS: number;
}

interface Setting {
  readonly net: Net;
  readonly publishers: readonly Publisher[];
  /** Changes in a list. */
  readonly changes: number;
}

interface Upload {
  readonly changes: readonly Change[];
  readonly blobs?: readonly Uint8Array[];
}

const MiB = 2 ** 20;
const rounds = 2;
const bytesPerChange = Math.floor(listBytesMaxOf(limits) / limits.commitChanges);

const times = <T>(length: number, make: (i: number) => T): T[] =>
  Array.from({ length }, (_, i) => make(i));
/** A name that is `spare` bytes shorter than a change may be. */
const nameOf = (prefix: string, i: number, spare: number): string =>
  `${prefix}-${i}`.padEnd(bytesPerChange - spare, "x");
const link = (path: string, target = "x"): Change => ({
  path,
  leaf: { kind: "link", target },
  expect: "anything",
});

function files(count: number, prefix: string): Required<Upload> {
  const blobs = times(count, () => randomBytes(16));
  const changes = blobs.map(
    (blob, i): Change => ({
      path: nameOf(prefix, i, 44),
      leaf: { kind: "file", digest: sha256(blob), size: blob.length, executable: false },
      expect: "anything",
    }),
  );
  return { changes, blobs };
}

/** Sends a request of an upload to the first writer, again and again while that is busy. */
async function send(net: Net, route: string, body?: Uint8Array): Promise<void> {
  const [method, path = ""] = route.split(" ") as ["PUT" | "POST", string?];
  const type = path === "" ? "application/octet-stream" : "application/vnd.smalti.stream";
  const options = { method, ...(body && { body, headers: { "content-type": type } }) };
  for (;;) {
    const url = `${net.host("w0").http}/.smalti/v1/updates${path}`;
    const response = await request(url, options).catch(() => undefined);
    const text = await response?.body.text();
    if (response?.statusCode === 200) return;
    // A writer that refuses a body closes the connection.
    if (response !== undefined && response.statusCode !== 503) throw new Error(`${route}: ${text}`);
    if (!net.host("w0").isRunning) throw new Error("the writer has ended");
    await sleep(300);
  }
}

const treeOf = ({ key }: Publisher): string => `t${key.signer.publicKey.slice(0, 8)}`;

/** Uploads an update as one list, which no command would do at this size. Returns a function that submits it. */
async function upload(net: Net, publisher: Publisher, { changes, blobs }: Upload) {
  const { update, bytes } = publisher.sign({ tree: treeOf(publisher), baseHeight: 0, changes });
  await send(net, "POST", update.wire);
  await send(net, `PUT /${update.id}/changes`, bytes);
  const items = blobs?.flatMap((blob) => [bulkHeader(sha256(blob), blob.length), blob]);
  if (items !== undefined) await send(net, `POST /${update.id}/blobs`, Buffer.concat(items));
  return () => send(net, `POST /${update.id}/submit`);
}

/** In each round, all keys submit at the same time. Nobody waits for execution. */
async function fillCommits(setting: Setting, make: (prefix: string) => Upload): Promise<number> {
  const { net, publishers } = setting;
  for (let round = 0; round < rounds; round++) {
    const uploads = publishers.map((one, key) => upload(net, one, make(`${round}-${key}`)));
    await Promise.all((await Promise.all(uploads)).map((submit) => submit()));
    // Otherwise two lists of one key could meet in a commit, and one would be refused.
    await net.agree(round * publishers.length, 300_000);
    await sleep(setting.changes / 100);
  }
  return rounds * publishers.length;
}

/** Each returns the height that the hosts must reach. */
const scenarios: Readonly<Record<string, (setting: Setting) => Promise<number>>> = {
  links: (setting) =>
    fillCommits(setting, (prefix) => ({
      changes: times(setting.changes, (i) => link(nameOf(prefix, i, 10))),
    })),
  directories: (setting) =>
    fillCommits(setting, (prefix) => ({
      changes: times(setting.changes, (i) => link(`${nameOf(prefix, i, 30)}/f`, `${prefix}-${i}`)),
    })),
  files: (setting) => fillCommits(setting, (prefix) => files(setting.changes, prefix)),
  // Each small change rewrites a node of 60 kB.
  async nodes({ net, publishers, changes }) {
    const directories = Math.ceil(changes / 420);
    const publishAll = async (make: (i: number) => Change, count: number): Promise<void> => {
      const { height } = await net.host("w0").status();
      const uploads = publishers.map((one) => upload(net, one, { changes: times(count, make) }));
      await Promise.all((await Promise.all(uploads)).map((submit) => submit()));
      const isDone = async () => (await net.host("w0").status()).height >= height + uploads.length;
      await until(isDone, 300_000, "the updates are published");
    };
    for (const half of ["a", "b", "c"])
      await publishAll(
        (i) => link(`${half}${i % directories}/${i}`, randomBytes(2048).toString("hex")),
        15 * directories,
      );
    for (let round = 0; round < 2 * rounds; round++)
      await publishAll(
        (i) => link(`${"abc"[i % 3]}${Math.floor(i / 3)}/z`, randomBytes(16).toString("hex")),
        3 * directories,
      );
    return (3 + 2 * rounds) * publishers.length;
  },
  // One directory gets 250 MB of link targets. A client lists it after each update, and a short list then deletes all.
  async targets({ net, publishers, changes }) {
    const [lists, count] = [20, Math.ceil(changes / 32)];
    // Names in the order of their hashes share nodes, so that each list rewrites few.
    const names = times(lists * count, (i) => `${i}`.padEnd(32, "x"))
      .map((name) => ({ name, hash: sha256(Buffer.from(name)) }))
      .sort((a, b) => compareText(a.hash, b.hash))
      .map(({ name }) => name);
    const target = "€".padEnd(limits.symlinkBytesMax - 2, '"');
    const { height } = await net.host("w0").status();
    for (let i = 0; i < lists; i++) {
      const part = names.slice(i * count, (i + 1) * count).map((name) => link(name, target));
      for (const one of publishers) await (await upload(net, one, { changes: part }))();
      await net.agree(height + (i + 1) * publishers.length, 300_000);
      for (const one of publishers)
        await (await request(`${net.host("w0").http}/${treeOf(one)}/`)).body.text();
    }
    for (const one of publishers) {
      const removals = names.map((name) => ({ ...link(name), leaf: undefined }));
      await (await upload(net, one, { changes: removals }))();
    }
    return lists * publishers.length;
  },
  // While a full commit executes, each key uploads further lists at once, whose files never come.
  async abandoned({ net, publishers, changes }) {
    const abandon = (one: Publisher): Promise<unknown> =>
      Promise.all(times(4, (i) => upload(net, one, { changes: files(changes, `${i}`).changes })));
    await Promise.all(publishers.map(abandon));
    const uploads = publishers.map((one) => upload(net, one, files(changes, "real")));
    await Promise.all((await Promise.all(uploads)).map((submit) => submit()));
    await Promise.all(publishers.map(abandon));
    return publishers.length;
  },
  // One of four writers sends the longest frames as fast as it can.
  async writer({ net, publishers, changes }) {
    await net.host("w3").end();
    await net.host("w3").start([process.execPath, cheater, "bloat"]);
    await sleep(changes / 10);
    await net.host("w3").end("SIGKILL");
    for (const one of publishers) await (await upload(net, one, files(1, "small")))();
    return publishers.length;
  },
};

async function publishersOf(net: Net, keys: number): Promise<readonly Publisher[]> {
  const first = await publisherOf(net);
  const publishers = [first];
  while (publishers.length < keys) {
    const key = await createKeyFile(`${net.directory}/key${publishers.length}.json`, "publisher");
    await net.must("publisher", "grant", key.signer.publicKey, "*");
    publishers.push(new Publisher(first.trust, key, []));
  }
  return publishers;
}

async function measure(name: string, keys: number, changes: number): Promise<MemoryRow> {
  const scenario = scenarios[name];
  if (scenario === undefined)
    throw new Error(`unknown scenario ${name}; use one of ${Object.keys(scenarios).join(", ")}`);
  const net = await startNet({ writers: name === "writer" ? 4 : 1, readers: 1 });
  const honest = [...net.hosts.values()].filter(({ host }) => host.name !== "w3");
  const peak = { privateMiB: 0, residentMiB: 0 };
  const timer = setInterval(() => {
    for (const usage of honest.map(({ pid }) => usageOf(pid))) {
      peak.privateMiB = Math.max(peak.privateMiB, usage.anonymousBytes / MiB);
      peak.residentMiB = Math.max(peak.residentMiB, usage.peakBytes / MiB);
    }
  }, 50);
  try {
    const publishers = await publishersOf(net, keys);
    const [startMs, before] = [performance.now(), (await net.host("w0").status()).height];
    const heights = await scenario({ net, publishers, changes });
    await net.agree(before + heights, 300_000);
    // The state store writes behind.
    await sleep(100 + changes / 30);
    return { scenario: name, keys, heights, ...peak, tookS: (performance.now() - startMs) / 1000 };
  } finally {
    clearInterval(timer);
    await net.stop();
  }
}

/** Runs each scenario on a new network with default settings. */
export async function benchMemory(options: {
  readonly names: readonly string[] | undefined;
  readonly keys: number;
  readonly isSmall: boolean;
}): Promise<readonly MemoryRow[]> {
  const { names = Object.keys(scenarios), keys, isSmall } = options;
  const rows: MemoryRow[] = [];
  for (const name of names)
    rows.push(await measure(name, keys, isSmall ? 500 : limits.commitChanges));
  return rows;
}
