// Tier: ci
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { type PlannedChange, publishStream } from "../../../src/app/client/publish/index.ts";
import { defined } from "../../../src/core/base/index.ts";
import { startNet } from "../../support/hosts/net.ts";
import { publisherOf } from "../../support/mirror/publisher.ts";

const directories = 900;

function link(path: string, bytes: number): PlannedChange {
  return { path, leaf: { kind: "link", target: path.padEnd(bytes, "x") }, expect: "anything" };
}

test("a short list that rewrites more nodes than a commit allows is published in halves", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const { trust, key } = await publisherOf(net);
  const writers = [net.host("w0").http];
  const options = { trust, writers, signer: key.signer, tree: "t", partBytes: 4 * 2 ** 20 };
  const publish = async (changes: readonly PlannedChange[], baseHeight: number) =>
    (await publishStream({ ...options, baseHeight, changes })).verified.height;
  const long = Array.from({ length: 15 * directories }, (_, i) =>
    link(`d${Math.floor(i / 15)}/${i}`, 4096),
  );
  const before = await publish(long, 0);
  const short = Array.from({ length: directories }, (_, i) => link(`d${i}/new`, 40));
  // The first half and the switch each take a height.
  assert.equal(await publish(short, before), before + 2);
  for (const directory of ["d0", `d${directories - 1}`])
    assert.match(await net.must("ls", `t/${directory}`), /new/);

  // The same holds if the writers must sign one of its files.
  await net.must("key", "create", "k");
  await net.must("key", "sign", "k", "t/*.iso", "--as", "minisign");
  const source = join(net.directory, "source");
  await mkdir(source);
  await writeFile(join(source, "z.iso"), "image");
  const local = defined((await scanDirectory(source)).get("z.iso"), "the image");
  const image: PlannedChange = { path: "z.iso", leaf: local.leaf, expect: "anything", local };
  await publish([...short.map(({ path }) => link(path, 41)), image], before + 2);
  assert.match(await net.must("ls", "t"), /z\.iso\.minisig/, "it is signed, and listed whole");
});
