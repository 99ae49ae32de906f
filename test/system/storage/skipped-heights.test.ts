import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";

test("the past of an added tree is no damage, and a collection fetches its named height", async (t) => {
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

  await reader.end();
  const config = join(reader.host.home, "config", "config.toml");
  await writeFile(config, (await readFile(config, "utf8")).replace('"first"', '"first", "added"'));
  await reader.start();
  await until(async () => (await statusAt(4)) === 200, 30_000, "the added tree is served");
  await net.must("fsck", "--home", reader.host.home);
  assert.deepEqual([await statusAt(1), await statusAt(2)], [410, 410]);

  await net.must("gc", "--home", reader.host.home);
  assert.deepEqual([await statusAt(1), await statusAt(2)], [200, 410]);
});
