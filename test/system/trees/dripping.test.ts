// Tier: ci
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { createKeyFile } from "../../../src/io/files/index.ts";
import { startNet } from "../../support/hosts/net.ts";

test("an update that its writer keeps from the others is published, also as the last of a quota", async (t) => {
  const net = await startNet({ writers: 4, readers: 0, liars: new Map([["w0", "drip"]]) });
  t.after(() => net.stop());
  const [source, key] = [join(net.directory, "source"), join(net.directory, "guest.json")];
  const { publicKey } = await createKeyFile(key, "publisher");
  const admin = ["--key", net.testnet.administratorKey];
  await net.must("publisher", "grant", publicKey, "guest", "--per-hour", "1", ...admin);
  await mkdir(source);
  // The writer would push a smaller update to the others.
  const content = "content".repeat(3000);
  await writeFile(join(source, "file"), content);
  const { code, stdout, stderr } = await net.run("publish", source, "guest", "--key", key);
  assert.equal(code, 0, stderr);
  assert.match(
    stderr,
    new RegExp(`${net.host("w0").http} is slow; sending the update to another writer`),
  );
  assert.match(stdout, /sent to several writers/);
  assert.equal(await net.must("cat", "guest/file"), content);
});
