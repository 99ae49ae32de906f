// Tier: ci
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { appendFile, cp, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { CollectionReport } from "../../../src/app/shared/api/index.ts";
import { type HostProcess, type Net, smalti, until } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import { freshReader } from "../../support/hosts/split.ts";
import { publisherOf } from "../../support/mirror/publisher.ts";
import { isLong } from "../../support/scope.ts";
import { largeNames, largePath } from "../../support/storage/large-files.ts";
import { changeTo, digestOfText } from "../../support/storage/retaining-host.ts";

/** How often old content is published again while hosts collect garbage. */
const again = isLong ? 12 : 4;
/** Last height of the tests. */
const last = again + 9;

/** Each height has a small and a large file of its own, and a file that all heights share. */
describe("garbage collection in running hosts", () => {
  let net: Net;
  let work: string;
  let reader: HostProcess;
  let fresh: HostProcess | undefined;
  const larges = Array.from({ length: 6 }, () => randomBytes(700_000));

  const publish = async (version: number): Promise<void> => {
    await writeFile(join(work, "version.txt"), `version ${version}\n`);
    await writeFile(join(work, "large.bin"), larges[version - 1] ?? "");
    await writeFile(join(work, "same.txt"), "always the same");
    await net.must("publish", work, "demo");
  };
  const at = (height: number | string, path: string, host = reader): Promise<Response> =>
    fetch(`${host.http}/@${height}/demo/${path}`);
  const gc = async (host: HostProcess, ...args: string[]): Promise<CollectionReport> => {
    const ran = await smalti(["gc", "--home", host.host.home, "-o", "json", ...args]);
    assert.equal(ran.code, 0, ran.stderr);
    return JSON.parse(ran.stdout) as CollectionReport;
  };

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-gc-"));
    net = await startTuned({ writers: 4, readers: 2 }, ({ host }) =>
      host.name === "r1" ? "" : '\n[retain]\nheights = "2"\nevery_s = 100000\n',
    );
    reader = net.host("r0");
    for (const version of [1, 2, 3, 4]) {
      await publish(version);
      // Height 2 gets a name. That takes height 3, so that versions 3 and 4 have the heights 4 and 5.
      if (version === 2) await net.must("snapshot", "create", "second");
    }
    await net.agree(5);
  });
  after(async () => {
    await fresh?.end("SIGKILL");
    await net.stop();
    await rm(work, { recursive: true, force: true });
  });

  test("a host refuses a command for another home that names its admin port", async () => {
    const home = await mkdtemp(join(tmpdir(), "smalti-other-"));
    await cp(join(net.host("r1").host.home, "config"), join(home, "config"), { recursive: true });
    await cp(join(reader.host.home, "config", "config.toml"), join(home, "config", "config.toml"));
    const ran = await smalti(["gc", "--home", home]).finally(() => rm(home, { recursive: true }));
    assert.match(ran.stderr, /another host, r0, listens.*OTHER_HOST/);
  });

  test("a dry run reports what it would remove, and removes nothing", async () => {
    const report = await gc(reader, "--dry-run");
    assert.deepEqual(report.heights, { newest: 5, from: 4, more: [2] });
    assert.equal(report.removed, 2, JSON.stringify(report));
    assert.ok(report.removedBytes > 700_000);
    for (const height of [1, 2, 3, 4, 5]) assert.equal((await at(height, "large.bin")).status, 200);
  });

  test("a collection removes old content, but not that of recent and named heights", async () => {
    const report = await gc(reader);
    assert.equal(report.removed, 2);
    const files = await largeNames(join(reader.host.home, "data"));
    assert.equal(files.filter((name) => !name.endsWith(".chunks")).length, 3);
    for (const [height, version] of [
      [2, 2],
      [4, 3],
      [5, 4],
      ["second", 2],
    ] as const) {
      assert.equal(
        await (await at(height, "version.txt")).text(),
        `version ${version}\n`,
        `height ${height}`,
      );
      const large = Buffer.from(await (await at(height, "large.bin")).arrayBuffer());
      assert.ok(large.equals(larges[version - 1] ?? Buffer.alloc(0)), `height ${height}`);
    }
    for (const path of ["version.txt", "large.bin"]) {
      const gone = await at(1, path);
      assert.equal(gone.status, 410, path);
      assert.equal(((await gone.json()) as { code: string }).code, "NOT_KEPT");
    }
    // The directories of a dropped height are gone too. A client does not take that for a lie.
    for (const path of ["/@1/demo/same.txt", "/@1/demo/", "/.smalti/proof/1/demo/same.txt"])
      assert.equal((await fetch(reader.http + path)).status, 410, path);
    const listed = await net.run("ls", "demo", "--height", "1", "--from", reader.http);
    assert.match(listed.stderr, /no longer keep this height/);
    assert.doesNotMatch(listed.stderr, /rejected|VERIFICATION_FAILED/);
    assert.match(await net.must("ls", "demo", "--height", "2", "--from", reader.http), /version/);
    assert.equal((await at(1, "version.txt", net.host("r1"))).status, 200);
    const cat = [
      "cat",
      "demo/version.txt",
      "--height",
      "1",
      "--from",
      reader.http,
      net.host("r1").http,
    ];
    assert.equal(await net.must(...cat), "version 1\n");
    const again = await gc(reader);
    assert.deepEqual([again.removed, again.missing], [0, 0]);
  });

  test("removed content can be published again", async () => {
    for (const host of net.writers) assert.equal((await gc(host)).removed, 2, host.host.name);
    await writeFile(join(work, "version.txt"), "version 1\n");
    await writeFile(join(work, "large.bin"), larges[0] ?? "");
    await net.must("publish", work, "demo");
    await net.agree(6);
    const large = Buffer.from(await (await at(6, "large.bin")).arrayBuffer());
    assert.ok(large.equals(larges[0] ?? Buffer.alloc(0)));
  });

  test("continuous collections lose no content that is being published", async () => {
    const height = (await reader.status()).height;
    let isDone = false;
    let runs = 0;
    const collecting = (async () => {
      while (!isDone) {
        await Promise.all(
          [...net.writers, reader].map(({ host }) =>
            fetch(`${host.admin}/gc`, { method: "POST" }).then((answer) => answer.json()),
          ),
        );
        runs++;
        await sleep(50);
      }
    })();
    // Each publish brings back old content, right after its removal or just before.
    for (let i = 0; i < again; i++) await publish(1 + ((i + 1) % 4));
    isDone = true;
    await collecting;
    assert.ok(runs > again, `${runs} collections`);
    await net.agree(height + again);
    for (const host of net.hosts.values()) {
      const large = Buffer.from(await (await at(height + again, "large.bin", host)).arrayBuffer());
      assert.ok(large.equals(larges[0] ?? Buffer.alloc(0)), host.host.name);
      assert.equal(await (await at(height + again, "version.txt", host)).text(), "version 1\n");
    }
    // All writers have the same blobs left: those of kept heights, and all change lists.
    const left = await Promise.all(
      net.writers.map(async (host) => {
        const { blobs, removed } = await gc(host);
        return blobs - removed;
      }),
    );
    assert.equal(new Set(left).size, 1, left.join(" "));
    assert.ok((left[0] ?? 0) > height + again, left.join(" "));
    const dropped = 'smalti_dropped_total{code="BLOB_LOST"}';
    for (const host of net.hosts.values()) assert.equal(await host.metric(dropped), 0);
  });

  test("a host fetches removed content again once its height gets a name", async () => {
    await gc(reader);
    await publish(5);
    await publish(6);
    await net.agree(last - 1);
    await gc(reader);
    assert.equal((await at(5, "large.bin")).status, 410);
    const hosts = [...net.writers, net.host("r1")].map(({ http }) => http);
    await net.must("snapshot", "create", "fourth", "--height", "5", "--from", ...hosts);
    await net.agree(last);
    // Only r1, which keeps everything, has the content.
    await reader.end();
    await appendFile(
      join(reader.host.home, "config", "config.toml"),
      `\n[sync]\nfrom = ["${net.host("r1").http}", "${net.host("w0").http}"]\n`,
    );
    await reader.start();
    await net.agree(last);
    const report = await gc(reader);
    assert.ok(report.fetched >= 1 && report.fetched === report.missing, JSON.stringify(report));
    assert.equal(await (await at("fourth", "version.txt")).text(), "version 4\n");
  });

  test("a new reader reaches the newest height although its sources lack old content", async () => {
    fresh = await freshReader(net, "late", net.host("w1"));
    const sources = net.writers.map(({ http }) => `"${http}"`).join(", ");
    await appendFile(
      join(fresh.host.home, "config", "config.toml"),
      `\n[sync]\nfrom = [${sources}]\n`,
    );
    for (const host of net.writers) await gc(host);
    await fresh.start();
    const it = fresh;
    await until(
      async () => (await it.status()).height === last,
      60_000,
      "the new reader is at the last height",
    );
    const large = Buffer.from(await (await at(last, "large.bin", it)).arrayBuffer());
    assert.equal(
      larges.findIndex((one) => one.equals(large)),
      5,
      String(large.length),
    );
  });

  test("a collection after a restart keeps the content of an unfinished upload", async () => {
    const [writer, text] = [net.host("w3"), "not published yet"];
    const changes = [changeTo("unfinished", text)];
    const { update, bytes } = (await publisherOf(net)).sign({
      tree: "demo",
      baseHeight: 0,
      changes,
    });
    const send = async (method: string, path: string, body: Uint8Array): Promise<void> => {
      const type = method === "PUT" ? "application/vnd.smalti.stream" : "application/octet-stream";
      const request = { method, body, headers: { "content-type": type } };
      const answer = await fetch(`${writer.http}/.smalti/v1/updates${path}`, request);
      assert.equal(answer.status, 200, await answer.text());
    };
    await send("POST", "", update.wire);
    await send("PUT", `/${update.id}/changes`, bytes);
    await send("PUT", `/${update.id}/blobs/${digestOfText(text)}?offset=0`, Buffer.from(text));
    await writer.end();
    await writer.start();
    await net.agree(last);
    assert.equal((await gc(writer)).removed, 0);
  });

  test("fsck ignores removed content, and reports missing content of kept heights", async () => {
    await reader.end();
    const fsck = (): ReturnType<typeof smalti> =>
      smalti(["fsck", "--home", reader.host.home, "-o", "json"]);
    const whole = await fsck();
    assert.equal(whole.code, 0, whole.stdout + whole.stderr);
    const data = join(reader.host.home, "data");
    const [name = ""] = (await largeNames(data)).filter((one) => !one.endsWith(".chunks"));
    assert.ok((await stat(largePath(data, name))).size > 0);
    await rm(largePath(data, name));
    assert.notEqual((await fsck()).code, 0);
  });
});
