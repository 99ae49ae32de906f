// Tier: ci
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { extendsSignatures } from "../../src/app/shared/signatures/index.ts";
import {
  isSignedBy,
  publicKeyFormatters,
  signatureFormats,
} from "../../src/app/shared/signatures/signature-formats.ts";
import { parsePrivateKey } from "../../src/cli/threshold-keys/private-key-formats.ts";
import { fromHex } from "../../src/core/base/index.ts";
import type { SignatureForm } from "../../src/core/mirror/index.ts";
import { newKey } from "../../src/io/files/index.ts";
import { must, put, sha } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { needTools, runTool } from "../support/tools.ts";

const cwd = mkdtempSync(join(tmpdir(), "smalti-formats-"));
const { signer, publicKey } = newKey();
const key = { name: "k", publicKey: fromHex(publicKey), createdS: 1, timeS: 2 };
let gpg: Gpg;

before(async () => {
  needTools("gpg", "nix", "signify-openbsd");
  gpg = await gpgAt(join(cwd, "gnupg"));
  await gpg.run("--quick-gen-key", "rsa", "rsa2048", "sign", "never");
});
after(async () => {
  await gpg.stopAgent();
  await rm(cwd, { recursive: true });
});

/** Writes a file and its signatures. `kept` are the publisher's signature files. */
async function sign(
  form: SignatureForm,
  path: string,
  text: string,
  kept: Readonly<Record<string, string>> = {},
): Promise<void> {
  await put(join(cwd, path), text);
  const steps = signatureFormats[form](
    {
      path,
      text: async () => Buffer.from(text),
      hash: async (name, tail) =>
        createHash(name)
          .update(text)
          .update(tail ?? "")
          .digest(),
      keptSignature: async (name) =>
        kept[name] === undefined ? undefined : Buffer.from(kept[name], "latin1"),
    },
    key,
  );
  let step = await steps.next();
  while (!step.done) step = await steps.next(step.value.map((message) => signer.sign(message)));
  for (const [name, bytes] of step.value) await put(join(cwd, name), bytes ?? "");
}

test("signify checks a long checksum list with -C and with -V", async () => {
  await put(join(cwd, "k.pub"), publicKeyFormatters.signify(key));
  const lines = Array.from(
    { length: 150 },
    (_, i) => `SHA256 (f${i}) = ${sha("sha256", Buffer.from("right"))}\n`,
  );
  await sign("signify", "SHA256", lines.join(""));
  const flags = ["-p", "k.pub", "-x", "SHA256.sig"];
  await must("signify-openbsd", ["-V", ...flags, "-m", "SHA256"], { cwd });
  for (const [content, code] of [
    ["right", 0],
    ["wrong", 1],
  ] as const) {
    await put(join(cwd, "f7"), content);
    assert.equal((await runTool("signify-openbsd", ["-C", ...flags, "f7"], { cwd })).code, code);
  }
});

test("nix trusts a path whose references are unsorted and repeated", async () => {
  const [own = "", ...references] = [..."1zaz"].map((digit) => digit.repeat(32));
  const path = `/nix/store/${own}-p`;
  const fields = [
    `StorePath: ${path}`,
    "URL: p.nar",
    `NarHash: sha256:${"1".repeat(52)}`,
    "NarSize: 1",
    `References: ${references.map((hash) => `${hash}-p`).join(" ")}`,
  ];
  await sign("nix", `cache/${own}.narinfo`, `${fields.join("\n")}\n`);
  const flags = [
    "--offline",
    "--extra-experimental-features",
    "nix-command",
    "--store",
    `file://${cwd}/cache`,
  ];
  const trusted = ["--trusted-public-keys", publicKeyFormatters.nix(key).trim()];
  await must("nix", [...flags, "store", "verify", "--no-contents", ...trusted, path], {
    env: { ...process.env, HOME: cwd },
  });
  assert.ok(isSignedBy("nix", await readFile(join(cwd, `cache/${own}.narinfo`)), key));
});

test("a publisher's signature is kept only if apt could accept it", async () => {
  const text = "Suite: a \n-dash: b\n";
  const signed = async (content: string, ...flags: readonly string[]): Promise<string> => {
    await put(join(cwd, "input"), content);
    return gpg.run("--armor", "-u", "rsa", "-o", "-", ...flags, join(cwd, "input"));
  };
  const [InRelease, detached] = [await signed(text, "--clearsign"), await signed(text, "-b")];
  await sign("openpgp", "Release", text, { InRelease });
  const combined = await readFile(join(cwd, "InRelease"), "latin1");
  await sign("openpgp", "Release", text, { InRelease: combined });
  assert.equal(
    await readFile(join(cwd, "InRelease"), "latin1"),
    combined,
    "signing twice adds nothing",
  );
  const isPublished = (own: string): boolean =>
    extendsSignatures(Buffer.from(combined), Buffer.from(own));
  assert.deepEqual([InRelease, combined, detached].map(isPublished), [true, true, false]);
  assert.ok(
    !extendsSignatures(Buffer.from(InRelease), Buffer.from(detached)),
    "the writers have not signed yet",
  );
  for (const [kept, message] of [
    [{ "Release.gpg": detached }, /apt prefers InRelease/],
    [{ InRelease: await signed("other\n", "--clearsign") }, /not a signature of the Release/],
    [
      { InRelease, "Release.gpg": (await signed("x", "-b")) + (await signed("y", "-b")) },
      /not a signature of the Release/,
    ],
    [{ InRelease: await signed(text, "--clearsign", "--digest-algo", "SHA1") }, /--digest-algo/],
    [{ InRelease, "Release.gpg": detached.repeat(20) }, /fewer keys/],
    [{ InRelease: "\x88\x40\x04" }, /not an OpenPGP signature/],
  ] as const)
    await assert.rejects(sign("openpgp", "Release", text, kept), { code: "UNSIGNABLE", message });
});

test("an OpenPGP subkey expires with its primary key, and an unusable key names its fault", async () => {
  const parsed = async (name: string): Promise<unknown> =>
    parsePrivateKey(Buffer.from(await gpg.run("--armor", "--export-secret-keys", name))).openpgp;
  const status = await gpg.run(
    "--status-fd",
    "1",
    "--quick-gen-key",
    "primary",
    "ed25519",
    "cert",
    "20990304T120000",
  );
  await gpg.run(
    "--quick-add-key",
    /KEY_CREATED . (\w+)/.exec(status)?.[1] ?? "",
    "ed25519",
    "sign",
    "never",
  );
  const { expiresS } = (await parsed("primary")) as { expiresS: number };
  assert.match(new Date(expiresS * 1000).toISOString(), /^2099-03-04/);
  await gpg.run(
    "--faked-system-time",
    "20200101T120000",
    "--quick-gen-key",
    "past",
    "ed25519",
    "sign",
    "1d",
  );
  await assert.rejects(parsed("past"), /expired on 2020-01-02/);
  await assert.rejects(parsed("rsa"), /--keep-signatures/);
});
