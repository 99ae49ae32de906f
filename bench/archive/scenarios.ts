import { execFile, spawn } from "node:child_process";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { freePorts } from "../../src/app/host/setup/ports.ts";
import { endChild, endsWithUs } from "../../test/support/children.ts";
import { until } from "../../test/support/until.ts";
import { has } from "../rsync.ts";
import { measureColdFiles } from "./cold-files.ts";
import { type Cost, privateMiB } from "./meter.ts";
import { type Run, Site, tree } from "./site.ts";

const exec = promisify(execFile);

/** Includes the work that the hosts do after they serve the update. */
async function publishAndRest(site: Site): Promise<Cost> {
  const cost = await site.publish();
  await site.idle();
  return cost;
}

/** Publishes the whole pool, and reports what it then occupies on each host. Every other scenario needs this first. */
export async function publishFirst(site: Site, { isCompared }: { readonly isCompared: boolean }) {
  const task = "first publish";
  const baseline = isCompared ? await site.rsync(task) : undefined;
  const work = () => publishAndRest(site);
  const costs = await site.measure(task, work, { baseline });
  for (const { process: name, writtenMiB } of costs) {
    const { pid, host } = site.net.host(name);
    const perFile = (bytes: number): string => (bytes / site.run.pool.files).toFixed(0);
    const du = async (flag: string): Promise<number> =>
      Number.parseInt((await exec("du", ["-s", flag, join(host.home, "data")])).stdout, 10);
    const note = `per file ${perFile(writtenMiB * 2 ** 20)} bytes written, ${perFile(await du("-B1"))} on disk; ${await du("--inodes")} inodes`;
    site.run.report({ task: "idle after it", process: name, peakMiB: privateMiB(pid), note });
  }
}

async function walk(site: Site): Promise<void> {
  const task = "publish 10 changes by walking";
  await site.rsync();
  await site.change(10);
  await site.measure(task, () => site.publish(), { baseline: await site.rsync(task) });
}

async function list(site: Site): Promise<void> {
  const flags = await site.change(10);
  await site.measure("publish 10 changes from a list", () => site.publish(...flags));
}

/** Brings the copy up to date, and lets `get` record its files. */
async function adoptCopy(site: Site): Promise<void> {
  await site.rsync();
  await site.settle();
  await site.measure("get into a copy that rsync made", () => get(site));
}

const get = (site: Site, ...flags: readonly string[]) =>
  site.smalti("get", tree, site.copy, "--delete", ...flags);

async function updateCopy(site: Site): Promise<void> {
  await adoptCopy(site);
  const same = "get into an up-to-date copy";
  await site.measure(same, () => get(site), { baseline: await site.rsync(same, ["--dry-run"]) });
  const changed = "get 100 changes, trusting the copy";
  await site.publish(...(await site.change(100)));
  // A real run of rsync would leave nothing to do for `get`.
  const baseline = await site.rsync(changed, ["--dry-run"]);
  await site.measure(changed, () => get(site, "--trust-copy"), { baseline });
}

async function diff(site: Site): Promise<void> {
  const before = String(await site.caughtUp());
  await site.publish(...(await site.change(10)));
  await site.measure("diff of one update", () => site.smalti("diff", tree, before));
}

async function audit(site: Site): Promise<void> {
  await site.measure("audit of 100 files", () => site.smalti("audit", site.net.host("r0").http));
}

async function verify(site: Site): Promise<void> {
  await site.rsync();
  const baseline = await site.rsync("verify", ["--dry-run", "--checksum"]);
  await site.measure("verify", () => site.smalti("verify", site.run.pool.root, tree), { baseline });
}

async function newReader(site: Site): Promise<void> {
  const [task, reader] = ["a new reader", site.net.host("r1")];
  await site.removeCopy();
  const baseline = await site.rsync(task);
  reader.spawn();
  const work = () => site.caughtUp().then(() => undefined);
  try {
    await site.measure(task, work, { baseline, subject: "r1" });
  } finally {
    await reader.end();
    await rm(join(reader.host.home, "data"), { recursive: true, force: true });
  }
}

async function collect(site: Site): Promise<void> {
  const reader = site.net.host("r0");
  const checks = site.run.isSmall ? 1 : 10;
  await reader.end();
  await site.start(reader, ['SMALTI_RETAIN_HEIGHTS="100000"', "SMALTI_RETAIN_EVERY_S=1"]);
  try {
    await site.caughtUp();
    await site.idle();
    await site.measure("smalti gc", () => site.smalti("gc", "--home", reader.host.home));
    const task = `${checks} periodic collections with nothing to remove`;
    await site.measure(task, () => sleep(1000 * checks, undefined));
  } finally {
    await reader.end();
    await site.start(reader);
  }
}

