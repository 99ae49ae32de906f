// Tier: ci
import assert from "node:assert/strict";
import { copyFileSync, rmSync } from "node:fs";
import { describe, test } from "node:test";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { download, publishDirectory } from "../../../src/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { readTexts, useSoleWriter, writeTexts } from "../../support/hosts/sole-writer.ts";

describe("publishDirectory", () => {
  const { at, open } = useSoleWriter();

  test("applies the rules of the command", async () => {
    const trust = {
      network: await loadGenesis(at("genesis.json")),
      verifier: new Ed25519Verifier(),
    };
    const { signer } = await loadKeyFile(at("keys/publisher.json"), "publisher");
    const warnings: string[] = [];
    const publish = (options = {}) =>
      publishDirectory(at("site"), "t", {
        trust,
        signer,
        onWarning: (one) => warnings.push(one),
        ...options,
      });
    const files = {
      ...Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`d/${i}`, `${i}`])),
      ".smaltiignore": "./other\nsecret",
    };
    writeTexts(at("site"), { ...files, secret: "secret" });
    const abort = new AbortController();
    await assert.rejects(publish({ signal: abort.signal, onWarning: () => abort.abort() }), {
      name: "AbortError",
    });
    assert.deepEqual(await publish({ dryRun: true }), {
      added: 13,
      changed: 0,
      deleted: 0,
      published: undefined,
    });
    assert.equal(warnings.filter((one) => one.includes('"./other" cannot match')).length, 1);
    assert.equal((await publish()).published?.verified.height, 1);
    assert.equal((await publish()).published, undefined);
    rmSync(at("site/d"), { recursive: true });
    for (const options of [
      { exclude: ["d"] },
      { filter: [{ pattern: "d" }] },
      { filter: [{ action: "exclude", pattern: "./d" }] },
    ])
      await assert.rejects(publish({ ...options, delete: true, maxDelete: 1 }), { code: "USAGE" });
    await assert.rejects(publish({ deleteExcluded: true }), { code: "TOO_MANY_DELETIONS" });
    copyFileSync(at("keys/publisher.json"), at("site/key"));
    await assert.rejects(publish(), { code: "KEY_UNSAFE" });
    await download({ ...open(), target: "t" }, { to: at("copy") });
    assert.deepEqual(readTexts(at("copy")), files);
  });
});
