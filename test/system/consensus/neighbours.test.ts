// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

interface Report {
  readonly url: string | null;
  readonly follows: readonly string[];
  readonly followers: number;
  readonly places: number;
  readonly neighbours: readonly { readonly url: string; readonly isMet: boolean }[];
}

async function reportOf(host: HostProcess): Promise<Report> {
  return (await (await fetch(`${host.http}/.smalti/neighbours.json`)).json()) as Report;
}

describe("more readers than the writers have places for followers", () => {
  let net: Net;

  before(async () => {
    process.env["SMALTI_MIRROR_PLACES"] = "1";
    // A rate limit keeps hosts out of relay chains, so that all content goes through the swarm.
    process.env["SMALTI_REPLICATION_BWLIMIT_IN"] = "10G";
    net = await startNet({ writers: 4, readers: 6 });
    delete process.env["SMALTI_MIRROR_PLACES"];
    delete process.env["SMALTI_REPLICATION_BWLIMIT_IN"];
  });
  after(() => net.stop());

  test("readers discover one another, and some follow other readers", async () => {
    await publishText(net, { tree: "many", name: "one.txt", text: "one\n" });
    await net.agree(1);
    await until(
      async () => {
        const reports = await Promise.all(net.readers.map(reportOf));
        return reports.every(({ neighbours }) => neighbours.some(({ isMet }) => isMet));
      },
      30_000,
      "every reader has met another one",
    );
    for (const writer of net.writers) assert.ok((await reportOf(writer)).followers <= 1);
    const writers = new Set(net.writers.map(({ http }) => http));
    const isPassedOn = async (): Promise<boolean> => {
      const reports = await Promise.all(net.readers.map(reportOf));
      return reports.some(({ follows }) => follows.some((url) => !writers.has(url)));
    };
    await until(isPassedOn, 30_000, "some follow a reader");
    const isDrawn = (drawn: string, { http }: HostProcess): boolean =>
      new RegExp(`^[ ?]*${http}  \\d/1 follower slots`, "m").test(drawn);
    const draw = (): Promise<string> =>
      net.must("status", "--overlay", "--from", net.host("w0").http);
    const first = await draw();
    for (const writer of net.writers)
      assert.ok(isDrawn(first, writer), "the overlay shows every writer at once");
    await until(
      async () => {
        const drawn = await draw();
        return net.readers.every((reader) => isDrawn(drawn, reader));
      },
      30_000,
      "the overlay shows every reader",
    );
  });

  test("readers fetch a large file from several peers, and little of it from writers", async () => {
    const large = randomBytes(12_000_000);
    const directory = join(net.directory, "large");
    await mkdir(directory);
    await writeFile(join(directory, "image"), large);
    await net.must("publish", directory, "large");
    await net.agree(2);
    const from = new Map<string, number>();
    for (const { host, http } of net.readers) {
      assert.ok(
        Buffer.from(await (await fetch(`${http}/large/image`)).arrayBuffer()).equals(large),
      );
      const text = await (await fetch(`${host.admin}/metrics`)).text();
      const peers = [...text.matchAll(/sync_bytes_total\{peer="([^"]+)"\} (\S+)/g)];
      assert.ok(peers.filter(([, , bytes]) => Number(bytes) > 1_000_000).length > 1, text);
      for (const [, url = "", bytes] of peers) from.set(url, (from.get(url) ?? 0) + Number(bytes));
    }
    for (const { http } of net.writers)
      assert.ok((from.get(http) ?? 0) < 3 * large.length, `${http} gave ${from.get(http)}`);
  });

  test("updates reach all readers although readers with followers die", async () => {
    const followed = (await Promise.all(net.readers.map(reportOf))).flatMap((one) => one.follows);
    const victims = net.readers.filter(({ http }) => followed.includes(http)).slice(0, 3);
    for (const victim of victims) await victim.end("SIGKILL");
    await publishText(net, { tree: "many", name: "two.txt", text: "two\n" });
    // A reader may wait for a whole long poll (20 s) at one that has just lost its own source.
    await net.agree(3, 60_000);
    for (const victim of victims) await victim.start();
    await net.agree(3, 60_000);
  });
});

describe("a reader that mirrors only some of the trees", () => {
  let net: Net;

  before(async () => {
    net = await startNet({ writers: 1, readers: 1 });
    const reader = net.host("r0");
    await reader.end();
    process.env["SMALTI_MIRROR_TREES"] = '["left", "right/kept"]';
    await reader.start();
  });
  after(async () => {
    delete process.env["SMALTI_MIRROR_TREES"];
    await net.stop();
  });

  test("it serves its trees, lists all, and redirects requests for other files", async () => {
    const reader = net.host("r0");
    const directory = join(net.directory, "right");
    await mkdir(join(directory, "kept"), { recursive: true });
    for (const name of ["kept/one", "two"]) await writeFile(join(directory, name), `${name}\n`);
    await publishText(net, { tree: "left", name: "a", text: "left\n" });
    await net.must("publish", directory, "right");
    await publishText(net, { tree: "other", name: "b", text: "other\n" });
    await net.agree(3);
    const get = (path: string): Promise<Response> =>
      fetch(`${reader.http}/${path}`, { redirect: "manual" });
    for (const [path, text] of [
      ["left/a", "left\n"],
      ["right/kept/one", "kept/one\n"],
    ] as const)
      assert.equal(await (await get(path)).text(), text);
    for (const path of ["right/two", "other/b"]) {
      const away = await get(path);
      assert.equal(away.status, 302, path);
      assert.equal(away.headers.get("location"), `${net.host("w0").http}/${path}`);
    }
    assert.equal(await (await fetch(`${reader.http}/other/b`)).text(), "other\n");
    assert.equal((await get("other/none")).status, 404, "a missing file of another tree is a 404");
    assert.match(await (await get("other/")).text(), /href="b"/);
    const fetched = await reader.metric(`smalti_sync_bytes_total{peer="${net.host("w0").http}"}`);
    assert.ok(fetched > 0, "it fetched the content of its trees");
  });

  test("fsck does not miss the other trees, and a restart changes nothing", async () => {
    const reader = net.host("r0");
    await reader.end();
    const { stdout, code } = await net.run("fsck", "--home", reader.host.home, "-o", "json");
    assert.equal(code, 0, stdout);
    const { files, problems } = JSON.parse(stdout) as { files: number; problems: unknown[] };
    assert.deepEqual([files, problems], [2, []]);
    await reader.start();
    await net.agree(3);
    assert.equal((await fetch(`${reader.http}/left/a`)).status, 200);
  });
});