async function restart(site: Site): Promise<void> {
  const [height, writer] = [await site.caughtUp(), site.net.host("w0")];
  await writer.end("SIGKILL");
  writer.spawn();
  const isBack = () => site.until(writer, (status) => status.height >= height);
  await site.measure("restart after kill -9", () => isBack().then(() => undefined));
  await site.measure("until idle after it", () => site.idle().then(() => undefined));
}

async function fsck(site: Site): Promise<void> {
  const reader = site.net.host("r0");
  const check = () => site.smalti("fsck", "--home", reader.host.home);
  await site.measure("fsck of r0, running", check);
  await reader.end();
  try {
    await site.measure("fsck of r0, stopped", check);
  } finally {
    await site.start(reader);
  }
}

async function importRsync(site: Site): Promise<void> {
  const { pool, directory, hasRsync } = site.run;
  if (!hasRsync) return;
  const [port = 0] = await freePorts(1);
  const [config, cache] = [join(directory, "rsyncd.conf"), join(directory, "import")];
  const owner = process.getuid?.() === 0 ? ["uid = 0", "gid = 0"] : [];
  const lines = [
    "use chroot = no",
    "munge symlinks = no",
    ...owner,
    "[pool]",
    `path = ${pool.root}`,
  ];
  await writeFile(config, `${lines.join("\n")}\n`);
  const flags = ["--daemon", "--no-detach", "--address=127.0.0.1", `--port=${port}`];
  const daemon = endsWithUs(spawn("rsync", [...flags, `--config=${config}`], { stdio: "ignore" }));
  const url = `rsync://127.0.0.1:${port}/`;
  const work = async (): Promise<Cost> => {
    const cost = await site.smalti("import", "rsync", `${url}pool/`, tree, "--cache", cache);
    await site.caughtUp();
    return cost;
  };
  try {
    await until(() => has("rsync", url), 20_000, "the rsync daemon responds");
    await site.measure("first import rsync of the same tree", work);
    await site.rsync();
    await site.change(Math.ceil(pool.files / 1000));
    const task = "import rsync, 0.1 % changed";
    await site.measure(task, work, { baseline: await site.rsync(task) });
  } finally {
    await endChild(daemon, "SIGTERM");
    await rm(cache, { recursive: true, force: true });
  }
}

/** Many small updates, for the disk space that each one takes. */
async function updates(site: Site): Promise<void> {
  const count = site.run.isSmall ? 1 : 30;
  const { host } = site.net.host("r0");
  const diskBytes = async (): Promise<number> =>
    Number.parseInt((await exec("du", ["-sB1", join(host.home, "data")])).stdout, 10);
  const [before, file] = [await diskBytes(), join(site.run.directory, "changed")];
  const task = `${count} updates of 100 files`;
  await site.measure(task, async () => {
    for (let i = 0; i < count; i++) {
      await writeFile(file, `${site.run.pool.change(100).join("\n")}\n`);
      await site.publish("--files-from", file);
    }
    return site.idle().then(() => undefined);
  });
  const note = `${(((await diskBytes()) - before) / count).toFixed(0)} bytes of disk for each`;
  site.run.report({ task, process: "r0", note });
}

/** The scenarios for a site with one writer and one reader, in the order in which they run. */
export const scenarios: Readonly<Record<string, (site: Site) => Promise<void>>> = {
  walk,
  list,
  get: updateCopy,
  diff,
  audit,
  verify,
  cold: measureColdFiles,
  "new-reader": newReader,
  gc: collect,
  restart,
  fsck,
  import: importRsync,
  updates,
};

async function hasSnapshot(http: string): Promise<boolean> {
  const response = await fetch(`${http}/.smalti/state`).catch(() => undefined);
  await response?.body?.cancel();
  return response?.ok === true;
}

/** Ends an epoch in a new network of four writers, and waits until they have agreed on its snapshot. */
export async function endEpoch(run: Run): Promise<void> {
  const site = await Site.open(run, { writers: 4, readers: 0 });
  try {
    await site.measure("first publish, four writers", () => publishAndRest(site));
    await site.measure("end of an epoch", async () => {
      const cost = await site.smalti("epoch", "end");
      for (const host of site.running) await site.until(host, ({ epoch }) => epoch === 1);
      for (const host of site.running)
        await until(() => hasSnapshot(host.http), 3_600_000, "the snapshot is certified");
      await site.idle();
      return cost;
    });
  } finally {
    await site.net.stop();
  }
}
