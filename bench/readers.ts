import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createTestnet } from "../src/app/host/setup/index.ts";
import { type HostProcess, Net, until } from "../test/support/hosts/net.ts";
import { publisherOf } from "../test/support/mirror/publisher.ts";
import { has, RsyncMirrors } from "./rsync.ts";
import { ranS, usageOf } from "./usage.ts";

const MB = 1e6;
/** Hosts that start at the same time. */
const startedAtOnce = 4;
const fanOut = 4;

/** Delivery of one update to many readers, and what they cost while idle. */
export interface ReadersRow {
  readonly readers: number;
  readonly contentMB: number;
  /** Time from the start of the publication until the last reader has all of it, seconds. */
  readonly lastReaderS: number;
  /** The same copies with rsync daemons, each of which feeds four others. */
  readonly rsyncTreeS: number | undefined;
  readonly ratio: number | undefined;
  /** Content that readers fetched from the busiest writer and from the busiest reader, as a multiple of the whole. */
  readonly writerEgress: number;
  readonly readerEgress: number;
  /** Averages while idle: memory and CPU of a reader, and loopback traffic per host. */
  readonly idleMiB: number;
  readonly idleCpuPercent: number;
  readonly idleBytesPerS: number;
}

async function fetched(net: Net): Promise<ReadonlyMap<string, number>> {
  const from = new Map<string, number>();
  for (const { host } of net.readers) {
    const text = await (await fetch(`${host.admin}/metrics`)).text();
    for (const [, url = "", bytes] of text.matchAll(/sync_bytes_total\{peer="([^"]+)"\} (\S+)/g))
      from.set(url, (from.get(url) ?? 0) + Number(bytes));
  }
  return from;
}

async function startAll(net: Net): Promise<void> {
  const waiting = [...net.hosts.values()];
  const start = async (): Promise<void> => {
    for (let host = waiting.shift(); host !== undefined; host = waiting.shift()) await host.start();
  };
  await Promise.all(Array.from({ length: startedAtOnce }, start));
}

async function everywhere(net: Net, height: number): Promise<void> {
  // One after the other: to ask all of them again and again takes a fifth of the cores that they share.
  for (const host of net.hosts.values()) {
    const isThere = async (): Promise<boolean> => ((await host.tryStatus())?.height ?? 0) >= height;
    await until(isThere, 600_000, `${host.host.name} has height ${height}`);
  }
}

/** Returns the bytes sent over loopback so far, with all headers. */
function loopbackBytes(): number {
  return Number(readFileSync("/sys/class/net/lo/statistics/tx_bytes", "utf8"));
}

async function idle(
  net: Net,
  seconds: number,
): Promise<Pick<ReadersRow, "idleMiB" | "idleCpuPercent" | "idleBytesPerS">> {
  const cpuS = (): number => sum(net.readers, ({ pid }) => ranS(pid));
  const [cpuBefore, bytesBefore, at] = [cpuS(), loopbackBytes(), performance.now()];
  await sleep(seconds * 1000);
  const tookS = (performance.now() - at) / 1000;
  const count = Math.max(1, net.readers.length);
  return {
    idleMiB: sum(net.readers, ({ pid }) => usageOf(pid).anonymousBytes) / count / 2 ** 20,
    idleCpuPercent: (100 * (cpuS() - cpuBefore)) / tookS / count,
    idleBytesPerS: (loopbackBytes() - bytesBefore) / tookS / net.hosts.size,
  };
}

function sum(hosts: readonly HostProcess[], of: (host: HostProcess) => number): number {
  return hosts.reduce((all, host) => all + of(host), 0);
}

/** Measures one large file and many small ones, from one publisher to all readers. */
export async function benchReaders(size: {
  readonly readers: number;
  readonly largeBytes: number;
  readonly files: number;
  readonly idleS: number;
}): Promise<readonly ReadersRow[]> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-readers-"));
  const testnet = await createTestnet({
    writers: 4,
    readers: size.readers,
    logLevel: "warn",
    directory,
  });
  const net = new Net(testnet, directory);
  const rsync = (await has("rsync"))
    ? new RsyncMirrors(join(directory, "rsync"), size.readers)
    : undefined;
  try {
    await startAll(net);
    const source = join(directory, "source");
    await mkdir(source);
    await writeFile(join(source, "first"), "first");
    const publisher = await publisherOf(net);
    await publisher.publish(source, "readers");
    await everywhere(net, 1);
    const quiet = await idle(net, size.idleS);
    let content = size.largeBytes;
    await writeFile(join(source, "large"), randomBytes(size.largeBytes));
    for (let i = 0; i < size.files; i++) {
      const bytes = 1000 + (i % 7000);
      content += bytes;
      await writeFile(join(source, `small-${i}`), randomBytes(bytes));
    }
    const [before, at] = [await fetched(net), performance.now()];
    await publisher.publish(source, "readers");
    await everywhere(net, 2);
    const lastReaderS = (performance.now() - at) / 1000;
    const after = await fetched(net);
    const egress = (hosts: readonly HostProcess[]): number =>
      Math.max(
        ...hosts.map(({ http }) => ((after.get(http) ?? 0) - (before.get(http) ?? 0)) / content),
      );
    await rsync?.start();
    const treeAt = performance.now();
    await rsync?.copyAsTree(source, fanOut);
    const rsyncTreeS = rsync && (performance.now() - treeAt) / 1000;
    return [
      {
        readers: size.readers,
        contentMB: content / MB,
        lastReaderS,
        rsyncTreeS,
        ratio: rsyncTreeS && lastReaderS / rsyncTreeS,
        writerEgress: egress(net.writers),
        readerEgress: egress(net.readers),
        ...quiet,
      },
    ];
  } finally {
    await rsync?.stop();
    await net.stop();
  }
}
