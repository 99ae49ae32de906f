// Tier: ci
import { test } from "node:test";
import { startNet, until } from "../../support/hosts/net.ts";

test("the bundle finds libsodium, and a host that cannot load it orders with the others", async (t) => {
  const net = await startNet({ writers: 4, readers: 0 });
  t.after(() => net.stop());
  const [usual, other] = [net.host("w0"), net.host("w1")];
  const refuse = `const { dlopen } = process;
    process.dlopen = (...all) => {
      if (/sodium/.test(all[1])) throw new Error("another C library");
      return dlopen(...all);
    };`;
  await other.end();
  await other.start([
    "env",
    `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(refuse)}`,
  ]);
  await net.host("w3").end();
  await net.must("log", "append", "three writers are a quorum");
  for (const [host, library] of [
    [usual, "libsodium"],
    [other, "openssl"],
  ] as const)
    await until(async () => host.log.includes(`"signatures":"${library}"`), 10_000, library);
});
