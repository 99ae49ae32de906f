// Tier: long
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import {
  type PlannedChange,
  publishStream,
  type StreamOptions,
} from "../../../src/app/client/publish/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { type Net, smalti } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import { type Publisher, publisherOf } from "../../support/mirror/publisher.ts";

describe("updates in parts", () => {
  let net: Net;
  let publisher: Publisher;
  before(async () => {
    net = await startTuned(
      { writers: 4, readers: 1 },
      () => '\n[retain]\nheights = "1"\nevery_s = 100000\n',
    );
    publisher = await publisherOf(net);
  });
  after(() => net.stop());

  const at = (path: string): string => join(net.directory, path);
  function write(directory: string, paths: readonly string[], text: string): void {
    for (const path of paths) {
      mkdirSync(dirname(at(`${directory}/${path}`)), { recursive: true });
      writeFileSync(at(`${directory}/${path}`), `${directory}/${path} ${text}\n`);
    }
  }
  const fetchAt = (host: string, path: string, headers = {}): Promise<Response> =>
    fetch(`${net.host(host).http}/${path}`, { headers });
  const collect = (host: string) => smalti(["gc", "--home", net.host(host).host.home]);

  /** Publishes a directory with one file in each part. `between` runs before each file but the first two. */
  async function inParts(
    tree: string,
    between = () => Promise.resolve(),
    more: Partial<StreamOptions> = {},
  ) {
    const scanned = await scanDirectory(at(tree));
    async function* changes(): AsyncGenerator<PlannedChange> {
      for (const [i, [path, local]] of [...scanned].sort().entries()) {
        if (i > 1) await between();
        yield { path, leaf: local.leaf, expect: "anything", local };
      }
    }
    const { trust, key } = publisher;
    const writers = net.writers.map(({ http }) => http);
    const options = { trust, writers, signer: key.signer, tree, baseHeight: 0, partBytes: 1 };
    return (await publishStream({ ...options, changes: changes(), ...more })).verified.height;
  }

  test("survive collections, other updates and a restart, and reach a reader that was away", async () => {
    write("kept", ["a", "b", "c", "d"], "1");
    await net.must("publish", at("kept"), "kept");
    const modified = (await fetchAt("w0", "kept/a")).headers.get("last-modified") ?? "";
    await net.host("r0").end();
    write("kept", ["a", "b", "c", "d"], "2");
    let pauses = 0;
    const height = await inParts("kept", async () => {
      write("other", [`other-${pauses++}`], "1");
      await net.must("publish", at("other"), "kept");
      assert.equal(await net.must("cat", "kept/a"), "kept/a 1\n");
      for (const { code, stderr } of await Promise.all(["w0", "w1", "w2", "w3"].map(collect)))
        assert.equal(code, 0, stderr);
      if (pauses === 1)
        await net
          .host("w0")
          .end()
          .then(() => net.host("w0").start());
    });
    await net.host("r0").start();
    await net.agree(height);
    for (const writer of net.writers) await writer.end();
    for (const path of ["a", "b", "c", "d"])
      assert.equal(await (await fetchAt("r0", `kept/${path}`)).text(), `kept/${path} 2\n`);
    assert.equal((await fetchAt("r0", "kept/other-0")).status, 200);
    assert.equal((await fetchAt("r0", "kept/a", { "if-modified-since": modified })).status, 200);
    await Promise.all(net.writers.map((writer) => writer.start()));
    assert.doesNotMatch(await net.must("ls"), /~/);
    assert.match(await net.must("find", at("kept/a")), new RegExp(`kept/a.*\\b${height}\\b`));
  });

  test("leave the files that the writers sign to the switch", async () => {
    const administrator = ["--sign-with", net.testnet.administratorKey];
    await net.must("key", "create", "archive", ...administrator);
    await net.must("key", "sign", "archive", "signed/Release", ...administrator);
    write("signed", ["Packages", "Release", "pool/a", "pool/b"], "1");
    const height = await inParts("signed");
    assert.match(await net.must("cat", "signed/InRelease"), /signed\/Release 1/);
    await net.agree(height);
    assert.equal((await fetchAt("r0", `@${height}/signed/InRelease`)).status, 200);
    assert.equal((await fetchAt("r0", `@${height}/signed/Packages`)).status, 200);
  });

  test("are refused before any upload if they must go as one list that is too long", async () => {
    const tree = "t".repeat(56);
    write(tree, ["a", "b"], "1");
    const { height } = await net.host("w0").status();
    await assert.rejects(inParts(tree, undefined, { count: limits.changesMax + 1 }), {
      code: "TOO_LARGE",
      message: /name of its tree is longer than 55/,
    });
    assert.equal(await inParts(tree), height + 1);
  });

  test("are refused without changes, or with a size of parts that no list can have", async () => {
    write("misused", ["a", "b"], "1");
    const mistakes = [0, Number.NaN, 2 ** 30].map((partBytes) => ({ partBytes }));
    for (const mistake of [...mistakes, { changes: [] }])
      await assert.rejects(inParts("misused", undefined, mistake), { code: "USAGE" });
  });

  test("are made by `publish` for a long list", async () => {
    write("long", ["replaced/a"], "1");
    await net.must("publish", at("long"), "long");
    rmSync(at("long/replaced"), { recursive: true });
    write("long", ["replaced"], "2");
    for (let i = 0; i < 600; i++) symlinkSync(`${i}`.padEnd(4000, "x"), at(`long/${i}`));
    const { height: before } = await net.host("w0").status();
    const report = JSON.parse(
      await net.must("publish", at("long"), "long", "--delete", "-o", "json"),
    );
    assert.deepEqual([report.added, report.deleted, report.height], [601, 1, before + 3]);
    await net.must("get", "long", at("long-copy"));
    assert.deepEqual(readdirSync(at("long-copy")).sort(), readdirSync(at("long")).sort());
    assert.match(await net.must("publish", at("long"), "long"), /up to date/);
    const { stderr } = await net.run("publish", at("long"), "long~s0000000");
    assert.match(stderr, /staging tree.*publish to long/);
  });

  test("say why a part fails or waits", async () => {
    write("waits", ["a", "b", "c"], "1");
    write("rival", ["a"], "2");
    const rival = async () => void (await publisher.publish(at("rival"), "waits"));
    await assert.rejects(inParts("waits", rival), /\n {2}a\n.*between two of its parts/s);
    const source = { kind: "dir", url: "/unknown", observers: 3 };
    await assert.rejects(inParts("waits", undefined, { source, witnessTimeoutMs: 200 }), {
      code: "NOT_WITNESSED",
      message: /only one part/,
    });
    assert.match(await net.must("why", "waits"), /of waits~s/);
  });

  test("go as one list if their parts could use up the hourly quota", async () => {
    const { publicKey } = publisher.key.signer;
    const administrator = ["--key", net.testnet.administratorKey];
    await net.must("publisher", "grant", publicKey, "*", "--per-hour", "999", ...administrator);
    write("few", ["a", "b"], "1");
    const onStaged = () => assert.fail("a part was staged");
    await inParts("few", undefined, { onStaged });
  });
});
