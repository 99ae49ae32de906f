import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { totalmem } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { printStderr } from "../../src/cli/lib/output.ts";
import { endChild, endsWithUs } from "../../test/support/children.ts";
import { startNet, until } from "../../test/support/hosts/net.ts";
import { needTools } from "../../test/support/tools.ts";
import { rounded } from "../archive/archive.ts";
import { startFloor } from "../archive/cold-files.ts";
import { runMetered } from "../archive/meter.ts";
import { RsyncMirrors } from "../rsync.ts";
import { generate, packagesOf } from "./packages.ts";
import { type BytesRow, measure, type Rig, smalti, tree } from "./rig.ts";
import { measureServing } from "./serving.ts";
import { measureSlowDownloads } from "./slow-downloads.ts";

interface BytesOptions {
  readonly gigabytes: number;
  /** Takes all other memory of the machine away from the page cache. */
  readonly memoryGB: number | undefined;
  /** Keeps the generated archive. */
  readonly directory: string | undefined;
  readonly names: readonly string[] | undefined;
  readonly isSmall: boolean;
}

type Scenario = (rig: Rig, rsyncS: number) => Promise<unknown>;

/** Also syncs, so that the next task does not pay for it. */
function remove({ net }: Rig, name: string): void {
  execFileSync("rm", ["-rf", join(net.directory, name)]);
  execFileSync("sync", ["-f", net.directory]);
}

const copying =
  (verb: string, ...args: readonly string[]): Scenario =>
  async (rig, rsyncS) => {
    await measure(
      rig,
      verb,
      () => smalti(rig, verb, ...args, join(rig.net.directory, "copy")),
      rsyncS,
    );
    remove(rig, "copy");
  };

const onReader = (rig: Rig, verb: string): Promise<number> =>
  measure(rig, verb, () => smalti(rig, verb, "--home", rig.net.host("r0").host.home));

async function startReader(rig: Rig, task: string, rsyncS?: number): Promise<void> {
  const [reader, { height }] = [rig.net.host("r0"), await rig.net.host("w0").status()];
  await reader.end();
  reader.spawn(["env", "SMALTI_HTTP_SENDFILE=true", "SMALTI_RETAIN_HEIGHTS=1"]);
  const url = `${reader.http}/@${height}/${tree}/`;
  const isServed = async (): Promise<boolean> => {
    await sleep(100);
    return (await fetch(url, { method: "HEAD" }).catch(() => undefined))?.ok === true;
  };
  await measure(rig, task, async () => void (await until(isServed, 4 * 3_600_000, task)), rsyncS);
}

const scenarios: Readonly<Record<string, Scenario>> = {
  get: copying("get", tree),
  export: copying("export"),
  fsck: (rig) => onReader(rig, "fsck"),
  restart: (rig) => startReader(rig, "restart"),
  slow: measureSlowDownloads,
  async gc(rig) {
    const removed = await rig.net.must("rm", `${tree}/pool/main/0`, "-o", "json");
    await rig.net.agree(JSON.parse(removed).height);
    await onReader(rig, "gc");
  },
};

async function measureRsync(rig: Rig): Promise<number> {
  const daemon = new RsyncMirrors(rig.net.directory, 1);
  await daemon.start();
  const copy = async (): Promise<undefined> => void (await daemon.copy(rig.root));
  const seconds = await measure(rig, "rsync, without its CPU time", copy).finally(() =>
    daemon.stop(),
  );
  remove(rig, "mirror0");
  return seconds;
}

/** A new reader must do the second of these tasks, and a publish both in turn. */
async function measureFloor(rig: Rig, rsyncS: number): Promise<void> {
  const program = fileURLToPath(new URL("./bare-copy.js", import.meta.url));
  const [bytes, from, to] = [
    `${rig.gigabytes * 1e9}`,
    join(rig.root, tree),
    join(rig.net.directory, "copy"),
  ];
  const run = (role: string, ...args: readonly string[]) =>
    runMetered(role, [process.execPath, program, role, bytes, ...args]);
  const hash = async (): Promise<undefined> =>
    void (await Promise.all([run("hash", from, "0"), run("hash", from, "1")]));
  await measure(rig, "bare Node hashes, without its CPU time", hash, rsyncS);
  const sender = await startFloor("send", program, "send", bytes, from);
  mkdirSync(to);
  await measure(
    rig,
    "bare Node copies",
    () => run("receive", to, new URL(sender.url).port),
    rsyncS,
  );
  await sender.stop?.();
  remove(rig, "copy");
}

/** Returns the function that frees the memory. */
async function occupyMemory(bytes: number): Promise<() => Promise<void>> {
  const code = `const held = Array.from({ length: ${bytes / 1e8} }, () => Buffer.alloc(1e8, 1));
    console.log(); setInterval(() => held, 1e6);`;
  const child = spawn(process.execPath, ["-e", code], { stdio: ["ignore", "pipe", "inherit"] });
  await once(child.stdout, "data");
  endsWithUs(child);
  return () => endChild(child, "SIGKILL");
}

/** Copies and serves an archive with the sizes of real packages, beside rsync and nginx. */
export async function benchBytes(options: BytesOptions): Promise<readonly BytesRow[]> {
  const all = ["floor", "serve", ...Object.keys(scenarios)];
  const { gigabytes, memoryGB, isSmall, names = all } = options;
  if (!names.every((name) => all.includes(name)))
    throw new Error(`the scenarios are ${all.join(", ")}`);
  if (!(gigabytes > 0 && (memoryGB ?? 2) >= 2))
    throw new Error("--gigabytes must be positive, and --memory at least 2");
  needTools("rsync");
  const rows: BytesRow[] = [];
  const report = (row: BytesRow): void => {
    rows.push(row);
    printStderr(JSON.stringify(row, rounded));
  };
  const free = await occupyMemory(memoryGB === undefined ? 0 : totalmem() - memoryGB * 1e9);
  const net = await startNet({ writers: 1, readers: 1, logLevel: "warn" });
  const source = `bytes-${gigabytes}`;
  const root = resolve(options.directory ?? net.directory, source);
  const rig = { net, root, packages: packagesOf(gigabytes * 1e9), gigabytes, isSmall, report };
  try {
    await net.host("r0").end();
    generate(join(root, tree), rig.packages);
    execFileSync("sync", ["-f", root]);
    const rsyncS = await measureRsync(rig);
    if (names.includes("floor")) await measureFloor(rig, rsyncS);
    await measure(rig, "publish", () => smalti(rig, "publish", join(root, tree), tree), rsyncS);
    await startReader(rig, "a new reader", rsyncS);
    if (names.includes("serve")) await measureServing(rig);
    remove(rig, source);
    for (const [name, scenario] of Object.entries(scenarios))
      if (names.includes(name)) await scenario(rig, rsyncS);
    return rows;
  } finally {
    await Promise.all([net.stop(), free()]);
  }
}
