// Tier: ci
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

let net: Net;
before(async () => {
  net = await startNet({ writers: 4, readers: 0 });
});
after(() => net?.stop());

test("the clocks of all writers and of this machine are compared, and the answers are proofs", async () => {
  const report = join(net.directory, "clocks.json");
  const said = await net.must("clock", "--report", report);
  assert.match(said, /w0 .*\n.*w3 /s);
  assert.match(said, /precision: the clocks that agree are within 0\.\d+ s of one another/);
  assert.match(said, /accuracy: this machine is accurate to within 3\.\d+ s/);
  const { responses } = JSON.parse(await readFile(report, "utf8"));
  assert.deepEqual(
    responses.map((one: object) => Object.keys(one).length),
    [3, 4, 4, 4],
  );
  const { agreed, clocks } = JSON.parse(await net.must("clock", "-o", "json"));
  assert.ok(agreed.fromMs < 0 && agreed.toMs > 0 && clocks.length === 4);
});

test("a state is read with a maximum age while one writer is down", async () => {
  await net.agree(await publishText(net, { tree: "t", name: "x", text: "1" }));
  await net.host("w3").end("SIGKILL");
  assert.equal(await net.must("cat", "t/x", "--max-age", "60s"), "1");
  assert.match(await net.must("clock"), /w3 +no response/);
});
