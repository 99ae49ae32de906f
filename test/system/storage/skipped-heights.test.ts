// Tier: long
import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";

for (const hasCollected of [false, true])
  test(`an added tree gets its named height, and no damage, ${hasCollected ? "after" : "before"} the first collection`, async (t) => {
    const net = await startTuned({ writers: 1, readers: 1 }, ({ host }) =>
      host.name === "r0" ? '\n[mirror]\ntrees = ["first"]\n[retain]\nheights = "1"\n' : "",
    );
    t.after(() => net.stop());
    const reader = net.host("r0");
    const statusAt = async (height: number): Promise<number> =>
      (await fetch(`${reader.http}/@${height}/added/file`, { method: "HEAD", redirect: "manual" }))
        .status;
    for (const letter of "abc") await publishFiles(net, "added", { file: letter.repeat(200_000) });
    await net.must("snapshot", "create", "named", "--height", "1");
    await net.agree(4);
    if (hasCollected) await net.must("gc", "--home", reader.host.home);

    await reader.end();
    const config = join(reader.host.home, "config", "config.toml");
    await writeFile(
      config,
      (await readFile(config, "utf8")).replace('"first"', '"first", "added"'),
    );
    await reader.start();
    await until(async () => (await statusAt(4)) === 200, 30_000, "the added tree is served");
    const isIntact = async () => (await net.run("fsck", "--home", reader.host.home)).code === 0;
    if (hasCollected) await until(isIntact, 30_000, "it has fetched the named height");
    else assert.ok(await isIntact());
    assert.deepEqual([await statusAt(1), await statusAt(2)], [hasCollected ? 200 : 410, 410]);

    await net.must("gc", "--home", reader.host.home);
    assert.deepEqual([await statusAt(1), await statusAt(2)], [200, 410]);
    await net.host("w0").end();
    await net.must("gc", "--home", reader.host.home);
  });
