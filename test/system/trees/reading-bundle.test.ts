// Tier: ci
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { startNet } from "../../support/hosts/net.ts";
import { readTexts, writeTexts } from "../../support/hosts/sole-writer.ts";

test("get, cat and ls follow a network through every consensus algorithm", async (t) => {
  const net = await startNet({ writers: 4, readers: 0, consensus: "pbft" });
  t.after(() => net.stop());
  const source = join(net.directory, "source");
  const copy = join(net.directory, "copy");
  for (const name of ["pbft", "collector", "dag"]) {
    if (name !== "pbft") {
      await net.must("epoch", "rule", "--writers", "4", "--faults", "1", "--consensus", name);
      await net.must("epoch", "end");
    }
    writeTexts(source, { [name]: name });
    await net.must("publish", source, "t");
    await net.must("get", "t", copy);
    assert.deepEqual(readTexts(copy), readTexts(source));
    assert.equal(await net.must("cat", `t/${name}`), name);
    assert.match(await net.must("ls", "t"), new RegExp(name));
  }
});
