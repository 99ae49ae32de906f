// Tier: quick
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { loadConfig, loadGenesis } from "../../../src/app/host/config/index.ts";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import { decodeTextFile, extractJsonObject } from "../../../src/core/base/index.ts";
import { createKeyFile, loadKeyFile } from "../../../src/io/files/index.ts";

/** How editors save a text → whether it can be read. */
const forms: Readonly<Record<string, (text: string) => Buffer>> = {
  "UTF-8 with a mark": (text) => Buffer.from(`\uFEFF${text}`),
  "UTF-16 little-endian": (text) => Buffer.from(`\uFEFF${text}`, "utf16le"),
  "UTF-16 big-endian": (text) => Buffer.from(`\uFEFF${text}`, "utf16le").swap16(),
  "lines that end with CR LF": (text) => Buffer.from(text.replaceAll("\n", "\r\n")),
};

describe("texts as editors save them", () => {
  let work: string;
  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-saved-"));
  });
  after(() => rm(work, { recursive: true, force: true }));

  test("config, genesis and key are read from each of them", async () => {
    const net = await createTestnet({ writers: 1, readers: 0, directory: join(work, "net") });
    const { group } = await loadGenesis(join(net.directory, "genesis.json"));
    const { publicKey } = await createKeyFile(join(work, "key.json"), "publisher");
    const texts = {
      "config.toml": `version = 1\nrole = "reader"\nmoniker = "m"  # Zürich\n`,
      "genesis.json": decodeTextFile(
        await readFile(join(net.directory, "genesis.json")),
        "genesis",
      ),
      "key.json": decodeTextFile(await readFile(join(work, "key.json")), "key"),
    };
    for (const [form, saved] of Object.entries(forms)) {
      const home = await mkdtemp(join(work, "home-"));
      await mkdir(join(home, "config"));
      for (const [name, text] of Object.entries(texts))
        await writeFile(join(home, "config", name), saved(text), { mode: 0o600 });
      assert.equal((await loadConfig(home)).moniker, "m", form);
      assert.equal((await loadGenesis(join(home, "config", "genesis.json"))).group, group, form);
      assert.equal((await loadKeyFile(join(home, "config", "key.json"))).publicKey, publicKey);
    }
  });

  test("another encoding is named, because letters would silently change", () => {
    const others = {
      "a Windows code page": Buffer.from("moniker = 'Z\xfcrich'", "latin1"),
      "UTF-16 without a mark": Buffer.from("{}", "utf16le"),
      "half of a letter": Buffer.from("ü").subarray(0, 1),
    };
    for (const [what, bytes] of Object.entries(others))
      assert.throws(() => decodeTextFile(bytes, "a.toml"), /a\.toml is not UTF-8 text/, what);
  });

  test("a JSON object is found between the lines of a mail", () => {
    for (const json of [`{\n "a": {\n  "b": 1\n }\n}`, `{"a":{"b":1}}`])
      for (const text of [
        json,
        `send this:\n${json}\nnext: {x}\n`,
        `{see below}\n> ok\r\n${json.replace(/^/gm, "> ")}\r\n`,
      ])
        assert.deepEqual(JSON.parse(extractJsonObject(text)), { a: { b: 1 } }, text);
    assert.equal(extractJsonObject("no JSON"), "no JSON");
    const long = "{\n".repeat(1_000_000);
    assert.equal(extractJsonObject(long), long, "a long text is not searched");
  });
});
