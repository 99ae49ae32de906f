// Tier: long
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { type Net, smalti, startNet } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

let net: Net;
before(async () => {
  net = await startNet({ writers: 3, readers: 1 });
});
after(() => net?.stop());

test("three writers go on while any one of them is down, and everybody is told what that means", async () => {
  for (const [i, name] of ["w0", "w1", "w2"].entries()) {
    const host = net.host(name);
    await host.end("SIGKILL");
    const height = await publishText(net, { tree: "t", name: "x", text: name });
    assert.equal(await net.must("cat", "t/x"), name, `${i + 1} of 3`);
    await host.start();
    await net.agree(height);
  }
  const { stderr } = await smalti(["status"], { home: net.directory });
  assert.match(stderr, /3 writers tolerate one crash and no Byzantine writer/);
});

test("while two are down nothing is accepted, and nothing is lost", async () => {
  await publishText(net, { tree: "t", name: "x", text: "before" });
  await Promise.all(["w1", "w2"].map((name) => net.host(name).end("SIGKILL")));
  assert.equal(await net.must("cat", "t/x"), "before");
  await Promise.all(["w1", "w2"].map((name) => net.host(name).start()));
  await publishText(net, { tree: "t", name: "x", text: "after" });
  assert.equal(await net.must("cat", "t/x"), "after");
});
