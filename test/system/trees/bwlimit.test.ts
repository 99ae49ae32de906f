// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Net } from "../../support/hosts/net.ts";
import { startTuned } from "../../support/hosts/repute.ts";
import { Upstream } from "../../support/http/upstream.ts";

/** Enough to be relayed, as small, medium and large files. */
const sizes = [...Array<number>(100).fill(10_000), 500_000, 500_000, 4_500_000];
const totalBytes = sizes.reduce((sum, size) => sum + size);
const rate = { text: "4MB", bytesPerMs: 4000 };

/** Asserts that `work` takes as long as the limit allows at best. A loaded machine only makes it slower. */
async function assertLimited(copies: number, work: () => Promise<unknown>): Promise<void> {
  const startMs = performance.now();
  await work();
  const [ms, minMs] = [performance.now() - startMs, (copies * totalBytes) / rate.bytesPerMs - 100];
  assert.ok(ms >= minMs, `${ms} ms instead of at least ${minMs} ms`);
}

describe("rate limits", () => {
  let net: Net;
  before(async () => {
    const limits = new Map([
      ["w2", `\n[replication]\nbwlimit_in = "${rate.text}"\n`],
      ["w3", `\n[replication]\nbwlimit_out = "${rate.text}"\n`],
    ]);
    net = await startTuned({ writers: 4, readers: 0 }, ({ host }) => limits.get(host.name) ?? "");
  });
  after(() => net.stop());

  async function directoryOf(name: string): Promise<string> {
    const directory = join(net.directory, name);
    await mkdir(directory);
    for (const [i, size] of sizes.entries())
      await writeFile(join(directory, `f${i}`), randomBytes(size));
    return directory;
  }
  const through = (name: string): string[] => ["--from", net.host(name).http];
  const limit = ["--bwlimit", rate.text];

  test("publish keeps its rate, and a limited host fetches at its own instead of relaying", async () => {
    const directory = await directoryOf("source");
    await assertLimited(2, async () => {
      await assertLimited(1, () => net.must("publish", directory, "t", ...through("w0"), ...limit));
      await net.agree(1);
    });
    const relayed = 'smalti_sync_bytes_total{peer="relay"}';
    for (const name of ["w2", "w3"]) assert.equal(await net.host(name).metric(relayed), 0);
  });

  for (const [name, flags] of [["w0", limit] as const, ["w3", []] as const])
    test(`get keeps ${flags.length > 0 ? "its rate" : "the rate of a limited host"}`, async () => {
      const target = join(net.directory, `from-${name}`);
      await assertLimited(1, () => net.must("get", "t", target, ...through(name), ...flags));
      const read = (directory: string) => readFile(join(directory, `f${sizes.length - 1}`));
      assert.ok((await read(target)).equals(await read(join(net.directory, "source"))));
    });

  test("import keeps its rate in the download and in the upload", async (t) => {
    const upstream = await Upstream.open(await directoryOf("archive"));
    t.after(() => upstream.close());
    const cache = ["--cache", join(net.directory, "cache")];
    await assertLimited(2, () =>
      net.must("import", "http", `${upstream.url}/`, "i", ...cache, ...limit),
    );
  });
});
