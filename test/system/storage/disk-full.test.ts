// Tier: ci, exclusive
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { appendMessages } from "../../../src/app/client/broadcast/index.ts";
import { homeOf } from "../../../src/app/host/config/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { DiskReserve, openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { noEvidence, signedBlocks } from "../../support/consensus/signed-blocks.ts";
import { appendVia, checkHistory, Load } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { seedOf } from "../../support/seed.ts";
import { inPieces } from "../../support/storage/blob-rules.ts";
import { PlainBucket } from "../../support/storage/plain-bucket.ts";

describe("a full disk", () => {
  let net: Net;
  let host: HostProcess;
  let data: string;
  const load = (): Load => new Load(net, { seed: seedOf("disk"), name: `d${Date.now()}-` });

  before(async () => {
    net = await startNet({ writers: 4, readers: 0 });
    host = net.host("w3");
    data = join(host.host.home, "data");
    await host.end();
    await cp(data, `${data}.kept`, { recursive: true });
    await mount("4m");
    await cp(`${data}.kept`, data, { recursive: true });
    await host.start();
  });
  after(async () => {
    await Promise.all([...net.hosts.values()].map((one) => one.end("SIGKILL")));
    execFileSync("umount", ["-l", data]);
    await net.stop();
  });

  async function mount(size: string): Promise<void> {
    await rm(data, { recursive: true });
    await mkdir(data, { mode: 0o700 });
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${size}`, "none", data]);
  }

  const remount = (size: string): unknown =>
    execFileSync("mount", ["-o", `remount,size=${size}`, data]);

  test("when the log fills the disk, the writer says so and still responds; others continue", async () => {
    const big = Array.from({ length: 3 }, () => Buffer.alloc(60_000, 1));
    const [w0] = net.writers;
    const isWaiting = async (): Promise<boolean> =>
      (await host.tryStatus())?.note?.includes("serves what it has") === true;
    for (let i = 0; i < 60 && !(await isWaiting()); i++) await appendMessages(w0?.http ?? "", big);
    await until(isWaiting, 10_000, "the writer on the full disk waits for space");
    assert.doesNotMatch(host.log, /Unhandled|uncaught|^\s+at .*\.js:\d+/m);
    await appendVia(net.host("w0"), "the others go on");
    assert.equal(await host.end(), 0, host.log);
  });

  test("a writer started on a full disk runs, or exits with code 8", async () => {
    host.log = "";
    host.spawn();
    await Promise.race([host.exited(), sleep(8000)]);
    const ran = host.isRunning ? "runs" : await host.exited();
    await host.end("SIGKILL");
    assert.ok(ran === "runs" || ran === 8, `exit ${ran}: ${host.log.slice(-1500)}`);
  });

  test("once the disk has space, the writer signs again, but no round twice", async (t) => {
    remount("64m");
    await host.start();
    const one = load();
    one.start({ clients: 3 });
    t.after(() => one.stop());
    await until(
      async () => (await host.tryStatus())?.isSigning === true,
      20_000,
      "the writer signs again",
    );
    await sleep(1000);
    await one.stop();
    await checkHistory(net, [one]);
    await noEvidence(net);
    assert.deepEqual((await signedBlocks(net)).twins, []);
  });

  test("after it signed again, a later restart needs only a quorum", async () => {
    const [, , absent] = net.writers;
    await host.end();
    await absent?.end();
    await host.start();
    await sleep(2000);
    const { isSigning, note } = await host.status();
    await absent?.start();
    assert.equal(isSigning, true, note);
  });

  test("a writer without room for an update says so, keeps serving, and catches up by itself", async () => {
    const used = Number(execFileSync("du", ["-sm", data]).toString().split("\t")[0]);
    remount(`${used + 6}m`);
    const content = Buffer.alloc(8_000_000, "content");
    await publishText(net, { tree: "t", name: "big", text: content, from: net.host("w0") });
    const isFull = async (): Promise<boolean> => (await host.status()).isDiskFull === true;
    await until(isFull, 15_000, "the writer reports its full disk");
    assert.match((await host.status()).note ?? "", /needs 7\.6 MiB/);
    assert.match(await net.must("check"), /warning: w3: the disk is full/);
    remount("64m");
    const isServed = async (): Promise<boolean> =>
      (await fetch(`${host.http}/t/big`, { method: "HEAD" })).ok;
    await until(isServed, 60_000, "the writer has the file");
  });
});

describe("a small disk", () => {
  async function smallDisk(t: TestContext) {
    const directory = await mkdtemp(join(tmpdir(), "smalti-disk-"));
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=16m", "none", directory]);
    t.after(async () => {
      execFileSync("umount", ["-l", directory]);
      await rm(directory, { recursive: true });
    });
    const other = join(directory, "other");
    const fill = () =>
      assert.rejects(writeFile(other, Buffer.alloc(17 << 20), { flag: "a" }), { code: "ENOSPC" });
    return { directory, fill, makeRoom: () => rm(other) };
  }

  test("the log and a collection each get a ballast file's space", async (t) => {
    const { directory, fill } = await smallDisk(t);
    const reserve = new DiskReserve(directory, assert.ifError);
    await reserve.start();
    t.after(() => reserve.stop());
    const write = (name: string) => writeFile(join(directory, name), Buffer.alloc(400_000));
    await fill();
    await reserve.retryWhileFull(() => write("log"));
    await fill();
    await reserve.prepareCollection();
    await write("removals");
    assert.deepEqual((await readdir(directory)).sort(), ["log", "other", "removals"]);
  });

  test("a snapshot may use most of the reserve, and old batches none of it", async (t) => {
    const reserve = new DiskReserve((await smallDisk(t)).directory, assert.ifError);
    const rooms = [false, true].map((hasPriority) => reserve.roomBytes({ hasPriority }));
    assert.deepEqual(rooms, [14 << 20, 31 << 19]);
  });

  test("a host keeps running while its log cannot be written, and logs again once it can", async (t) => {
    const net = await startNet({ writers: 1, readers: 0 });
    t.after(() => net.stop());
    const { directory, fill, makeRoom } = await smallDisk(t);
    const [host, log] = [net.host("w0"), join(directory, "log")];
    await host.end();
    await fill();
    await host.start(["sh", "-c", 'exec "$@" 2>>"$0"', log]);
    await publishText(net, { tree: "t", name: "a", text: "a" });
    assert.equal(await readFile(log, "utf8"), "");
    await makeRoom();
    await publishText(net, { tree: "t", name: "b", text: "b" });
    assert.equal(await host.end(), 0);
    assert.match(await readFile(log, "utf8"), /"height":2,"msg":"update finished"/);
  });

  test("a writer needs no space to enter its epoch again", async (t) => {
    const { directory, fill } = await smallDisk(t);
    const net = await startNet({ writers: 1, readers: 0 });
    t.after(() => net.stop());
    const host = net.host("w0");
    await net.must("epoch", "end");
    await publishText(net, { tree: "t", name: "a", text: "a" });
    await host.end();
    const keys = homeOf(host.host.home).keysDirectory;
    execFileSync("mv", [keys, directory]);
    await symlink(join(directory, "keys"), keys);
    await fill();
    await host.start();
    assert.equal(await publishText(net, { tree: "t", name: "b", text: "b" }), 2);
    assert.equal((await host.status()).epoch, 1);
  });

  test("content from a bucket never fills it", async (t) => {
    const { directory } = await smallDisk(t);
    const state = await openStateStore(join(directory, "state"));
    const store = await openBlobStore(join(directory, "blobs"), state, {
      bucket: new PlainBucket(),
    });
    const cold = store.cold ?? assert.fail();
    const files = Array.from({ length: 5 }, () => randomBytes(6_000_000));
    for (const bytes of files) {
      await store.putLarge(
        { digest: sha256(bytes), size: bytes.length, offset: 0 },
        inPieces(bytes),
      );
      await until(async () => cold.report().isSettled === true, 20_000, "the file is moved");
    }
    for (const bytes of files) assert.ok(bytes.equals(await store.read(sha256(bytes))));
    const next = randomBytes(9_000_000);
    await store.putLarge({ digest: sha256(next), size: next.length, offset: 0 }, inPieces(next));
    await assert.rejects(cold.checkRoom(), /needs .* MiB, and the disk has room for/);
    await store.close();
    await state.close();
  });

  test("the state store keeps its entries readable, and commits them once there is space", async (t) => {
    const { directory, fill, makeRoom } = await smallDisk(t);
    const state = await openStateStore(directory);
    await fill();
    const value = Buffer.alloc(100_000, 7);
    state.write([["key", value]]);
    await assert.rejects(state.flushed(), { code: "DISK_FULL" });
    assert.deepEqual(state.get("key"), value);
    await makeRoom();
    await state.close();
    const reopened = await openStateStore(directory);
    assert.deepEqual(Buffer.from(reopened.get("key") ?? []), value);
    await reopened.close();
  });
});
